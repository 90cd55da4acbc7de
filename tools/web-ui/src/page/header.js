// The health of the cluster and the user, which every view shows.

import {Refusal, Silence, call, hasToken, logOut} from "./api.js";
import {$, draw, make, say} from "./dom.js";
import {refreshPanels} from "./panel.js";
import {go, route, toBytes, toText} from "./route.js";

const EVERY_MS = 1500;
// A server that hangs must not stay green.
const PATIENCE_MS = 10_000;

// After a slower answer, the panels may have mistaken a hang for a costly load.
const PROMPT_MS = 2000;

// The last answer to `health`; null while there is none.
export let health = null;

let timer;
let running;
let wasPrompt = true;

$("cluster").onchange = event => go({cluster: event.target.value});

// The reason why a view has no buttons to undo.
export const whyReadOnly = () => health?.whyReadOnly && make("p", {class: "soft foot read-only"}, health.whyReadOnly);

// Resolves after the first answer or failure. `onHealth` runs after each.
export async function watchHealth(onHealth) {
  clearTimeout(timer);
  const own = running = AbortSignal.timeout(PATIENCE_MS);
  const begun = performance.now();
  const outcome = await call("health", {}, own).catch(error => error);
  if (running !== own) return;
  timer = setTimeout(watchHealth, EVERY_MS, onHealth);
  if (outcome instanceof Error) showFailure(outcome);
  else showHealth(outcome);
  onHealth();

  const isPrompt = !(outcome instanceof Silence) && performance.now() - begun < PROMPT_MS;
  if (isPrompt && !wasPrompt) refreshPanels();
  wasPrompt = isPrompt;
}

function showFailure(error) {
  const needsLogin = error.status === 401;
  showVerdict(needsLogin ? "warn" : "bad", needsLogin ? "not logged in" : error instanceof Refusal ? "refused" : "no answer");
  say("error", needsLogin ? "" : `${error.message.replace(/\.?$/, ".")} What you see may be out of date. Trying again…`);
  document.body.classList.add("stale");
  if (needsLogin) health = null;
}

function showHealth(answer) {
  health = answer;
  const [first, ...others] = health.problems;
  if (first) showVerdict(first.grave ? "bad" : "warn", first.headline + (others.length ? ` +${others.length}` : ""));
  else showVerdict("good", "healthy");
  say("error", "");
  document.body.classList.remove("stale");
  const logout = hasToken() && make("button", {id: "logout", class: "quiet", onclick: logOut}, "Log out");
  const readOnly = health.whyReadOnly && make("span", {title: health.whyReadOnly}, health.user.name && " · ", "read-only page");
  draw($("session"), health.user.name, readOnly, logout);
  showClusters(health.clusters);
}

// A link may name a cluster that the server has not found.
function showClusters(found) {
  const chosen = route.cluster ?? "";
  const choices = new Set(["", ...found.map(toBytes), chosen]);
  $("cluster").hidden = found.length < 2 && !chosen;
  draw($("cluster"), [...choices].map(value => make("option", {value}, toText(value) || "All clusters")));
  $("cluster").value = chosen;
}

// The title tells a tab in the background.
function showVerdict(kind, text) {
  say("health", text);
  $("health").className = `pill ${kind}`;
  document.title = kind === "good" ? "Sternpost" : `⚠ ${text} · Sternpost`;
}
