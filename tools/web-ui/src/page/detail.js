// The right side of the explorer: a key with its value and versions, or the usage of a folder.

import {fieldChange} from "./diff.js";
import {make} from "./dom.js";
import {exportButtons} from "./export.js";
import {clock, count, counted, keys, moment, size} from "./format.js";
import {health, whyReadOnly} from "./header.js";
import {TOP, loadLevel} from "./levels.js";
import {Panel} from "./panel.js";
import {undoChange} from "./restore.js";
import {go, link, linkWith, route, routeRevision, toText} from "./route.js";
import {colouredValue} from "./syntax.js";
import {storeVersion} from "./timeline.js";
import {bar, checkbox, empty, sentence, soft, table} from "./widgets.js";

const LARGEST = 20;
// The largest keys are found among this many pages of 1,000 names.
const PAGES_MAX = 20;

// What the user has asked of the chosen key. No link carries it, so none reveals a Secret.
let asked = {};
let panel;

function askFor(changes) {
  Object.assign(asked, changes);
  panel.refresh();
}

function usage(title, {names, next, isUncounted}, prefix) {
  const hint = soft("Choose a key to see its value and history. Move the slider to go back in time.", "p");
  if (route.search && !route.folder) return [make("h2", {}, `${count(names.length)}${next ? "+" : ""} ${names.length === 1 ? "name matches" : "names match"} “${toText(route.search)}”`), hint];
  if (isUncounted) return [make("h2", {}, "The keys that your roles may read"), hint];
  const sum = field => names.reduce((total, name) => total + name[field], 0);
  const largest = names.filter(name => name.keys).sort((one, other) => other.bytes - one.bytes).slice(0, LARGEST);
  const target = name => linkWith(name.folder ? {folder: atob(name.id), key: null} : {key: atob(name.id), folder: null});
  const columns = [
    {title: next ? "Largest of these" : "Largest first", class: "fill mono", cell: name => make("a", {href: target(name)}, name.name || name.path)},
    {title: "Share", class: "share", cell: name => bar(name.bytes / sum("bytes"))},
    {title: "Keys", class: "number wide", cell: name => name.folder && count(name.keys) + (name.partial ? "+" : "")},
    {title: "Size", class: "number", cell: name => size(name.bytes)},
  ];
  return [
    make("h2", {class: "mono"}, title),
    soft(`${keys(sum("keys"), sum("partial"))} · ${size(sum("bytes"))}${next ? ` in the first ${count(names.length)} names` : ""}`, "p"),
    prefix && sum("deleted") > 0 &&
      make("p", {id: "deleted-keys"}, `${counted(sum("deleted"), "deleted key")}. `, make("a", {href: link({view: "changes", prefix})}, "Undo in Changes")),
    largest.length > 0 && table(columns, largest), hint,
  ];
}

// Without a choice it shows the first level that branches.
async function loadUsage(load) {
  if (route.folder) return usage(toText(route.folder), await loadLevel(load, btoa(route.folder), PAGES_MAX), route.folder);
  let title = toText(route.name ?? route.prefix) || "All keys";
  let prefix = route.prefix;
  let level = await loadLevel(load, TOP, route.search ? 1 : PAGES_MAX);
  while (level.names.length === 1 && level.names[0].folder) {
    title = level.names[0].path;
    prefix = atob(level.names[0].id);
    level = await loadLevel(load, level.names[0].id, PAGES_MAX);
  }
  return usage(title, level, prefix);
}

async function loadVersions(ask, key) {
  const history = {versions: [], hidden: 0, next: 0};
  for (let page = 0; page < asked.pages && history.next !== null; page++) {
    const answer = await ask("versions", {key, upto: history.next, reveal: asked.reveal, skip_status: route.status !== "show"});
    history.versions.push(...answer.versions);
    history.hidden += answer.hidden;
    history.next = answer.next;
  }
  return history;
}

function valueSection(key, value, {versions}) {
  const {facts} = value;
  const hasVeiledChange = versions.some(({fields}) => fields.some(field => !field.lines));
  const reveal = (value.veiled || hasVeiledChange || asked.reveal) &&
    make("button", {id: "reveal", onclick: () => askFor({reveal: !asked.reveal})}, asked.reveal ? "Hide the secret" : "Show the secret");
  const exports = facts && !value.veiled && exportButtons({key, revision: routeRevision(), reveal: asked.reveal}, failure => askFor({failure}));
  return make("section", {id: "value-section"},
    make("div", {class: "row section-head"}, make("h3", {}, "Value"),
      facts && soft(`revision ${value.revision} · version ${facts.version} · ${size(facts.bytes)}${facts.leased ? " · has a lease" : ""}`), make("span", {class: "row buttons"}, exports, reveal)),
    asked.failure && make("p", {id: "export-failure", class: "bad", role: "alert"}, sentence(asked.failure)),
    facts ? make("div", {id: "value", class: "code"}, value.text === null ? "••••••••" : colouredValue(value)) : empty("The key has no value at this moment."));
}

function historySection(key, value, {versions, hidden, next}) {
  const entry = ({at, verb, headline, fields, undoable}) => {
    const onclick = () => undoChange({id: key, path: value.path}, at.revision, asked.reveal);
    const undo = health?.mayWrite && value.mayWrite && undoable && make("button", {onclick}, "Undo this change");
    const when = `${at.time ? `${clock(at.time)} · ` : ""}rev ${at.revision}`;
    return make("li", {id: `version:${at.revision}`, class: verb, "aria-current": at.revision === value.revision && "true"},
      make("div", {class: "row"}, make("b", {}, headline), make("a", {class: "soft", href: linkWith({at: at.revision}), title: moment(at)}, when), undo),
      fields.map(fieldChange));
  };
  const hidesStatus = route.status !== "show";
  const statusSwitch = (!hidesStatus || hidden > 0 || value.syntax === "yaml" || !value.facts) &&
    checkbox("hide-status", "hide changes of status", hidesStatus, isOn => go({status: isOn ? null : "show"}, {replace: true}));
  return make("section", {id: "history-section"},
    make("div", {class: "row section-head"}, make("h3", {}, "History"), hidden > 0 && soft(`${counted(hidden, "version")} hidden`), statusSwitch),
    make("ol", {}, versions.map(entry)),
    versions.some(version => version.undoable) && whyReadOnly(),
    next !== null && make("button", {id: "older", onclick: () => askFor({pages: asked.pages + 1})}, "Older versions"));
}

async function loadKey(ask) {
  const key = btoa(route.key);
  const [value, history] = await Promise.all([ask("value", {key, revision: routeRevision(), reveal: asked.reveal}), loadVersions(ask, key)]);
  return make("div", {id: `shown:${key}`},
    make("h2", {class: "mono"}, value.path), value.object && make("div", {id: "object-name", class: "soft mono"}, value.object), value.notes.map(note => make("p", {class: "warn"}, note)),
    make("div", {class: "key-parts"}, valueSection(key, value, history), historySection(key, value, history)));
}

function loadDetail(load) {
  if (asked.key !== route.key) {
    asked = {key: route.key, reveal: false, pages: 1};
    panel.element.scrollTop = 0;
  }
  return route.key ? loadKey(load.ask) : loadUsage(load);
}

export function detailPanel() {
  asked = {};
  const element = make("section", {id: "detail", class: "card", "aria-label": "Details", tabindex: 0});
  panel = new Panel(element, loadDetail, {everyMs: 1000, version: () => storeVersion() + health?.mayWrite});
  return element;
}
