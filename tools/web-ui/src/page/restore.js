// The dialog that shows the plan of a restore, and writes it.

import {Refusal, call} from "./api.js";
import {briefDiff, fieldChange} from "./diff.js";
import {$, draw, make, say} from "./dom.js";
import {count, counted, moment} from "./format.js";
import {go, link, toBytes, visit} from "./route.js";
import {checkbox, command, empty, inNamespace, sentence, soft} from "./widgets.js";

// Ends when the dialog closes or shows another plan. That ends the call for a plan, but no write.
let planning = new AbortController();

$("cancel").onclick = () => $("confirm").close();
$("confirm").onclose = () => $("confirm").open || planning.abort();

const warning = text => make("p", {class: "warn"}, sentence(text));
const failure = text => make("p", {class: "bad", role: "alert"}, sentence(text));

function show(content, onWrite, verb = "Restore") {
  draw($("plan"), content);
  say("write", verb);
  say("cancel", onWrite ? "Cancel" : "Close");
  $("write").hidden = !onWrite;
  $("write").onclick = onWrite;
  if (!$("confirm").open) $("confirm").showModal();
}

// The plan, or null after a failure, which the dialog then shows with `otherWay`.
async function plan(title, name, request, otherWay) {
  planning.abort();
  const {signal} = planning = new AbortController();
  say("confirm-title", title);
  if ($("confirm").open) $("write").hidden = true;
  else show(empty("Planning…"));
  try {
    return await call(name, request, signal);
  } catch (error) {
    if (!signal.aborted) show([failure(error.message), otherWay]);
    return null;
  }
}

// `report` turns the answer into a sentence. The dialog stays open if the restore has not held, or falls short.
// A write outlasts its dialog. It then reports above the view, and leaves a later dialog alone.
async function write(name, request, report) {
  const {signal} = planning;
  const title = $("confirm-title").textContent;
  const fail = parts => signal.aborted ? draw($("late-failure"), make("p", {}, make("b", {}, title)), parts) : show(parts);
  show(empty("Writing, then watching Kubernetes objects for a few seconds… Closing this does not stop it."));
  $("cancel").focus();
  try {
    const done = await call(name, request);
    if (!signal.aborted) go({at: null});
    if (done.failures.length > 0) {
      return fail([failure(`The restore is incomplete. It wrote ${counted(done.keys, "key")} as revision ${done.written}.`), ...done.failures.map(warning)]);
    }
    if (!signal.aborted) {
      $("confirm").close();
      // The button that opened the dialog is about to go.
      $("view").focus({preventScroll: true});
    }
    say("notice", report(done));
  } catch (error) {
    fail(failure(error instanceof Refusal ? error.message : "The server did not answer, so the restore may or may not be written. Plan again to find out."));
  }
}

export async function undoChange(key, revision, reveal) {
  const request = {key: key.id, revision: revision - 1, reveal};
  const planned = await plan(`Undo the change of revision ${revision}`, "restore", request);
  if (!planned) return;
  const report = done => `Undid the change of ${key.path}, as revision ${done.written}.`;
  show(
    [make("div", {class: "code"}, planned.line), planned.fields.map(fieldChange), planned.warnings.map(warning)],
    () => write("restore", {...request, shown: planned.shown}, report), "Undo");
}

function stepList({steps, stepCount}) {
  const step = planned => make("div", {}, make("span", {class: planned.isRisky && "bad"}, planned.line), inNamespace(planned.namespace), briefDiff(planned.diff));
  return make("div", {class: "code steps", tabindex: 0}, steps.map(step), stepCount > steps.length && soft(`and ${count(stepCount - steps.length)} more`, "div"));
}

const namespaceReport = name => done =>
  `Restored ${counted(done.keys, "key")} of the namespace ${name} as revision ${done.written}.`;

// What is withheld stands above the steps, which may be hundreds.
const planDetails = planned => [
  planned.cluster && make("p", {}, "In the cluster ", make("b", {}, planned.cluster), "."),
  ...planned.shortfalls.map(warning),
  planned.stepCount > 0 && stepList(planned),
  planned.leftOut.length > 0 && soft(`Left out: ${planned.leftOut.join("; ")}.`, "p"),
  ...planned.warnings.map(warning),
];

// `request` has the scope, the revisions and the cluster of the batch, and `commandLine` undoes it in a terminal.
export async function undoBatch(title, request, commandLine) {
  const planned = await plan(`Undo: ${title}`, "undo_changes", request, commandLine && make("p", {}, "In a terminal: ", command(commandLine)));
  if (!planned) return;
  const confirm = () => write("undo_changes", {...request, shown: planned.shown}, done => `Undid "${title}" of the revisions ${request.revisions}, as revision ${done.written}.`);
  show([
    make("p", {}, planned.stepCount ? `This ${planned.counts}.` : "Nothing to write."), ...planDetails(planned),
    planned.hasConflict && commandLine && make("p", {}, "To overwrite the later writes too, run ", command(`${commandLine} --force`)),
  ], planned.stepCount > 0 ? confirm : null, "Undo");
}

// Revision 0 stands for the last one before the namespace was deleted.
export async function restoreNamespace(name, revision, changed = false) {
  const planned = await plan(`Restore the namespace ${name}`, "restore_namespace", {name, revision, changed});
  if (!planned) return;
  if (!planned.to) {
    $("confirm").close();
    visit(link({view: "changes", namespace: toBytes(name)}));
    return say("notice", `Choose what to undo in the namespace ${name}.`);
  }
  const request = {name, revision: planned.to.revision, changed, shown: planned.shown};
  const changedLabel = changed ? "also put changed objects back" : `also put ${counted(planned.sparedChanged, "changed object")} back`;
  show([
    make("p", {}, planned.stepCount ? `This ${planned.counts}, as of ${moment(planned.to)}.` : `Nothing to bring back as of ${moment(planned.to)}.`),
    ...planDetails(planned),
    (changed || planned.sparedChanged > 0) &&
      make("p", {id: "changed-choice"}, checkbox("changed", changedLabel, changed, isOn => restoreNamespace(name, request.revision, isOn))),
  ], planned.stepCount > 0 ? () => write("restore_namespace", request, namespaceReport(name)) : null);
}
