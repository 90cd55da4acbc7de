// The marks on the slider: where the chosen keys changed, and where they were deleted.

import {make} from "./dom.js";
import {route, toText} from "./route.js";

// The width of the drawing, and the number of its bars.
const WIDTH = 1000;
const BARS = 200;
const HEIGHT = 24;
// The marks reach back this many answers of the server. The slider is hatched before that.
const BACKWARD_CALLS_MAX = 10;

function routeScope() {
  if (route.key) return {key: btoa(route.key)};
  if (route.folder) return {prefix: btoa(route.folder)};
  return route.view === "namespace" ? {namespace: toText(route.name)} : {prefix: btoa(route.prefix ?? "")};
}

// Collects the marks piece by piece: first the newest, then older ones, and new ones as they come.
export class ActivityMarks {
  #scope = "";
  // By the first revision of their bucket.
  #buckets = new Map();
  // The revisions that the buckets cover, both included.
  #from = 0;
  #upto = 0;
  #step = 1;
  #backwardCalls = 0;

  // Changes with every piece that arrives, so that the panel asks for the next.
  progress() {
    return `:${this.#from}`;
  }

  // The first revision of each mark, in order.
  revisions() {
    return [...this.#buckets.values()].map(bucket => bucket.first).sort((one, other) => one - other);
  }

  async load(ask, {floor, now}) {
    const scope = routeScope();
    if (JSON.stringify(scope) !== this.#scope) this.#begin(scope, floor.revision, now.revision);
    const read = (from, upto) => ask("activity", {scope, window: {from, upto, step: this.#step}});
    if (this.#upto < now.revision) {
      const from = Math.max(this.#upto + 1, floor.revision);
      const answer = await read(from, now.revision);
      // More has happened than one answer holds. The older marks go, so that the covered revisions have no hole.
      if (answer.from > from) this.#begin(scope, floor.revision, now.revision);
      this.#add(answer);
      this.#upto = now.revision;
    }
    if (this.#from > floor.revision && this.#backwardCalls < BACKWARD_CALLS_MAX) {
      this.#add(await read(floor.revision, this.#from - 1));
      this.#backwardCalls++;
    }
    for (const [start, bucket] of this.#buckets) {
      if (bucket.first + this.#step <= floor.revision) this.#buckets.delete(start);
    }
    return this.#drawing(floor.revision, now.revision);
  }

  #begin(scope, floor, now) {
    this.#scope = JSON.stringify(scope);
    this.#buckets.clear();
    this.#from = now + 1;
    this.#upto = now;
    this.#step = Math.max(1, Math.ceil((now - floor) / WIDTH));
    this.#backwardCalls = 0;
  }

  #add({from, marks}) {
    this.#from = Math.min(this.#from, from);
    for (const {first, changes, deletions} of marks) {
      const start = first - first % this.#step;
      const known = this.#buckets.get(start) ?? {first, changes: 0, deletions: 0};
      this.#buckets.set(start, {first: Math.min(first, known.first), changes: known.changes + changes, deletions: known.deletions + deletions});
    }
  }

  #drawing(floor, now) {
    const share = revision => Math.max(0, Math.min(1, (revision - floor) / (now - floor || 1)));
    const bars = Array.from({length: BARS + 1}, () => ({changes: 0, deletions: 0}));
    for (const {first, changes, deletions} of this.#buckets.values()) {
      const bar = bars[Math.round(share(first) * BARS)];
      bar.changes += changes;
      bar.deletions += deletions;
    }
    // A root keeps a single deletion visible beside a thousand changes.
    const most = Math.max(...bars.map(bar => Math.max(bar.changes, bar.deletions)));
    const height = number => Math.max(6, HEIGHT * Math.sqrt(number / most)).toFixed(1);
    const path = (field, kind) => make("path", {
      class: kind, d: bars.map((bar, nth) => bar[field] ? `M${nth * WIDTH / BARS},${HEIGHT}v-${height(bar[field])}` : "").join(""),
    });
    return [
      this.#from > floor && make("div", {class: "unread", title: "Not searched for marks", style: {width: `${100 * share(this.#from)}%`}}),
      make("svg", {viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true"}, path("changes", "changed"), path("deletions", "deleted")),
    ];
  }
}
