// Starts the page, and opens the view that the URL names.

import {watchLogin} from "./api.js";
import {changesView} from "./changes.js";
import {$, make, say} from "./dom.js";
import {explorerView} from "./explorer.js";
import {watchHealth} from "./header.js";
import {watchKeyboard} from "./keyboard.js";
import {namespacesView} from "./namespaces.js";
import {drawHealthCards, overviewView} from "./overview.js";
import {closePanels, refreshPanels} from "./panel.js";
import {link, route, toBytes, toText, visit, watchRoute} from "./route.js";
import {topView} from "./top.js";
import {empty, watchTyping} from "./widgets.js";

const VIEWS = new Map([
  ["", overviewView], ["top", topView], ["changes", changesView],
  ["namespaces", namespacesView], ["namespace", explorerView], ["keys", explorerView],
]);

function openView() {
  closePanels();
  const build = VIEWS.get(route.view) ?? (() => empty("This link names no view."));
  $("view").replaceChildren(make("div", {class: `view ${build === explorerView ? "explorer" : ""}`}, build()));
  const tab = route.view === "namespace" ? "namespaces" : route.view;
  for (const anchor of $("views").children) {
    anchor.ariaCurrent = anchor.dataset.view === tab ? "page" : null;
    anchor.href = link({view: anchor.dataset.view});
  }
  if (document.activeElement === document.body) $("view").focus({preventScroll: true});
  scrollTo(0, 0);
  drawHealthCards();
}

function followRoute(before) {
  say("notice", "");
  say("late-failure", "");
  if (route.view !== before.view || route.name !== before.name || route.cluster !== before.cluster) openView();
  if (route.search !== before.search) $("search").value = toText(route.search);
  refreshPanels();
}

// In the view Keys a search keeps moment and prefix, but not the prefix that came with the link to a key.
function search(text) {
  const kept = route.view === "keys" ? {at: route.at, prefix: (route.search || !route.key) && route.prefix} : {};
  if (text || route.search) visit(link({view: "keys", search: toBytes(text), ...kept}), {replace: Boolean(route.search)});
}

watchTyping($("search"), search);
watchKeyboard();
watchLogin(async () => {
  await watchHealth(drawHealthCards);
  openView();
  refreshPanels();
});
watchHealth(drawHealthCards);
watchRoute(followRoute);
