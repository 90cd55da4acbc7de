// Recent changes, and deletions with the undo that brings them back.

import {batchesCard} from "./batches.js";
import {make} from "./dom.js";
import {count, counted, moment, shortMoment} from "./format.js";
import {health} from "./header.js";
import {restoreDeletions} from "./restore.js";
import {keyLink, link, namespaceLink, route, toBytes, toText} from "./route.js";
import {choices, chosen, command, empty, liveCard, routeField, soft, table} from "./widgets.js";

const HOUR_MS = 3_600_000;
const PERIODS = {"1h": "1 hour", "6h": "6 hours", "24h": "24 hours", "168h": "7 days"};
const EVERYTHING = {prefix: ""};

const timeColumn = at => ({title: "Time", class: "time", cell: row => make("span", {title: moment(at(row))}, shortMoment(at(row)))});

// A namespace counts as its own.
const namespacePart = ({namespace, kind}) => namespace && kind !== "namespaces" && `${namespace}/`;

// The verb of a change is a sign, so that the name has the room.
const verbSign = verb => make("span", {class: `verb ${verb}`, role: "img", "aria-label": verb, title: verb}, {created: "+", changed: "~", deleted: "−"}[verb]);

const changeName = change => [
  verbSign(change.verb),
  make("a", {href: keyLink(change.id), title: change.path}, namespacePart(change), change.name), " ", soft(change.kind),
];

export async function recentChanges(ask, limit) {
  const {changes} = await ask("changes", {scope: EVERYTHING, limit});
  if (!changes.length) return empty("No recent change by a person or a tool.");
  const cell = change => [changeName(change), soft(` · ${change.headline}`)];
  return table([timeColumn(change => change.at), {title: "Key", class: "fill", cell}], changes, change => ({id: `change:${change.id}`}));
}

// The link leads to the group's namespace, or else to its first name.
function groupName(group) {
  const href = group.namespace ? namespaceLink(group.namespace) : link({view: "keys", search: toBytes(group.names[0])});
  const names = group.names.join(", ") + (group.hasMoreNames ? ", …" : "");
  return [make("a", {href, title: names}, namespacePart(group), group.kind), " ", soft(names), group.lost > 0 && soft(` (${count(group.lost)} whose value is lost)`)];
}

// The store cannot tell an undo from a new key of the same name.
function madeAgainMark({madeAgain, count: deletions}) {
  const text = madeAgain === deletions ? "made again" : `${count(madeAgain)} made again`;
  return madeAgain > 0 && [make("span", {class: "pill good", title: "Restored or created anew since the deletion"}, text), " "];
}

function groupTable(groups) {
  return table([
    timeColumn(group => group.last),
    {title: "Deleted", class: "fill", cell: groupName},
    {title: "Count", class: "number", cell: group => [madeAgainMark(group), count(group.count)]},
  ], groups, group => ({class: group.madeAgain === group.count && "made-again"}));
}

function remainder(found, unlisted) {
  const parts = [[unlisted + found.ungrouped, "other key"], [found.events, "event"], [found.leases, "lease"]];
  const also = parts.filter(([number]) => number > 0).map(([number, noun]) => counted(number, noun)).join(", ");
  return make("p", {class: "soft foot"}, `Since ${shortMoment(found.since)}.`, also && ` Also ${also}.`, found.notes.map(note => ` ${note[0].toUpperCase()}${note.slice(1)}.`));
}

// A note means that the search could not cover the whole period.
const noDeletion = found => empty(found.notes.length ? "No deletion was found, but the search does not cover the whole period." : "Nothing was deleted.");

export async function deletionsSummary(ask, rows) {
  const found = await ask("deletions", {scope: EVERYTHING, ago_ms: HOUR_MS, whole: false});
  const listed = found.groups.slice(0, rows - 1);
  const unlisted = found.groups.slice(rows - 1).reduce((sum, group) => sum + group.count, 0);
  return [listed.length ? groupTable(listed) : noDeletion(found), remainder(found, unlisted)];
}

function undoList({undos, namespaceUndos, furtherNamespaces}) {
  const entry = undo => make("div", {class: "row undo"}, command(undo.command),
    undo.namespace && health?.mayWrite && make("button", {onclick: () => restoreDeletions(undo.namespace, undo.since)}, "Show the plan"));
  return undos.length > 0 && make("div", {class: "undos"},
    make("h3", {}, "To restore them"), undos.map(entry),
    namespaceUndos.length > 0 && make("h3", {}, "Or only one namespace"), namespaceUndos.map(entry),
    furtherNamespaces > 0 && soft(`The filter above finds ${counted(furtherNamespaces, "further namespace")}.`, "p"));
}

const routeScope = () => route.namespace ? {namespace: toText(route.namespace)} : {prefix: btoa(route.prefix ?? "")};

async function allDeletions({ask}) {
  const found = await ask("deletions", {scope: routeScope(), ago_ms: parseInt(chosen("since", PERIODS)) * HOUR_MS, whole: true});
  return [undoList(found), found.groups.length ? groupTable(found.groups) : noDeletion(found), remainder(found, 0)];
}

export function changesView() {
  return [
    make("div", {class: "row toolbar"},
      routeField("namespace", "Namespace", "In the namespace…", {prefix: null}), routeField("prefix", "Prefix", "Or with the prefix…", {namespace: null})),
    make("div", {class: "halves"},
      liveCard("deletions", "Deletions", choices("Period", "since", PERIODS), allDeletions, {everyMs: 3000}),
      batchesCard(routeScope, changeName)),
  ];
}
