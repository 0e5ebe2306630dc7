// Has the browser forget its password, and removes what the user has left in this tab.

import { button, byId, card, element, failure, fill } from "./elements.js";
import { ask, routeAddress } from "./requests.js";

/** The node takes this name for no login. */
const NOBODY = "logged out";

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

const logIn = () => location.reload();

/** The views must have stopped, or their next request would ask for a password. */
export async function logOut() {
  for (const id of ["views", "session", "view"]) fill(byId(id));
  byId("tour").hidden = true;
  forgetHistory();
  await replaceLogin();
  const { isLoggedOut } = await ask("logout").catch(() => ({ isLoggedOut: false }));
  const [title, explanation, next] = isLoggedOut
    ? ["You have logged out", element("p", "", "This browser has forgotten the password."), button("Log in", logIn, "primary")]
    : ["You may still be logged in", failure("The browser may still have the password. Close all its windows."), button("Try again", logOut)];
  fill(byId("view"), card(title, explanation, element("div", "row", next)));
  next.focus();
}
