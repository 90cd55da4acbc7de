// The changes of people and their tools: one folded line for each batch, with the button that undoes it.

import {briefDiff} from "./diff.js";
import {make} from "./dom.js";
import {count, counted, moment, shortMoment} from "./format.js";
import {health, whyReadOnly} from "./header.js";
import {undoBatch} from "./restore.js";
import {keyLink, route, toText} from "./route.js";
import {command, empty, inNamespace, liveCard, pill, routeField, soft, table} from "./widgets.js";

const CHANGES = 200;
const NO_CHANGE = "No recent change by a person or a tool.";
const NOT_KEPT = "A compaction drops the old values of Secrets that are not encrypted, unless the server has --history-plaintext-secrets.";

const verb = text => make("span", {class: `verb ${text}`}, text);
const time = at => make("span", {class: "soft", title: moment(at)}, shortMoment(at));
const byTool = tool => tool && soft(` by ${tool}`);

const inCluster = prefix => prefix && health?.clusters.length > 1 && soft(` · cluster ${prefix}`);

const changeName = change =>
  [verb(change.verb), " ", make("a", {href: keyLink(change.id), title: change.path}, change.name), inNamespace(change.namespace)];

// The newest change of each key, for the overview.
export async function recentChanges(ask, limit) {
  const {batches} = await ask("changes", {scope: {prefix: ""}, limit});
  const changes = batches.flatMap(({changes, tool, cluster}) => changes.map(change => ({...change, tool, cluster}))).slice(0, limit);
  if (!changes.length) return empty(NO_CHANGE);
  return table([
    {title: "Time", class: "time", cell: change => time(change.at)},
    {title: "Change", class: "fill", cell: change => [changeName(change), byTool(change.tool), inCluster(change.cluster)]},
  ], changes, change => ({id: `change:${change.id}`}));
}

// What stands in place of the button. A creation that is gone was rarely undone on purpose.
function undoneMark({isUndone, isIdle, onlyCreates}) {
  if (isIdle) return pill("", "same value");
  return isUndone && (onlyCreates ? pill("", "deleted since") : pill("good", "undone"));
}

function batchLine(batch, scope) {
  const others = batch.otherKeys > 0 ? ` and ${count(batch.otherKeys)}${batch.revisions ? "" : "+"} more` : "";
  const title = `${batch.verb} ${batch.name}${others}`;
  const row = change => make("tr", {}, make("td", {},
    make("div", {class: "row"}, make("span", {class: "grow"}, changeName(change)), soft(`rev ${change.at.revision}`)), briefDiff(change.diff)));
  const ownScope = batch.folder ? {prefix: batch.folder} : batch.isWider ? {objects: {}} : scope;
  const undo = () => undoBatch(title, {scope: ownScope, revisions: batch.revisions, cluster: batch.cluster}, batch.command);
  const mayUndo = batch.revisions && !batch.isUndone && !batch.isIdle;
  const mayWrite = health?.mayWrite && batch.mayWrite;
  const undoCommand = mayUndo && batch.command && make("p", {}, command(batch.command));
  const [newest] = batch.changes;

  return make("div", {id: `batch:${batch.cluster}:${parseInt(batch.revisions ?? newest.at.revision)}`, class: "batch"},
    make("details", {},
      make("summary", {}, time(newest.at), " ", verb(batch.verb), " ", make("b", {}, batch.name), inNamespace(batch.namespace), others, byTool(batch.tool),
        inCluster(batch.cluster), batch.folded > 0 && soft(` · after ${counted(batch.folded, "like change")}`)),
      make("table", {}, make("tbody", {}, batch.changes.map(row))),
      batch.count > batch.changes.length && make("p", {class: "soft foot"}, `And ${counted(batch.count - batch.changes.length, "earlier change")}.`),
      mayWrite && undoCommand && make("div", {class: "foot"}, undoCommand)),
    !mayWrite && undoCommand,
    batch.notKept.length > 0 && make("p", {class: "warn"}, `Value not kept: ${batch.notKept.join(", ")}. `, NOT_KEPT),
    batch.isInHole && make("p", {class: "soft"}, "The replica missed this revision, so the batch may mix several changes, and has no undo. Open a key or a namespace to restore it."),
    !batch.revisions && !batch.isInHole && make("p", {class: "soft"}, "This batch may begin before the list does, so it has no button. In a terminal: ", command(batch.command ?? "sternpost history --since 1h")),
    undoneMark(batch),
    mayUndo && mayWrite && make("button", {"aria-label": `Undo: ${title}`, onclick: undo}, "Undo"));
}

async function allChanges({ask}) {
  const scope = route.namespace ? {namespace: toText(route.namespace)} : {prefix: btoa(route.prefix ?? "")};
  const {batches, isCut} = await ask("changes", {scope, limit: CHANGES, per_key: "all"});
  return [
    whyReadOnly(),
    batches.length ? batches.map(batch => batchLine(batch, scope)) : empty(NO_CHANGE),
    isCut && make("p", {class: "soft foot"}, "The list ends here. To see older changes, filter the newer ones out."),
  ];
}

export function changesView() {
  return [
    make("div", {class: "row toolbar"},
      routeField("namespace", "Namespace", "In the namespace…", {prefix: null}), routeField("prefix", "Prefix", "Or with the prefix…", {namespace: null})),
    liveCard("recent", "Recent changes", soft("without controllers"), allChanges),
  ];
}
