// The slider that goes back in time. It runs over revisions, so that a burst of changes gets the room that it needs.

import {ActivityMarks} from "./activity.js";
import {call} from "./api.js";
import {$, make, say} from "./dom.js";
import {dateAndTime, moment, shortMoment} from "./format.js";
import {Panel} from "./panel.js";
import {go, route, routeRevision} from "./route.js";

// While the user drags, the route follows this often.
const DRAG_MS = 120;

// The last answer to `status`.
let status = null;
let marks = null;
let marksPanel = null;
let dragTimer = null;

// Changes whenever the store may show something else.
export const storeVersion = () => String([status?.now.revision, status?.floor.revision, status?.history[0]]);

const goTo = revision => go({at: revision < status.now.revision ? revision : null}, {replace: true});

// Goes to the revision before the previous or next mark, which still has what that change replaced.
export function stepToMark(direction) {
  if (!$("slider") || !status) return;
  const from = routeRevision() || status.now.revision;
  const stops = marks.revisions().map(revision => revision - 1).filter(revision => revision >= status.floor.revision);
  const stop = direction < 0 ? stops.findLast(revision => revision < from) : stops.find(revision => revision > from);
  goTo(stop ?? (direction < 0 ? from : status.now.revision));
}

function drag({target}) {
  say("moment", `Revision ${target.value}`);
  dragTimer ??= setTimeout(() => {
    dragTimer = null;
    if (target.isConnected) goTo(Number(target.value));
  }, DRAG_MS);
}

async function jump({target}) {
  if (!target.value) return;
  // A failure shows in the next load.
  const found = await call("status", {revision: 0, time_ms: Math.max(0, Number(new Date(target.value)))}).catch(() => null);
  if (found && target.isConnected) goTo(found.asked.revision);
}

function drawControls() {
  const {asked, floor, now} = status;
  const isLive = !routeRevision();
  if (dragTimer === null) {
    Object.assign($("slider"), {min: floor.revision, max: now.revision, value: asked.revision, ariaValueText: moment(asked)});
    say("moment", isLive ? `Now · revision ${now.revision}` : `As of ${moment(asked)}`);
  }
  if (document.activeElement !== $("jump")) $("jump").value = asked.time ? dateAndTime(asked.time).replace(" ", "T") : "";
  $("time").classList.toggle("past", !isLive);
  $("live").ariaPressed = isLive;
}

// Gives the labels below the slider.
async function loadStatus({ask}) {
  const isFirst = !status;
  status = await ask("status", {revision: routeRevision()});
  drawControls();
  if (isFirst) marksPanel.refresh();
  if (routeRevision() > 0 && routeRevision() < status.floor.revision) {
    const lost = route.at;
    goTo(status.floor.revision);
    say("notice", `The history no longer has revision ${lost}. This is its beginning.`);
  }
  const legend = make("span", {class: "legend"}, make("i", {class: "changed"}), "changes", make("i", {class: "deleted"}), "deletions");
  return [make("span", {title: moment(status.floor)}, `since ${shortMoment(status.floor)}`), legend, make("span", {}, "now")];
}

export function timeline() {
  status = null;
  marks = new ActivityMarks();
  const loadMarks = async ({ask}) => status && marks.load(ask, status);
  marksPanel = new Panel(make("div", {id: "marks"}), loadMarks, {everyMs: 1000, version: () => storeVersion() + marks.progress()});
  const slider = make("input", {id: "slider", type: "range", "aria-label": "Moment in history", oninput: event => status && drag(event)});
  return make("section", {id: "time", class: "card", "aria-label": "Time"},
    make("div", {class: "row"},
      make("b", {id: "moment"}, "Loading…"),
      make("input", {id: "jump", type: "datetime-local", step: 1, "aria-label": "Go to a time", onchange: jump}),
      make("button", {id: "live", onclick: () => go({at: null})}, "Live")),
    make("div", {id: "track"}, marksPanel.element, slider),
    new Panel(make("div", {class: "axis"}), loadStatus, {everyMs: 1000, isCheap: true}).element);
}
