// All namespaces, the deleted ones too, with their sizes and rates.

import {make} from "./dom.js";
import {counted} from "./format.js";
import {health} from "./header.js";
import {Panel} from "./panel.js";
import {namespaceLink, route, toBytes, toText} from "./route.js";
import {chosenOrder, measureColumns} from "./top.js";
import {card, empty, pill, routeField, soft, table} from "./widgets.js";

const ROWS_MAX = 1000;

// A user may be allowed some objects of a namespace, and not the list of namespaces.
async function declared(ask, prefix) {
  try {
    return await ask("level", {prefix: btoa(prefix), from: "", revision: 0, with_deleted: true});
  } catch (error) {
    if (error.status !== 403) throw error;
    return {names: [], next: ""};
  }
}

async function load({ask}) {
  const order = chosenOrder("bytes");
  const filter = toText(route.filter);
  const {prefix} = await ask("registry", {});
  const folder = toBytes(`${prefix}namespaces/`);
  const top = await ask("top", {by: "namespace", order, prefix: "", limit: ROWS_MAX, sizes: true});
  let level = await declared(ask, folder);
  const isCut = Boolean(level.next) || top.groups > ROWS_MAX;
  if (level.next && filter) level = await declared(ask, folder + route.filter);

  const byName = new Map(top.rows.filter(row => !row.name.startsWith("(")).map(row => [row.name, row]));
  for (const {name, living} of level.names) byName.set(name, {name, ...byName.get(name), isDeleted: !living});
  const rows = [...byName.values()].filter(row => row.name.includes(filter)).sort((one, other) => Boolean(other.isDeleted) - Boolean(one.isDeleted));

  const name = row => [make("a", {href: namespaceLink(row.name)}, row.name), " ", row.isDeleted && pill("bad", "deleted")];
  const columns = [{title: "Namespace", class: "fill", cell: name}, ...measureColumns(order)];
  const otherwise = filter ? "No namespace has such a name." : `No apiserver has stored a namespace below ${prefix}. The view Keys shows all other keys.`;
  return card("namespaces", "Namespaces", soft(counted(rows.length, "namespace") + (health?.clusters.length > 1 ? ` below ${prefix}` : "")),
    make("div", {class: "card-body"}, rows.length ? table(columns, rows, row => ({id: `namespace:${row.name}`})) : empty(otherwise)),
    isCut && soft("There are more. Type the beginning of a name to find it.", "p"));
}

export function namespacesView() {
  return [
    make("div", {class: "row toolbar"}, routeField("filter", "Filter", "Filter namespaces…")),
    new Panel(make("div", {class: "stack"}), load).element,
  ];
}
