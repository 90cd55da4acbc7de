// Parts of the page that keep themselves up to date.

import {Refusal, Silence, call} from "./api.js";
import {$, draw, make} from "./dom.js";

// The pause after a load is this many times its duration longer, so that an open page costs a large store little.
const REST_FACTOR = 10;
const PAUSE_MS_MAX = 120_000;
const RETRY_MS_MAX = 5000;

// Those of the open view.
const panels = new Set();

export class Panel {
  #timer;
  #running;
  #loadedVersion;
  #hasFailed = false;

  // `load({ask, signal, isRefresh})` gives the children of the element. It calls the server through `ask`, whose calls end
  // with `signal`. `isRefresh` is true if the user caused the load. While `version()` stays the same, nothing else causes one.
  // A load that `isCheap` for the server needs no rest, however slow the link.
  constructor(element, load, {everyMs = 2000, version = () => ({}), isCheap = false} = {}) {
    Object.assign(this, {element, load, everyMs, version, isCheap});
    element.append(make("p", {class: "empty"}, "Loading…"));
    panels.add(this);
  }

  refresh() {
    return this.#run(true);
  }

  stop() {
    clearTimeout(this.#timer);
    this.#running?.abort();
  }

  async #run(isRefresh) {
    this.stop();
    const {signal} = this.#running = new AbortController();
    const begun = performance.now();
    const version = this.version();
    if (isRefresh || (!document.hidden && !$("login").open && (this.#hasFailed || version !== this.#loadedVersion))) {
      this.element.ariaBusy = isRefresh;
      const ask = (name, request) => call(name, request, signal);
      const outcome = await this.load({ask, signal, isRefresh}).catch(error => error);
      if (signal.aborted) return;
      this.element.ariaBusy = false;
      this.#hasFailed = outcome instanceof Error;
      // A refresh may have used kept answers, so it does not count as a load of the version.
      if (!isRefresh) this.#loadedVersion = version;
      this.#show(outcome);
    }
    const pause = this.everyMs + (this.isCheap ? 0 : REST_FACTOR * (performance.now() - begun));
    this.#timer = setTimeout(() => this.#run(false), Math.min(pause, this.#hasFailed ? RETRY_MS_MAX : PAUSE_MS_MAX));
  }

  // The header reports a silent server, and the old content stays. After a refusal it must go.
  #show(outcome) {
    if (outcome instanceof Refusal) draw(this.element, make("p", {class: "empty refusal"}, explain(outcome)));
    else if (!(outcome instanceof Error)) draw(this.element, outcome);
    else if (!(outcome instanceof Silence)) reportError(outcome);
  }
}

function explain(refusal) {
  if (refusal.status === 401) return "Log in to see this.";
  return refusal.status === 403 ? "Your roles do not allow this." : refusal.message;
}

// All stop first, because one may join a call of another.
export function refreshPanels() {
  panels.forEach(panel => panel.stop());
  panels.forEach(panel => panel.refresh());
}

export function closePanels() {
  panels.forEach(panel => panel.stop());
  panels.clear();
}
