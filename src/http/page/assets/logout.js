// Has the browser forget its password, and removes what the user has left in its tabs once a login ends.

import { button, byId, card, element, failure, fill } from "./elements.js";
import { ask, loggedIn, routeAddress } from "./requests.js";

/** The node takes this name for no login. */
const NOBODY = "logged out";

/** They share the login. */
const otherTabs = new BroadcastChannel("logout");

/** Only `XMLHttpRequest` puts a login into the browser's cache, where it replaces the one before. */
function replaceLogin() {
  const request = new XMLHttpRequest();
  request.open("POST", routeAddress("logout"), true, NOBODY, "none");
  request.timeout = 15_000;
  request.send();
  return new Promise((resolve) => request.addEventListener("loadend", resolve));
}

function forgetHistory() {
  try {
    sessionStorage.clear();
  } catch {
    // The browser's storage is off.
  }
}

/**
 * @param {string} title
 * @param {HTMLElement} explanation
 */
function showOutcome(title, explanation, next = button("Log in", () => location.reload(), "primary")) {
  fill(byId("view"), card(title, explanation, element("div", "row", next)));
  next.focus();
}

function clearTab() {
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  for (const id of ["views", "session", "tour"]) fill(byId(id));
  byId("tour").hidden = true;
  forgetHistory();
  showOutcome("You are no longer logged in", element("p", "", "You have logged out in another tab, or the node refuses this login."));
}

export function clearWhenLoginEnds() {
  otherTabs.addEventListener("message", () => loggedIn.abort());
  loggedIn.signal.addEventListener("abort", clearTab);
}

export async function logOut() {
  loggedIn.abort();
  otherTabs.postMessage(null);
  fill(byId("view"));
  await replaceLogin();
  const { isLoggedOut } = await ask("logout").catch(() => ({ isLoggedOut: false }));
  if (isLoggedOut) return showOutcome("You have logged out", element("p", "", "This browser has forgotten the password."));
  const warning = failure("The browser may still have the password. Close all its windows.");
  showOutcome("You may still be logged in", warning, button("Try again", logOut));
}
