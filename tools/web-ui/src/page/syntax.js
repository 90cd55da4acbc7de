// Colours the YAML and JSON of a value, and folds what only tools read. It cuts text into spans and never parses markup.

import {make} from "./dom.js";
import {counted, size} from "./format.js";

export const LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration";

// A longer text has no colours, so that it appears at once.
const COLOURED_LETTERS_MAX = 300_000;

const QUOTED = String.raw`"(?:[^"\\]|\\.)*"`;
const JSON_TOKENS = new RegExp(String.raw`${QUOTED}|[{}[\],:]|[^\s{}[\],:"]+`, "g");
// The indentation with the dashes of lists, the name of a field, and its value.
const YAML_LINE = new RegExp(String.raw`^( *(?:- )*)(?:(${QUOTED}|[^\s"]\S*):(?= |$))?(.*)$`, "s");

const span = (kind, text) => make("span", {class: kind}, text);

// A wrapped line goes on below its own beginning.
const line = (indent, ...parts) => make("div", {class: "code-line", style: {"--indent": `${indent}ch`}}, parts);

const scalar = text => span(/^ ?(-?\d[\d.e+-]*|true|false|null)$/i.test(text) ? "literal" : /^ ?(\|-?|\{\}|\[\])$/.test(text) ? "faint" : "string", text);

const indentOf = text => text.search(/\S|$/);

function yamlLines(lines) {
  // The lines of a block of text are indented further than this.
  let blockIndent = Infinity;
  return lines.map(text => {
    if (text === "" || indentOf(text) > blockIndent) return line(indentOf(text), span("string", text || " "));
    const [, lead, name, rest] = text.match(YAML_LINE);
    blockIndent = /^ \|-?$/.test(rest) ? lead.length : Infinity;
    return line(lead.length, span("faint", lead), name !== undefined && [span("field", name), span("faint", ":")], rest && scalar(rest));
  });
}

function fold(indent, name, note, lines) {
  const summary = make("summary", {style: {"--indent": `${indent}ch`}}, " ".repeat(indent), span("field", name), span("faint", ": "), span("note", note));
  const isHuge = lines.reduce((sum, text) => sum + text.length, 0) > COLOURED_LETTERS_MAX;
  return make("details", {}, summary, isHuge ? lines.join("\n") : yamlLines(lines));
}

// The index after the lines that belong to the field at `start`.
function endOfField(lines, start) {
  const end = lines.findIndex((text, nth) => nth > start && text !== "" && indentOf(text) <= indentOf(lines[start]));
  return end < 0 ? lines.length : end;
}

function object(text, managers) {
  const lines = text.split("\n");
  const drawn = text.length > COLOURED_LETTERS_MAX ? lines.map(plain => `${plain}\n`) : yamlLines(lines);
  const metadata = lines.indexOf("metadata:");
  const metadataEnd = metadata < 0 ? lines.length : endOfField(lines, metadata);
  if (managers) {
    const entries = managers.split("\n");
    const note = counted(entries.filter(entry => entry.startsWith("- ")).length, "manager");
    drawn.splice(metadataEnd, 0, fold(2, "managedFields", note, entries.map(entry => `  ${entry}`)));
  }
  const head = `    ${LAST_APPLIED}:`;
  const start = lines.findIndex((plain, nth) => nth > metadata && nth < metadataEnd && plain.startsWith(head));
  if (start >= 0) {
    const field = lines.slice(start, endOfField(lines, start));
    const body = field.length > 1 ? field.slice(1) : [`     ${field[0].slice(head.length)}`];
    drawn.splice(start, field.length, fold(4, LAST_APPLIED, size(body.join("").trim().length), body));
  }
  return drawn;
}

// Indents by tokens, so that every number keeps its digits.
function json(text) {
  const tokens = text.match(JSON_TOKENS);
  const lines = [];
  let depth = 0;
  let parts = [];
  const endLine = () => {
    if (parts.length) lines.push(line(2 * depth, "  ".repeat(depth), parts));
    parts = [];
  };
  tokens.forEach((token, nth) => {
    const opens = "{[".includes(token) && !"}]".includes(tokens[nth + 1]);
    const closes = "}]".includes(token) && !"{[".includes(tokens[nth - 1]);
    if (closes) {
      endLine();
      depth--;
    }
    if ("{}[],:".includes(token)) parts.push(span("faint", token === ":" ? ": " : token));
    else parts.push(tokens[nth + 1] === ":" ? span("field", token) : scalar(token));
    if (opens || token === ",") endLine();
    if (opens) depth++;
  });
  endLine();
  return lines;
}

export function colouredValue({text, syntax, managers}) {
  if (syntax === "yaml") return object(text, managers);
  return syntax === "json" && text.length <= COLOURED_LETTERS_MAX ? json(text) : text;
}
