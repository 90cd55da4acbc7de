// The tree of names, for the pointer and the keyboard.

import {$, make} from "./dom.js";
import {count, keys, size} from "./format.js";
import {TOP, loadChosenBeyond, loadLevel, resetLevels, showMore} from "./levels.js";
import {Panel, refreshPanels} from "./panel.js";
import {go, route, toText} from "./route.js";
import {storeVersion} from "./timeline.js";
import {pill, soft} from "./widgets.js";

// A folder that stands alone opens by itself, down to this depth.
const UNFOLDED_DEPTH_MAX = 4;

// By id: true for the folders that the user opened, false for those that the user closed.
const folds = new Map();
let rows = [];
// The one row that Tab reaches.
let focusedId = null;
// The chosen name that the tree has last scrolled to.
let revealedId = null;

const chosenId = () => route.key ? `key:${btoa(route.key)}` : route.folder ? `folder:${btoa(route.folder)}` : null;

// Unless the user has decided, the folders above the chosen name are open.
function isOpen(name, level, depth) {
  if (!name.folder) return false;
  const leadsToChosen = (route.key ?? route.folder ?? "").startsWith(atob(name.id));
  if (!folds.has(name.id) && (leadsToChosen || (level.names.length === 1 && depth <= UNFOLDED_DEPTH_MAX))) folds.set(name.id, true);
  return folds.get(name.id) ?? false;
}

async function loadRows(load, parent, depth) {
  const level = await loadLevel(load, parent);
  const rowsOf = async names => {
    const found = [];
    for (const name of names) {
      const open = isOpen(name, level, depth);
      found.push([{...name, row: `${name.folder ? "folder" : "key"}:${name.id}`, parent, depth, open}]);
      if (open) found.push(await loadRows(load, name.id, depth + 1));
    }
    return found.flat();
  };
  const more = level.next ? [{row: `more:${parent}`, isMore: true, parent, depth}] : [];
  return [...await rowsOf(level.names), ...more, ...await rowsOf(await loadChosenBeyond(load, parent, level))];
}

// The hits of a search mark what was searched for.
function label(row) {
  const text = row.name || row.path;
  const searched = toText(route.search);
  if (!searched) return text;
  return make("bdi", {}, text.split(searched).map((part, nth) => [nth > 0 && make("mark", {}, searched), part]));
}

function drawRow(row) {
  const mark = (kind, number, word) => number > 0 && pill(kind, row.folder ? `${count(number)} ${word}` : word);
  return make("div", {
    id: row.row, role: "treeitem", tabindex: row.row === focusedId ? 0 : -1, title: row.path, style: {"--depth": row.depth},
    "aria-level": row.depth, "aria-expanded": row.folder && String(row.open), "aria-selected": String(row.row === chosenId()),
    onclick: () => choose(row),
  }, row.isMore ? make("span", {class: "more"}, "more…") : [
    make(row.living || row.partial ? "span" : "s", {class: route.search ? "name tail" : "name"}, label(row)),
    !row.open && (mark("bad", row.deleted, "deleted") || mark("warn", row.changed, "changed")),
    row.keys > 0 && soft(row.folder ? keys(row.keys, row.partial) : size(row.bytes)),
  ]);
}

function focusRow(row) {
  if (!row) return;
  $(focusedId)?.setAttribute("tabindex", -1);
  focusedId = row.row;
  $(focusedId).tabIndex = 0;
  $(focusedId).focus();
}

function choose(row) {
  if (row.isMore) {
    focusRow(rows[rows.findIndex(other => other.row === row.row) - 1]);
    showMore(row.parent);
    return refreshPanels();
  }
  focusRow(row);
  if (row.folder) folds.set(row.id, !row.open);
  else $("detail").scrollIntoView({block: "nearest"});
  go(row.folder ? {folder: atob(row.id), key: null} : {key: atob(row.id), folder: null});
}

function followKey(event) {
  const at = rows.findIndex(row => row.row === focusedId);
  const row = rows[at];
  const move = by => () => focusRow(rows[Math.max(0, Math.min(rows.length - 1, at + by))]);
  const action = {
    ArrowDown: move(1), j: move(1), ArrowUp: move(-1), k: move(-1), PageDown: move(15), PageUp: move(-15), Home: move(-at), End: move(rows.length),
    ArrowRight: () => row.open ? move(1)() : choose(row),
    ArrowLeft: () => row.open ? choose(row) : focusRow(rows.find(other => other.row === `folder:${row.parent}`)),
    Enter: () => choose(row), " ": () => choose(row),
  }[event.key];
  if (!action || !row || event.altKey || event.metaKey || event.ctrlKey) return;
  event.preventDefault();
  action();
}

// Scrolls only the tree: on a phone, the page must stay where it is.
function revealChosen() {
  revealedId = chosenId();
  if (!$(revealedId)) return;
  const [row, frame] = [$(revealedId), $("names")].map(element => element.getBoundingClientRect());
  if (row.top < frame.top || row.bottom > frame.bottom) $("names").scrollTop += row.top - frame.top - frame.height / 2;
}

async function loadTree(load) {
  const loaded = await loadRows(load, TOP, 1);
  if (load.signal.aborted) return null;
  rows = loaded;
  if (!rows.some(row => row.row === focusedId)) focusedId = (rows.find(row => row.row === chosenId()) ?? rows[0])?.row;
  if (revealedId !== chosenId() && rows.some(row => row.row === chosenId())) requestAnimationFrame(revealChosen);
  if (rows.length) return make("div", {id: "tree", role: "tree", "aria-label": "Keys", onkeydown: followKey}, rows.map(drawRow));
  return make("p", {id: "empty", class: "empty"}, route.search ? "No name contains this. The search minds letter case." : "No keys here at this moment.");
}

export function treePanel() {
  folds.clear();
  revealedId = null;
  resetLevels();
  return new Panel(make("div", {id: "names"}), loadTree, {everyMs: 1000, version: storeVersion}).element;
}
