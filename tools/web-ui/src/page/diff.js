// The change of one field, as lines of a diff.

import {make} from "./dom.js";
import {counted} from "./format.js";
import {LAST_APPLIED} from "./syntax.js";
import {soft} from "./widgets.js";

const line = text => make("div", {class: {"+": "good", "-": "bad", "@": "soft"}[text[0]]}, text.replace(/^[-+ ]/, "$& "));

// The server leaves out the lines of a Secret.
export function fieldChange({path, lines}) {
  const body = lines ? lines.map(line) : soft("••••••••", "div");
  if (path.endsWith(LAST_APPLIED)) return make("details", {class: "diff"}, make("summary", {class: "soft"}, path), body);
  return make("div", {class: "diff"}, path && soft(path, "div"), body);
}

export const briefDiff = ({fields, more}) => [fields.map(fieldChange), more > 0 && soft(`and ${counted(more, "more field")}`, "div")];
