// The three charts of the last hour. They share one cursor, which the pointer and the arrow keys move.

import {draw, make} from "./dom.js";
import {clock, decimal, duration, size} from "./format.js";
import {health} from "./header.js";
import {Panel} from "./panel.js";
import {card, empty, soft} from "./widgets.js";

const EVERY_MS = 2500;
// The size of a drawing, which is stretched to its card.
const WIDTH = 720;
const HEIGHT = 100;
// Samples share a point where a chart would have more than this.
const POINTS_MAX = 120;
const SAMPLE_MS = 5000;

const CHARTS = [
  {
    id: "requests", title: "Requests", note: () => "per second", format: decimal,
    series: [{field: "writes", name: "writes"}, {field: "reads", name: "reads"}],
  },
  {
    id: "sync", title: "Fsync time", note: () => "of the WAL", format: ms => `${decimal(ms)} ms`,
    series: [{field: "sync_ms", name: "mean"}],
  },
  {
    id: "space", title: "Space", format: size, base: 1024,
    note: () => health?.data[1] > 0 && `${Math.floor(100 * health.data[0] / health.data[1])} % of ${size(health.data[1])}`,
    series: [{field: "used", name: "used"}],
  },
];

// The samples outlast the view, so that a return to it asks only for the new ones.
let samples = [];
let points = [];
// The time of the point that the cursor is on; null shows the newest sample.
let cursorTime = null;
let element;

// The least round number that is not below `value`.
function ceiling(value, base = 10) {
  if (!(value > 0)) return 1;
  const unit = base ** Math.floor(Math.log(value) / Math.log(base));
  return unit * [1, 2, 3, 5, 10, 20, 30, 50, 100, 200, 300, 500, 1024].find(step => step * unit >= value);
}

// A point has the highest values of its samples, so that no peak is lost.
function toPoints() {
  const width = SAMPLE_MS * Math.ceil(samples.length / POINTS_MAX);
  if (width <= SAMPLE_MS) return samples;
  const byPlace = new Map();
  for (const sample of samples) {
    const place = Math.floor(sample.time / width);
    const point = byPlace.get(place) ?? {...sample};
    for (const [field, value] of Object.entries(sample)) {
      if (value !== null) point[field] = Math.max(point[field] ?? 0, value);
    }
    byPlace.set(place, point);
  }
  return [...byPlace.values()];
}

const xOf = time => WIDTH * (time - points[0].time) / (points.at(-1).time - points[0].time || 1);

// A line and the area below it. Intervals without a value are gaps.
function paths(field, top) {
  const runs = [[]];
  for (const sample of points) {
    if (sample[field] === null) runs.push([]);
    else runs.at(-1).push([xOf(sample.time).toFixed(1), (HEIGHT * (1 - sample[field] / top)).toFixed(1)]);
  }
  const drawn = runs.filter(run => run.length);
  return {
    line: drawn.map(run => `M${run.join("L")}h0`).join(""),
    area: drawn.map(run => `M${run[0][0]},${HEIGHT}L${run.join("L")}V${HEIGHT}z`).join(""),
  };
}

function moveCursor(time) {
  cursorTime = time;
  draw(element, charts());
}

function followPointer(event) {
  const box = event.currentTarget.getBoundingClientRect();
  const x = WIDTH * (event.clientX - box.left) / box.width;
  moveCursor(points.reduce((best, sample) => Math.abs(xOf(sample.time) - x) < Math.abs(xOf(best.time) - x) ? sample : best).time);
}

function followKey(event) {
  const step = {ArrowLeft: -1, ArrowRight: 1, PageUp: -12, PageDown: 12, Home: -points.length, End: points.length}[event.key];
  if (!step || event.altKey) return;
  event.preventDefault();
  const at = points.findLastIndex(point => point.time <= (cursorTime ?? Infinity));
  moveCursor(points[Math.max(0, at + step)]?.time ?? null);
}

function plot({title, series, format, base}) {
  const shown = points.find(point => point.time === cursorTime) ?? samples.at(-1);
  const top = ceiling(Math.max(...series.flatMap(({field}) => samples.map(sample => sample[field]))), base);
  const figure = ({field, name}, nth) => make("span", {class: `figure series-${nth}`}, make("b", {}, shown[field] === null ? "–" : format(shown[field])), " ", name);
  const shape = ({field}, nth) => {
    const {line, area} = paths(field, top);
    return [make("path", {class: `area series-${nth}`, d: area}), make("path", {class: `line series-${nth}`, d: line})];
  };
  const x = xOf(shown.time);
  const cursor = cursorTime !== null && make("line", {x1: x, x2: x, y1: 0, y2: HEIGHT});
  const leave = () => moveCursor(null);
  const events = {onpointermove: followPointer, onpointerleave: leave, onblur: leave, onkeydown: followKey};
  return [
    make("div", {class: "figures"}, series.map(figure)),
    make("div", {class: "plot", tabindex: 0, role: "img", "aria-label": `${title}, between 0 and ${format(top)}`, ...events},
      make("span", {class: "scale"}, format(top)),
      make("svg", {viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none"}, series.map(shape), cursor)),
    make("div", {class: "axis"},
      make("span", {}, `${duration(samples.at(-1).time - samples[0].time)} ago`), make("span", {}, cursor ? clock(shown.time) : "now")),
  ];
}

function charts() {
  return CHARTS.map(chart => card(chart.id, chart.title, soft(chart.note()),
    make("div", {class: "chart"}, samples.length ? plot(chart) : empty("The first sample comes 5 s after the start."))));
}

async function load({ask}) {
  const known = samples;
  const answer = await ask("trends", {after_ms: known.at(-1)?.time ?? 0});
  samples = [...known.filter(sample => sample.time >= answer.first && sample.time <= answer.last), ...answer.samples];
  points = toPoints();
  return charts();
}

export function trendCharts() {
  element = new Panel(make("div", {id: "charts"}), load, {everyMs: EVERY_MS, isCheap: true}).element;
  return element;
}
