// The health of the cluster and the user, which every view shows.

import {Refusal, call, hasToken, logOut} from "./api.js";
import {$, draw, make, say} from "./dom.js";

const EVERY_MS = 1500;
// A server that hangs must not stay green.
const PATIENCE_MS = 10_000;

// The last answer to `health`; null while there is none.
export let health = null;

let timer;
let running;

// Resolves after the first answer or failure. `onHealth` runs after each.
export async function watchHealth(onHealth) {
  clearTimeout(timer);
  const own = running = AbortSignal.timeout(PATIENCE_MS);
  const outcome = await call("health", {}, own).catch(error => error);
  if (running !== own) return;
  timer = setTimeout(watchHealth, EVERY_MS, onHealth);
  if (outcome instanceof Error) showFailure(outcome);
  else showHealth(outcome);
  onHealth();
}

function showFailure(error) {
  const needsLogin = error.status === 401;
  showVerdict(needsLogin ? "warn" : "bad", needsLogin ? "not logged in" : error instanceof Refusal ? "refused" : "no answer");
  say("error", needsLogin ? "" : `${error.message} What you see may be out of date. Trying again…`);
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
  draw($("session"), [health.user.name, !health.mayWrite && "read-only"].filter(Boolean).join(" · "), logout);
}

// The title tells a tab in the background.
function showVerdict(kind, text) {
  say("health", text);
  $("health").className = `pill ${kind}`;
  document.title = kind === "good" ? "Sternpost" : `⚠ ${text} · Sternpost`;
}
