// The change of one field, as lines of a diff.

import {make} from "./dom.js";
import {counted} from "./format.js";
import {LAST_APPLIED} from "./syntax.js";
import {soft} from "./widgets.js";

// A shorter line is read at a glance.
const MARKED_LETTERS_MIN = 30;

// Marks the part in which a line differs from its twin, if most of it is the same.
function marked(text, twin) {
  const [own, other] = [[...text.slice(1)], [...twin.slice(1)]];
  const shortest = Math.min(own.length, other.length);
  let [head, tail] = [0, 0];
  while (head < shortest && own[head] === other[head]) head++;
  while (head + tail < shortest && own.at(-1 - tail) === other.at(-1 - tail)) tail++;
  if (shortest < MARKED_LETTERS_MIN || head + tail < shortest / 2) return text.slice(1);
  return [own.slice(0, head).join(""), make("mark", {}, own.slice(head, own.length - tail).join("")), own.slice(own.length - tail).join("")];
}

// A line has a twin if it is one of a single removed line and the single added one that follows.
function line(text, nth, lines) {
  const first = text[0] === "+" ? nth - 1 : nth;
  const [before, removed, added, after] = [-1, 0, 1, 2].map(step => lines[first + step]?.[0]);
  const hasTwin = removed === "-" && added === "+" && before !== "-" && after !== "+";
  const content = hasTwin ? [`${text[0]} `, marked(text, lines[first === nth ? nth + 1 : first])] : text.replace(/^[-+ ]/, "$& ");
  return make("div", {class: {"+": "good", "-": "bad", "@": "soft"}[text[0]]}, content);
}

// The server leaves out the lines of a Secret.
export function fieldChange({path, lines}) {
  const body = lines ? lines.map(line) : soft("••••••••", "div");
  if (path.endsWith(LAST_APPLIED)) return make("details", {class: "diff"}, make("summary", {class: "soft"}, path), body);
  return make("div", {class: "diff"}, path && soft(path, "div"), body);
}

export const briefDiff = ({fields, more}) => [fields.map(fieldChange), more > 0 && soft(`and ${counted(more, "more field")}`, "div")];
