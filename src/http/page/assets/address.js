// The address of the page, such as `#data?db=3&prefix=user:`. It alone says which view and database are shown.

import { session } from "./requests.js";

export function readAddress() {
  const [name, query] = location.hash.slice(1).split(/\?(.*)/s);
  return { name, parameters: new URLSearchParams(query) };
}

/**
 * Returns the address of a view, in the selected database unless another is given.
 * @param {string} view
 * @param {Record<string, string> | URLSearchParams} [parameters]
 */
export function addressOf(view, parameters, database = session.database) {
  const others = [...new URLSearchParams(parameters)].filter(([name]) => name !== "db");
  const query = String(new URLSearchParams(database === 0 ? others : [["db", String(database)], ...others]));
  return query ? `#${view}?${query}` : `#${view}`;
}

/** Opens the page again without the password that its address may have, so that a reload can't undo a logout. */
export function dropPassword() {
  if (new URL(document.URL).username) location.replace(location.origin + location.pathname + location.hash);
}

/**
 * Notes the state of the view that is shown, without opening it again.
 * @param {string} address
 * @param {object | null} state comes back as `history.state`. Unlike the address, no other site's link can set it.
 */
export const replaceAddress = (address, state = null) => history.replaceState(state, "", address);

/**
 * Notes an address in a new entry of the browser's history.
 * @param {string} address
 */
export const pushAddress = (address) => history.pushState(null, "", address);
