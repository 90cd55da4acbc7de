// The changes of people and their tools, by batch, with a checkbox each and the button that undoes the ticked ones.

import {briefDiff} from "./diff.js";
import {draw, make} from "./dom.js";
import {counted, moment, shortMoment} from "./format.js";
import {health} from "./header.js";
import {Panel} from "./panel.js";
import {undoChanges} from "./restore.js";
import {card, empty, soft} from "./widgets.js";

const CHANGES = 200;

const idOf = change => `${change.at.revision}:${change.id}`;

// `scope()` gives the keys, and `name(change)` the link to one.
export function batchesCard(scope, name) {
  const body = make("div", {class: "card-body"});
  const ticked = new Set();
  let found, foundScope;

  function tick(changes, isOn) {
    changes.map(idOf).forEach(id => isOn ? ticked.add(id) : ticked.delete(id));
    draw(body, content());
  }

  const box = (changes, label) => health?.mayWrite && make("input", {
    type: "checkbox", "aria-label": label, checked: changes.every(change => ticked.has(idOf(change))) && "",
    onchange: event => tick(changes, event.target.checked),
  });

  const row = change => make("tr", {id: `change:${idOf(change)}`}, make("td", {},
    make("div", {class: "row"}, box([change], `${change.path}, revision ${change.at.revision}`), make("span", {class: "grow"}, name(change)),
      make("span", {class: "soft", title: moment(change.at)}, `${change.verb} · rev ${change.at.revision}`)),
    briefDiff(change.diff)));

  function batch({tool, revisions}) {
    const changes = found.changes.filter(change => revisions.includes(change.at.revision));
    const title = counted(changes.length, "change") + (tool && ` by ${tool}`);
    return make("div", {id: `batch:${revisions.at(-1)}`, class: "batch"},
      make("label", {class: "row"}, box(changes, title), make("b", {class: "grow"}, title), soft(shortMoment(changes[0].at))),
      make("table", {}, make("tbody", {}, changes.map(row))));
  }

  function content() {
    const chosen = found.changes.filter(change => ticked.has(idOf(change)));
    const undo = () => undoChanges(chosen, () => tick(chosen, false));
    return [
      health?.mayWrite && found.changes.length > 0 && make("div", {id: "ticked", class: "row"},
        make("span", {class: "soft grow"}, chosen.length ? `${counted(chosen.length, "change")} ticked. The list is paused.` : "Tick the changes to undo."),
        make("button", {class: chosen.length > 0 && "main", disabled: !chosen.length && "", onclick: undo}, "Undo ticked…")),
      found.changes.length ? found.batches.map(batch) : empty("No recent change by a person or a tool."),
      found.isCut && make("p", {class: "soft foot"}, "The list ends here, perhaps within a batch. A filter reaches further back."),
    ];
  }

  // No row moves or vanishes while some are ticked.
  async function load({ask}) {
    const wanted = JSON.stringify(scope());
    if (wanted !== foundScope) ticked.clear();
    const answer = ticked.size ? found : await ask("changes", {scope: scope(), limit: CHANGES, per_key: "all"});
    if (!ticked.size) [found, foundScope] = [answer, wanted];
    return content();
  }

  return card("recent", "Recent changes", soft("without controllers"), new Panel(body, load).element);
}
