// The first view: problems, members, charts, the top writers, and what has changed.

import {recentChanges} from "./changes.js";
import {trendCharts} from "./charts.js";
import {$, draw, make} from "./dom.js";
import {health} from "./header.js";
import {memberTable, problemList, tolerance} from "./members.js";
import {Panel} from "./panel.js";
import {backupReach, historyReach, holes, oldVersions} from "./reach.js";
import {link} from "./route.js";
import {topWriters} from "./top.js";
import {card, empty, liveCard} from "./widgets.js";

const ROWS = 8;

// These follow the header's calls, so that the two never disagree.
export function drawHealthCards() {
  if (!$("members")) return;
  draw($("problems"), health && problemList(health));
  draw($("tolerance"), health && (health.replica?.summary ?? tolerance(health)));
  draw($("backup"), health && [holes(), backupReach()]);
  draw($("member-table"), health ? memberTable(health) : empty("No answer yet."));
}

export function overviewView() {
  const more = (view, text) => make("a", {href: link({view})}, text);
  const part = load => new Panel(make("div", {}), load, {isCheap: true}).element;
  return [
    make("div", {id: "problems"}),
    card("members", "Members", make("span", {id: "tolerance"}), make("div", {id: "member-table", class: "card-body"})),
    make("div", {class: "quarters"}, trendCharts(), card("reach", "Reach", null, part(historyReach), part(oldVersions), make("div", {id: "backup"}))),
    make("div", {class: "halves"},
      liveCard("writers", "Top writers", more("top", "All of top"), ({ask}) => topWriters(ask, ROWS), {isCheap: true}),
      liveCard("recent", "Recent changes", more("changes", "All changes"), ({ask}) => recentChanges(ask, ROWS))),
  ];
}
