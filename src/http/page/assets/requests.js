// Asks the node that served the page.

/** Longer than the node itself waits for a command. */
const ANSWERED_WITHIN_MS = 15_000;

/**
 * Returns the JSON of an answer. Throws an error with the node's own sentence if it refuses.
 * @param {string} name
 * @param {Record<string, string>} parameters
 */
export async function ask(name, parameters = {}) {
  // `fetch` refuses an address with a password in it, which that of the page may have.
  const address = new URL(`api/${name}?${new URLSearchParams(parameters)}`, location.origin + location.pathname);
  const response = await fetch(address, { signal: AbortSignal.timeout(ANSWERED_WITHIN_MS) }).catch(() => {
    throw new Error("This node does not answer.");
  });
  if (!response.ok) throw new Error((await response.text()).trim() || response.statusText);
  return response.json();
}

/** @param {unknown} error */
export const reason = (error) => (error instanceof Error ? error.message : String(error));
