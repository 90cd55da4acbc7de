// Copies a value to the clipboard, or saves it as a file: an object as YAML, and any other value byte for byte.

import {call} from "./api.js";
import {make, say} from "./dom.js";
import {toText} from "./route.js";

async function exported(request) {
  const {base64, isYaml} = await call("export", request);
  return {bytes: Uint8Array.from(atob(base64), letter => letter.charCodeAt(0)), isYaml};
}

function asText(bytes) {
  try {
    return new TextDecoder("utf-8", {fatal: true, ignoreBOM: true}).decode(bytes);
  } catch {
    throw new Error("This value is not text: download it.");
  }
}

// Safari allows the write only within the click, so the clipboard gets a promise.
async function copy(request) {
  const text = exported(request).then(({bytes}) => new Blob([asText(bytes)], {type: "text/plain"}));
  const written = navigator.clipboard.write([new ClipboardItem({"text/plain": text})]);
  const failure = (await Promise.allSettled([text, written])).find(outcome => outcome.reason);
  if (failure) throw failure.reason;
  say("notice", "Copied the value.");
}

async function download(request) {
  const {bytes, isYaml} = await exported(request);
  const name = toText(atob(request.key)).split("/").findLast(Boolean) ?? "value";
  const href = URL.createObjectURL(new Blob([bytes], {type: "application/octet-stream"}));
  make("a", {href, download: isYaml ? `${name}.yaml` : name}).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

// `onEnd` gets the message of a failure, or null. Only a secure context has a clipboard.
export function exportButtons(request, onEnd) {
  const button = (id, label, action) => make("button", {id, onclick: () => action(request).then(() => onEnd(null), error => onEnd(error.message))}, label);
  return [navigator.clipboard && button("copy", "Copy", copy), button("download", "Download", download)];
}
