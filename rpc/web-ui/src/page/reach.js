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
  const {floor, quietFloor, now, history: [bytes, bytesMax]} = await ask("status", {revision: 0});
  const from = await withTime(ask, floor, now);
  // The limit applies to compacted versions only, so the others can exceed it.
  const room = bytesMax > 0 && (bytes > bytesMax ? ` · ${size(bytes)}, down to ${size(bytesMax)} after compaction` : ` · ${size(bytes)} of ${size(bytesMax)}`);
  const quiet = quietFloor.revision < floor.revision && `${extent(await withTime(ask, quietFloor, now), now)} without the busiest keys`;
  return entry("history-reach", "of history", extent(from, now), [`since ${shortMoment(from)}`, room], quiet);
}
