// The members of the cluster, and its problems.

import {make} from "./dom.js";
import {count, counted, duration, size} from "./format.js";
import {pill, sentence, soft, table} from "./widgets.js";

function state(member) {
  if (member.state === "up") return pill("good", "up");
  if (member.state === "unstarted") return pill("warn", "not started");
  if (member.state === "troubled") return pill("bad", "not serving");
  return pill("bad", member.silentSeconds > 0 ? `down ${duration(1000 * member.silentSeconds)}` : "down");
}

function role(member) {
  if (member.leader) return make("b", {}, "leader");
  return member.learner ? "learner" : member.state === "up" ? "follower" : "voter";
}

function version({told, state}) {
  if (told) return [told.version, make("span", {class: "soft wide"}, ` ${told.commit.slice(0, 7)}`)];
  return state === "up" ? "older" : "–";
}

const COLUMNS = [
  {title: "Member", cell: member => [make("b", {title: `id ${member.id}`}, member.name), member.here && make("span", {class: "soft wide"}, " this page")]},
  {title: "State", cell: state},
  {title: "Role", cell: role},
  {title: "Address", class: "wide mono fill", cell: member => member.urls},
  {title: "Revision", class: "wide number", cell: ({told}) => told ? count(told.revision) : "–"},
  {title: "Lag", class: "number", cell: ({lag}) => lag === null ? "–" : count(lag)},
  {title: "Used", class: "wide number", cell: ({told}) => told ? size(told.used) : "–"},
  {title: "Version", class: "number", cell: version},
];

export const memberTable = health => table(COLUMNS, health.members, member => ({id: `member-${member.id}`}));

export function tolerance({members, spareVoters}) {
  if (members.length === 1) return soft("a single node");
  if (spareVoters === null) return pill("bad", "quorum lost");
  return spareVoters ? soft(`survives the loss of ${counted(spareVoters, "voter")}`) : pill("warn", "survives no loss of a voter");
}

export function problemList({problems}) {
  return problems.map(({grave, headline, advice}) => make("p", {class: grave ? "bad" : "warn"}, make("b", {}, `${headline}. `), sentence(advice)));
}
