// How far back the history and the backup really reach.

import {make} from "./dom.js";
import {clock, counted, duration, shortMoment, size} from "./format.js";
import {health} from "./header.js";
import {pill, soft} from "./widgets.js";

function entry(id, name, figure, ...notes) {
  return make("div", {id, class: "reach"}, make("div", {class: "figures"}, make("span", {class: "figure"}, make("b", {}, figure), " ", name)),
    notes.map(note => note && soft(note, "div")));
}

// The revision of an empty store has no time, but its first change has. Imported revisions have none.
async function withTime(ask, floor, now) {
  if (floor.time || floor.revision === now.revision) return floor;
  return {...floor, time: (await ask("status", {revision: floor.revision + 1})).asked.time};
}

const extent = (from, now) => from.time ? duration(now.time - from.time) : counted(now.revision - from.revision, "revision");

// The revisions that a replica has missed.
export function holes() {
  const found = health.replica?.holes ?? [];
  return found.length > 0 && entry("holes", "in the history", counted(found.length, "hole"), `revisions ${found.join(", ")}`);
}

export function backupReach() {
  const {backup, time} = health;
  if (!backup) return entry("backup-reach", "backup", "No", ["start with ", make("code", {}, "--backup-to")]);
  const lag = `${duration(1000 * backup.lagSeconds)} behind`;
  const state = backup.late ? pill("warn", lag) : lag;
  if (!backup.oldest) return entry("backup-reach", "backup yet", "No", state);
  const newest = time - 1000 * backup.lagSeconds;
  return entry("backup-reach", "of backup", duration(newest - backup.oldest), [`since ${clock(backup.oldest)} · `, state]);
}

export async function historyReach({ask}) {
  const {floor, quietFloor, now, history: [, bytesMax]} = await ask("status", {revision: 0});
  const from = await withTime(ask, floor, now);
  const limit = bytesMax > 0 && ` · limit ${size(bytesMax)}`;
  const quiet = quietFloor.revision < floor.revision && `${extent(await withTime(ask, quietFloor, now), now)} without the busiest keys`;
  return entry("history-reach", "of history", extent(from, now), [`since ${shortMoment(from)}`, limit], quiet);
}

// The total of the view Top, from the same count.
export async function oldVersions({ask}) {
  const {total} = await ask("top", {by: "resource", order: "old_bytes", prefix: "", limit: 1, sizes: true});
  const bytes = total?.old_bytes ?? null;
  return entry("old-versions", "of old versions", bytes === null ? "–" : size(bytes));
}
