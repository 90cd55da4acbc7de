// Who fills the store and who hammers it: the table of `sternpost top`.

import {make} from "./dom.js";
import {count, counted, decimal, size} from "./format.js";
import {health} from "./header.js";
import {Panel} from "./panel.js";
import {keyLink, link, linkWith, namespaceLink, route, toBytes} from "./route.js";
import {bar, card, choices, chosen, empty, routeField, soft, table} from "./widgets.js";

const GROUPINGS = {resource: "Resource", namespace: "Namespace", prefix: "Prefix", client: "Client"};
const ROWS = 12;
const ROWS_MAX = 1000;

// By the name of its order.
export const MEASURES = {
  writes: {title: "Writes/s", field: "writes_per_second", format: decimal},
  written_bytes: {title: "Written/s", field: "written_bytes_per_second", format: size, isWide: true},
  conflicts: {title: "Conflicts/s", field: "conflicts_per_second", format: decimal, isWide: true},
  reads: {title: "Reads/s", field: "reads_per_second", format: decimal, isWide: true},
  watchers: {title: "Watchers", field: "watchers", format: count, isWide: true},
  keys: {title: "Keys", field: "keys", format: count},
  bytes: {title: "Live", field: "bytes", format: size},
  old_bytes: {title: "Old versions", field: "old_bytes", format: size, isWide: true},
};

// `sternpost top --order` has shorter names for some.
const ORDER_ALIASES = {old: "old_bytes", written: "written_bytes"};

export function chosenOrder(otherwise) {
  const order = Object.hasOwn(ORDER_ALIASES, route.order) ? ORDER_ALIASES[route.order] : route.order;
  return Object.hasOwn(MEASURES, order) ? order : otherwise;
}

// Zeros are faint, so that the eye finds the rest.
function figure(row, {field, format}) {
  const value = row[field] ?? null;
  return value ? format(value) : make("span", {class: "faint"}, value === null ? "–" : format(0));
}

// Columns whose titles are links that sort by them.
export function measureColumns(order) {
  return Object.entries(MEASURES).map(([name, measure]) => ({
    title: make("a", {href: linkWith({order: name})}, measure.title),
    class: measure.isWide && name !== order ? "number wide" : "number",
    sorted: name === order && "descending",
    cell: row => figure(row, measure),
  }));
}

// Rows in brackets are no group, and have no link.
function groupName(by, name) {
  const isPlain = !name.startsWith("(") && !name.includes("\\");
  if (isPlain && by === "namespace") return make("a", {href: namespaceLink(name)}, name);
  if (isPlain && by === "prefix") return make("a", {href: linkWith({prefix: toBytes(name)})}, name);
  if (isPlain && by === "resource") {
    // The keys of other clusters are grouped by their folders, which begin with their prefixes.
    const place = !name.includes("/") && health?.clusters.length > 1 && soft(` in ${health.registry}`);
    return [make("a", {href: link({view: "keys", prefix: toBytes(folderOf(name))})}, name), place];
  }
  return name;
}

// The resource `widgets.example.com` is stored in `/registry/example.com/widgets/`.
function folderOf(resource) {
  if (resource.endsWith("/")) return resource;
  const [plural, ...group] = resource.split(".");
  const legacy = {nodes: "minions", services: "services/specs", endpoints: "services/endpoints", ingresses: "ingress", replicationcontrollers: "controllers"};
  return `${health?.registry ?? "/registry/"}${group.length ? `${group.join(".")}/${plural}` : Object.hasOwn(legacy, plural) ? legacy[plural] : plural}/`;
}

// A long key keeps its end, which tells more.
export const keyName = (id, text) => make("a", {class: "mono tail", href: keyLink(id), title: text}, make("bdi", {}, text));

function notes(top) {
  const missing = top.members.filter(member => member.state !== "counted").map(member => member.name);
  return [
    "Rates are those of the last 10 s.",
    top.counting && "The keys are being counted.",
    top.count_failure && `The keys could not be counted: ${top.count_failure}.`,
    top.sampled && "The rates come from a sample.",
    missing.length > 0 && `Reads and watchers at ${missing.join(", ")} are missing.`,
  ].filter(Boolean).join(" ");
}

function groupTable(top, by, order) {
  if (!top.rows.length) return empty("Nothing to count here.");
  const {field} = MEASURES[order];
  const columns = [
    {title: GROUPINGS[by], class: "fill", cell: row => groupName(by, row.name)},
    {title: "Share", class: "wide share", cell: row => row !== top.total && row[field] > 0 && bar(row[field] / top.total[field])},
    ...measureColumns(order),
  ];
  return table(columns, [...top.rows, top.rest, top.total].filter(Boolean), row => ({id: `group:${row.name}`, class: row === top.total && "total"}));
}

function keyTable(rows, measures, otherwise) {
  const name = row => row.is_prefix ? make("span", {class: "mono"}, `${row.key}…`) : keyName(row.id, row.key);
  const columns = measures.map(measure => ({title: measure.title, class: "number", cell: row => figure(row, measure)}));
  return rows.length ? table([{title: "Key", class: "fill", cell: name}, ...columns], rows) : empty(otherwise);
}

async function load({ask}) {
  const by = chosen("by", GROUPINGS);
  const order = chosenOrder("writes");
  const top = await ask("top", {by, order, prefix: btoa(route.prefix ?? ""), limit: route.rows === "all" ? ROWS_MAX : ROWS, sizes: true});
  const body = content => make("div", {class: "card-body"}, content);
  const groups = counted(top.groups, "group");
  const more = route.rows === "all" ? make("a", {href: linkWith({rows: null})}, "Show fewer") : top.rest ? make("a", {href: linkWith({rows: "all"})}, `Show all ${groups}`) : soft(groups);
  return [
    card("groups", `By ${by}`, more, body(groupTable(top, by, order)), soft(notes(top), "p")),
    make("div", {class: "halves"},
      card("hottest", "Hottest keys", null, body(keyTable(top.hottest, [MEASURES.writes, MEASURES.reads], "No key was used in the last 10 s."))),
      card("largest", "Largest keys", null, body(keyTable(top.largest, [{...MEASURES.bytes, title: "Size"}], "No key is counted.")))),
    card("contended", "Most contended keys", null, body(keyTable(top.contended, [MEASURES.conflicts, MEASURES.writes], "No compare-and-swap failed in the last 10 s."))),
  ];
}

export function topView() {
  return [
    make("div", {class: "row toolbar"}, choices("Group by", "by", GROUPINGS), routeField("prefix", "Prefix", "Keys that begin with…")),
    new Panel(make("div", {class: "stack"}), load, {isCheap: true}).element,
  ];
}

// For the overview: the groups that write most, and the hottest key.
export async function topWriters(ask, rows) {
  const top = await ask("top", {by: "resource", order: "writes", prefix: "", limit: rows - 1, sizes: false});
  const writers = top.rows.filter(row => row.writes_per_second > 0);
  if (!writers.length) return empty("Nothing was written in the last 10 s.");
  const hottest = top.hottest.find(row => !row.is_prefix && row.writes_per_second > 0);
  const columns = [
    {title: "Resource", class: "fill", cell: row => groupName("resource", row.name)},
    {title: "Share", class: "share", cell: row => bar(row.writes_per_second / top.total.writes_per_second)},
    {title: "Writes/s", class: "number", cell: row => decimal(row.writes_per_second)},
  ];
  return [table(columns, writers), hottest && make("p", {class: "row foot"}, soft("Hottest"), keyName(hottest.id, hottest.key))];
}
