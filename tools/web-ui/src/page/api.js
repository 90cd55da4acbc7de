// Calls the server, and asks for a login when it wants one.

import {$, say} from "./dom.js";
import {route} from "./route.js";

// The token lasts as long as the tab.
const TOKEN = "token";

// The server has answered, with a refusal.
export class Refusal extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

// The server has not answered.
export class Silence extends Error {}

// True once the page has anything that only this user may see.
let hasShown = false;

// The reload drops all that the user has seen. The body goes first, in case the server is slow to send the page.
function forgetUser() {
  sessionStorage.removeItem(TOKEN);
  $("confirm").close();
  document.body.hidden = true;
  location.reload();
}

export async function call(name, request, signal) {
  const token = sessionStorage.getItem(TOKEN);
  const headers = {"content-type": "application/json", ...(token && {authorization: token}), ...(route.cluster && {cluster: btoa(route.cluster)})};
  let response, answer;
  try {
    response = await fetch("api", {method: "POST", headers, body: JSON.stringify({[name]: request}), signal});
    answer = await response.json();
  } catch {
    throw new Silence("The server does not answer.");
  }
  if (response.status === 401 && token === sessionStorage.getItem(TOKEN)) {
    if (hasShown) forgetUser();
    else if (!$("login").open) $("login").showModal();
  }
  if (!response.ok) throw new Refusal(response.status, answer.error);
  hasShown = true;
  return answer;
}

export const hasToken = () => sessionStorage.getItem(TOKEN) !== null;

const LOGOUT_PATIENCE_MS = 5000;

// Without an answer, the token stays valid until it expires.
export async function logOut() {
  await call("logout", {}, AbortSignal.timeout(LOGOUT_PATIENCE_MS)).catch(() => {});
  forgetUser();
}

export function watchLogin(onLogin) {
  $("credentials").onsubmit = async event => {
    event.preventDefault();
    try {
      const {token} = await call("login", Object.fromEntries(new FormData(event.target)));
      if (token) sessionStorage.setItem(TOKEN, token);
      else sessionStorage.removeItem(TOKEN);
    } catch (error) {
      return say("refusal", error.message);
    }
    event.target.reset();
    say("refusal", "");
    $("login").close();
    onLogin();
  };
}
