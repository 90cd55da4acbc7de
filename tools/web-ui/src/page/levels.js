// Loads the names of the tree, and keeps them, so that a click reads only the folder that it opens.

import {health} from "./header.js";
import {route, routeRevision, toText} from "./route.js";
import {storeVersion} from "./timeline.js";

// The id of the tree's top level, which no folder has.
export const TOP = "top";

// The answers that are kept. The oldest goes first.
const ANSWERS_MAX = 200;

// By the text of its call: the promise of an answer, the version of the store, and the signal while it is under way.
const answers = new Map();
// How many pages of names a level shows, by its id.
const pageCounts = new Map();

export function resetLevels() {
  answers.clear();
  pageCounts.clear();
}

export function showMore(id) {
  pageCounts.set(id, (pageCounts.get(id) ?? 1) + 1);
}

// The name and the request of the call for one page.
function pageCall(id, from) {
  const revision = routeRevision();
  const moment = {revision, with_deleted: !revision && route.deleted !== "hide"};
  const prefix = btoa(route.prefix ?? "");
  if (id !== TOP) return ["level", {prefix: id, from, ...moment}];
  if (route.view === "namespace") return ["namespace", {name: toText(route.name), ...moment}];
  if (route.search) return ["search", {scope: {prefix}, text: btoa(route.search), from, ...moment}];
  return ["level", {prefix, from, ...moment}];
}

// A user who may not read the prefix gets the readable keys and prefixes below it. They have no counts.
function readableRoots(refusal) {
  const roots = health?.user.roots?.filter(root => atob(root.id).startsWith(route.prefix ?? ""));
  if (refusal.status !== 403 || !roots?.length) throw refusal;
  return {names: roots.map(root => ({...root, name: root.path, living: 1, keys: 0, bytes: 0})), next: "", isUncounted: true};
}

// The tree and the details share one call. A load that the user caused takes an older answer too.
function loadPage({ask, signal, isRefresh}, id, from) {
  const [name, request] = pageCall(id, from);
  const text = JSON.stringify([name, request]);
  const kept = answers.get(text);
  if (kept && !kept.signal?.aborted && (isRefresh || kept.version === storeVersion())) return kept.answer;
  const entry = {answer: id === TOP ? ask(name, request).catch(readableRoots) : ask(name, request), version: storeVersion(), signal};
  entry.answer.then(() => entry.signal = null, () => answers.get(text) === entry && answers.delete(text));
  answers.set(text, entry);
  if (answers.size > ANSWERS_MAX) answers.delete(answers.keys().next().value);
  return entry.answer;
}

// The name in a level that leads to the chosen key, if it lies beyond the names that the level shows.
export async function loadChosenBeyond(load, id, {next}) {
  const prefix = id === TOP ? route.prefix ?? "" : atob(id);
  const chosen = route.key ?? route.folder ?? "";
  if (!next || !chosen.startsWith(prefix) || chosen < atob(next) || pageCall(id, "")[0] !== "level") return [];
  const path = chosen.slice(0, chosen.indexOf("/", prefix.length) + 1 || chosen.length);
  return (await loadPage(load, id, btoa(path))).names.filter(name => atob(name.id) === path);
}

// The names of a folder, or of `TOP`, and `next` if there are more.
export async function loadLevel(load, id, pagesMax = pageCounts.get(id) ?? 1) {
  let level = await loadPage(load, id, "");
  for (let pages = 1; level.next && pages < pagesMax; pages++) {
    const page = await loadPage(load, id, level.next);
    level = {names: [...level.names, ...page.names], next: page.next};
  }
  return level;
}
