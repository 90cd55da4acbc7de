// Small parts that several views share.

import {draw, make} from "./dom.js";
import {Panel} from "./panel.js";
import {go, linkWith, route, toBytes, toText} from "./route.js";

const TYPING_PAUSE_MS = 200;

export const soft = (text, tag = "span") => make(tag, {class: "soft"}, text);

export const inNamespace = name => name && soft(` in ${name}`);

export const empty = text => make("p", {class: "empty"}, text);

// The kinds are good, warn and bad.
export const pill = (kind, text) => make("span", {class: `pill ${kind}`}, text);

export const bar = share => make("div", {class: "bar"}, make("div", {style: {width: `${Math.min(1, share || 0) * 100}%`}}));

// The server's sentences mark commands with backticks.
export const sentence = text => text.split("`").map((part, nth) => nth % 2 ? make("code", {}, part) : part);

export function card(id, title, more, ...children) {
  const head = make("div", {class: "card-head"}, make("h2", {}, title), more);
  return make("section", {id, class: "card", "aria-label": title}, head, children);
}

// A card whose body is a panel.
export function liveCard(id, title, more, load, options) {
  return card(id, title, more, new Panel(make("div", {class: "card-body"}), load, options).element);
}

// A part that follows the route without a call.
export function routePart(tag, attributes, build) {
  const {element} = new Panel(make(tag, attributes), async () => build(), {version: () => "constant"});
  draw(element, build());
  return element;
}

// A column has a `title` and a `cell(row)`, and may have a `class` and a `sorted` direction.
export function table(columns, rows, attributesOf = () => ({})) {
  const heads = columns.map(column => make("th", {scope: "col", class: column.class, "aria-sort": column.sorted}, column.title));
  const line = row => make("tr", attributesOf(row), columns.map(column => make("td", {class: column.class}, column.cell(row))));
  return make("table", {}, make("thead", {}, make("tr", {}, heads)), make("tbody", {}, rows.map(line)));
}

// Links that set one parameter of the route. The first choice is the default.
export function choices(label, parameter, titles) {
  return routePart("nav", {class: "choices", "aria-label": label}, () => Object.entries(titles).map(([value, title]) =>
    make("a", {href: linkWith({[parameter]: value}), "aria-current": value === chosen(parameter, titles) && "true"}, title)));
}

export const chosen = (parameter, titles) => Object.hasOwn(titles, route[parameter]) ? route[parameter] : Object.keys(titles)[0];

// Calls `onText` when the user has paused typing.
export function watchTyping(input, onText) {
  let timer;
  input.oninput = () => {
    clearTimeout(timer);
    timer = setTimeout(() => input.isConnected && onText(input.value), TYPING_PAUSE_MS);
  };
}

// A text field for one parameter of the route. Typing also clears the parameters in `cleared`.
export function routeField(parameter, label, placeholder, cleared = {}) {
  const input = make("input", {type: "search", "aria-label": label, placeholder, spellcheck: "false", autocapitalize: "off"});
  watchTyping(input, text => go({...cleared, [parameter]: toBytes(text)}, {replace: true}));
  let shown;
  const follower = routePart("span", {hidden: ""}, () => {
    if (shown !== route[parameter]) input.value = toText(shown = route[parameter]);
  });
  return [input, follower];
}

export function checkbox(id, label, isChecked, onChange, isDisabled = false) {
  const input = make("input", {id, type: "checkbox", checked: isChecked && "", disabled: isDisabled && "", onchange: event => onChange(event.target.checked)});
  return make("label", {class: "soft check"}, input, label);
}

// A command for a terminal. One click selects all of it.
export const command = text => make("code", {class: "command"}, text);
