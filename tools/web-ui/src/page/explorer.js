// The views Keys and Namespace: a slider, a tree of names, and the details of one name.

import {detailPanel} from "./detail.js";
import {make} from "./dom.js";
import {health} from "./header.js";
import {Panel} from "./panel.js";
import {restoreNamespace} from "./restore.js";
import {go, link, route, routeRevision, toText} from "./route.js";
import {timeline} from "./timeline.js";
import {treePanel} from "./tree.js";
import {checkbox, routeField, routePart, soft} from "./widgets.js";

function namespaceHead() {
  const name = toText(route.name);
  const restore = make("button", {id: "restore-namespace", onclick: () => restoreNamespace(name, routeRevision())}, "Restore…");
  return [
    make("h2", {class: "grow"}, soft("Namespace "), name),
    make("a", {href: link({view: "changes", namespace: route.name})}, "Changes"),
    health?.mayWrite && restore,
  ];
}

// In the past the tree has the keys of that moment, whether they were deleted later or not.
function deletedSwitch() {
  return checkbox("deleted", "deleted keys", route.deleted !== "hide", isOn => go({deleted: isOn ? null : "hide"}, {replace: true}), routeRevision() > 0);
}

export function explorerView() {
  const head = route.view === "namespace"
    ? new Panel(make("div", {class: "row grow"}), async () => namespaceHead(), {everyMs: 200, version: () => String(health?.mayWrite)}).element
    : routeField("prefix", "Prefix", "Keys that begin with…", {key: null, folder: null});
  return [
    timeline(),
    make("div", {class: "split"},
      make("nav", {class: "card", "aria-label": "Keys"},
        make("div", {class: "row tree-head"}, head, routePart("span", {}, deletedSwitch)), treePanel()),
      detailPanel()),
  ];
}
