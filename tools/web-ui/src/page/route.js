// The URL, which holds all that a view shows: #/keys?key=/app/web&at=12. It never reaches a server as a URL.
//
// Keys are bytes, so every parameter is a string with one character per byte. `btoa` turns it into the id of a key.

export const toBytes = text => Array.from(new TextEncoder().encode(text), byte => String.fromCharCode(byte)).join("");

export const toText = bytes => new TextDecoder().decode(Uint8Array.from(bytes ?? "", letter => letter.charCodeAt(0)));

const encode = bytes => String(bytes).replace(/[^\w./:~-]/g, letter => `%${letter.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`);

const decode = text => toBytes(text).replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(parseInt(hex, 16)));

function parse(hash) {
  const [, view, query] = hash.match(/^#?\/?([^?]*)\??(.*)$/s);
  const pairs = query.split("&").filter(Boolean).map(pair => pair.match(/^([^=]*)=?(.*)$/s));
  return {...Object.fromEntries(pairs.map(([, name, value]) => [name, decode(value)])), view};
}

// The view and its parameters.
export let route = parse(location.hash);

// The revision that the route shows; 0 is live.
export const routeRevision = () => /^\d{1,15}$/.test(route.at ?? "") ? Number(route.at) : 0;

// Empty parameters are left out. The chosen cluster stays, unless they name another.
export function link({view, ...parameters}) {
  const pairs = Object.entries({cluster: route.cluster, ...parameters}).filter(([, value]) => value).map(([name, value]) => `${encode(name)}=${encode(value)}`);
  return `#/${view}${pairs.length ? "?" : ""}${pairs.join("&")}`;
}

export const linkWith = changes => link({...route, ...changes});

// The link to a key, with the tree at its folder.
export function keyLink(id, at) {
  const key = atob(id);
  return link({view: "keys", prefix: key.slice(0, key.lastIndexOf("/") + 1), key, at});
}

export const namespaceLink = (name, at) => link({view: "namespace", name: toBytes(name), at});

let listener;

function follow() {
  const before = route;
  route = parse(location.hash);
  listener(before);
}

// Calls `onChange` with the previous route, now and after each change.
export function watchRoute(onChange) {
  listener = onChange;
  addEventListener("hashchange", follow);
  onChange({});
}

// Goes to a link. Steps of typing and dragging `replace` the last one, so that Back skips them.
export function visit(href, {replace = false} = {}) {
  history[replace || href === location.hash ? "replaceState" : "pushState"](null, "", href);
  follow();
}

export const go = (changes, options) => visit(linkWith(changes), options);
