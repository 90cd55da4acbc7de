// Builds and updates elements. Stored text reaches the document only here, as text nodes and plain attributes.

export const $ = id => document.getElementById(id);

const SVG_TAGS = ["svg", "path", "line"];
const HANDLERS = ["onclick", "oninput", "onchange", "onkeydown", "onpointermove", "onpointerleave", "onblur"];

// Attributes and children that are null, undefined or false are left out. `style` is an object.
export function make(tag, attributes, ...children) {
  const element = SVG_TAGS.includes(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (isAbsent(value)) continue;
    if (HANDLERS.includes(name)) element[name] = value;
    else if (name === "style") Object.entries(value).forEach(([property, text]) => element.style.setProperty(property, text));
    else element.setAttribute(name, value);
  }
  for (const child of children.flat(Infinity)) {
    if (!isAbsent(child) && child !== "") element.append(child);
  }
  return element;
}

const isAbsent = value => value === null || value === undefined || value === false;

// Gives an element new children, and changes only what differs. Focus, selection, scrolling and open folds survive.
export function draw(element, ...children) {
  const focused = document.activeElement;
  updateChildren(element, make("div", {}, children));
  if (focused?.id && focused !== document.activeElement) $(focused.id)?.focus({preventScroll: true});
}

function updateChildren(old, fresh) {
  const wantedIds = new Set([...fresh.children].map(child => child.id));
  const oldById = new Map();
  for (const child of [...old.children].filter(child => child.id)) {
    if (wantedIds.has(child.id)) oldById.set(child.id, child);
    else child.remove();
  }
  let place = old.firstChild;
  for (const child of [...fresh.childNodes]) {
    const twin = child.id ? oldById.get(child.id) : !place?.id && place;
    const canUpdate = twin && twin.nodeName === child.nodeName;
    if (canUpdate) update(twin, child);
    if (canUpdate && twin === place) place = place.nextSibling;
    else old.insertBefore(canUpdate ? twin : child, place);
  }
  while (place) {
    const surplus = place;
    place = place.nextSibling;
    surplus.remove();
  }
}

function update(old, fresh) {
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === "open" || old.getAttribute(name) === value) continue;
    if (name === "style") old.style.cssText = fresh.style.cssText;
    else if (value === null) old.removeAttribute(name);
    else old.setAttribute(name, value);
  }
  for (const name of HANDLERS) old[name] = fresh[name];
  if (old.type === "checkbox") old.checked = fresh.checked;
  updateChildren(old, fresh);
}

// Sets a text. A live region speaks only if it differs.
export function say(id, text) {
  if ($(id).textContent !== text) $(id).textContent = text;
}
