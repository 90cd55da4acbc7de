// The keys that work in every view.

import {$} from "./dom.js";
import {go, route} from "./route.js";
import {stepToMark} from "./timeline.js";

// Moves the focus to the first link of another row, to a batch, or into the tree.
function moveByRow(step) {
  const rows = [...$("view").querySelectorAll("tbody tr, .batch > details > summary")].filter(row => row.checkVisibility());
  const anchors = rows.map(row => row.matches("summary") ? row : row.querySelector("a")).filter(Boolean);
  const at = anchors.findIndex(anchor => anchor.closest("tr, summary").contains(document.activeElement));
  const target = $("tree")?.querySelector('[tabindex="0"]') ?? anchors[Math.max(0, at + step)];
  target?.focus();
}

const ACTIONS = {
  "/": () => $("search").select(),
  "?": () => $("shortcuts").showModal(),
  "j": () => moveByRow(1),
  "k": () => moveByRow(-1),
  "[": () => stepToMark(-1),
  "]": () => stepToMark(1),
  "l": () => route.at && go({at: null}),
};

export function watchKeyboard() {
  [...$("views").children].forEach((anchor, nth) => ACTIONS[nth + 1] = () => anchor.click());
  $("help").onclick = ACTIONS["?"];
  $("close-shortcuts").onclick = () => $("shortcuts").close();
  addEventListener("keydown", event => {
    // AltGr, which some layouts need for the brackets, also sets Control.
    const hasModifier = event.metaKey || (event.ctrlKey && !event.getModifierState("AltGraph"));
    if (event.defaultPrevented || hasModifier || document.querySelector("dialog[open]")) return;
    const isTyping = event.target.matches("input:not([type=range], [type=checkbox])");
    const leavesField = event.target.type === "search" && ["ArrowDown", "Enter"].includes(event.key);
    const action = leavesField ? ACTIONS.j : !isTyping && !(event.altKey && /\d/.test(event.key)) && ACTIONS[event.key];
    if (!action) return;
    event.preventDefault();
    action();
  });
}
