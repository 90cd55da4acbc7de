// The dialog that shows the plan of a restore, and writes it.

import {Refusal, call} from "./api.js";
import {briefDiff} from "./diff.js";
import {$, draw, make, say} from "./dom.js";
import {count, counted, moment} from "./format.js";
import {go, link, toBytes, visit} from "./route.js";
import {checkbox, command, empty, inNamespace, soft} from "./widgets.js";

// Ends when the dialog closes or shows another plan. That ends the call for a plan, but no write.
let planning = new AbortController();

$("cancel").onclick = () => $("confirm").close();
$("confirm").onclose = () => $("confirm").open || planning.abort();

// The server's texts have stored keys in them, so no letter in them is markup.
const asSentence = text => text.replace(/^[a-z]+ /, word => word[0].toUpperCase() + word.slice(1)).replace(/[^.:…]$/, "$&.");
const warning = text => make("p", {class: "warn"}, asSentence(text));
const failure = text => make("p", {class: "bad", role: "alert"}, asSentence(text));
const commandsAfter = (opening, lines) => lines.length > 0 && [make("p", {}, asSentence(opening)), lines.map(line => make("p", {}, command(line)))];
const further = lines => commandsAfter("These commands undo the keys that may belong with this one:", lines);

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
      const opening = failure(`The undo is incomplete. It wrote ${counted(done.keys, "key")} as revision ${done.written}.`);
      return fail([opening, done.failures.map(warning), done.nextSteps.map(step => commandsAfter(...step)), further(done.further)]);
    }
    if (!signal.aborted) {
      $("confirm").close();
      // The button that opened the dialog is about to go.
      $("view").focus({preventScroll: true});
    }
    say("notice", report(done) + (done.spared > 0 ? ` It spared ${counted(done.spared, "key")} that somebody has written since.` : ""));
  } catch (error) {
    fail(failure(error instanceof Refusal ? error.message : "The server did not answer, so the restore may or may not be written. Plan again to find out."));
  }
}

function stepList({steps, stepCount}) {
  const step = planned => make("div", {}, make("span", {class: planned.isRisky && "bad"}, planned.line), inNamespace(planned.namespace), briefDiff(planned.diff));
  return make("div", {class: "code steps", tabindex: 0}, steps.map(step), stepCount > steps.length && soft(`and ${count(stepCount - steps.length)} more`, "div"));
}

const namespaceReport = name => done =>
  `Restored ${counted(done.keys, "key")} of the namespace ${name} as revision ${done.written}.`;

// As in "This restores 299 keys and deletes 2."
function summary({restores, overwrites, deletes, bindings}) {
  const done = Object.entries({restores, overwrites, deletes}).filter(([, number]) => number > 0);
  const parts = done.map(([verb, number], nth) => `${verb} ${nth === 0 ? counted(number, "key") : count(number)}`);
  const access = bindings > 0 ? ` It grants access through ${counted(bindings, "RBAC binding")}.` : "";
  return parts.length > 0 ? `This ${new Intl.ListFormat("en").format(parts)}.${access}` : "There is nothing to write.";
}

// What is withheld stands above the steps, which may be hundreds.
const planDetails = planned => [
  make("p", {}, summary(planned.counts), planned.cluster && [" It concerns the cluster ", make("b", {}, planned.cluster), "."]),
  planned.shortfalls.map(warning),
  planned.spared.map(line => make("p", {}, asSentence(`Spared ${line}`))),
  planned.stepCount > 0 && stepList(planned),
  planned.leftOut.length > 0 && soft(`Left out: ${planned.leftOut.join("; ")}.`, "p"),
  planned.warnings.map(warning),
  further(planned.further),
];

// The command line has the ways past what is withheld or spared, and explains them.
function otherWay({shortfalls, overridingFlags}, commandLine) {
  if (!commandLine) return null;
  if (overridingFlags) return commandsAfter("To write those keys all the same, run this in a terminal:", [withFlags(commandLine, overridingFlags)]);
  return shortfalls.length > 0 && commandsAfter("This command says what else you can do:", [withFlags(commandLine, " --dry-run")]);
}

// Only keys may follow " -- ", so the flags come first.
const withFlags = (commandLine, flags) => commandLine.includes(" -- ") ? commandLine.replace("sternpost undo", `$&${flags}`) : commandLine + flags;

async function undo(title, name, request, report, commandLine) {
  const planned = await plan(title, name, request, commandLine && commandsAfter("In a terminal:", [commandLine]));
  if (!planned) return;
  const confirm = () => write(name, {...request, shown: planned.shown}, report);
  show([planDetails(planned), otherWay(planned, commandLine ?? planned.command)], planned.stepCount > 0 ? confirm : null, "Undo");
}

export const undoChange = (key, revision, reveal) =>
  undo(`Undo the change of revision ${revision}`, "restore", {key: key.id, revision: revision - 1, reveal}, done => `Undid the change of ${key.path}, as revision ${done.written}.`);

// `request` has the scope, the revisions and the cluster of the batch, and `commandLine` undoes it in a terminal.
export const undoBatch = (title, request, commandLine) =>
  undo(`Undo: ${title}`, "undo_changes", request, done => `Undid "${title}", as revision ${done.written}.`, commandLine);

// Revision 0 stands for the undo of the namespace's deletion.
export async function restoreNamespace(name, revision, changed = false) {
  const planned = await plan(`Restore the namespace ${name}`, "restore_namespace", {name, revision, changed});
  if (!planned) return;
  if (!planned.to) {
    $("confirm").close();
    visit(link({view: "changes", namespace: toBytes(name)}));
    return say("notice", `Choose what to undo in the namespace ${name}.`);
  }
  const request = {name, revision, changed, shown: planned.shown};
  const changedLabel = changed ? "also put changed objects back" : `also put ${counted(planned.sparedChanged, "changed object")} back`;
  show([
    soft(`Back to ${moment(planned.to)}.`, "p"),
    planDetails(planned),
    (changed || planned.sparedChanged > 0) &&
      make("p", {id: "changed-choice"}, checkbox("changed", changedLabel, changed, isOn => restoreNamespace(name, request.revision, isOn))),
  ], planned.stepCount > 0 ? () => write("restore_namespace", request, namespaceReport(name)) : null);
}
