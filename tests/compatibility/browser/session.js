// Checks what holds across the views: the database in the address, the parts that a user may see, and the logout.

import assert from "node:assert/strict";
import { address, checkLook, password, picture, press, sees, server, visit } from "./console.js";

const KEY = `key=${btoa("cfg")}`;
const hash = (page) => page.evaluate(() => location.hash);
const tab = (page, name) => page.locator("#views").getByRole("link", { name, exact: true }).click();
const tabs = (page) => page.locator("#views a").allTextContents();

async function enter(page, line) {
  await page.fill("[role=combobox]", line);
  await page.keyboard.press("Enter");
  return page.textContent("[role=log] article:last-child pre");
}

async function databases(page) {
  await enter(page, "SELECT 3");
  assert.equal(await enter(page, "SET cfg staging"), "OK");
  assert.equal(await hash(page), "#commands?db=3");
  await tab(page, "Data");
  await page.getByRole("treeitem", { name: "cfg" }).click();
  assert.equal(await hash(page), `#data?db=3&${KEY}`);
  await page.getByLabel("Prefix or pattern").fill("cf");
  // Typing ends before the browser has heard of the new address, and it would reload the one before.
  assert.equal(await hash(page), `#data?db=3&${KEY}&prefix=cf`);
  await page.reload();
  await sees(page, "#value pre", "staging");
  assert.equal(await page.getByLabel("Prefix or pattern").inputValue(), "cf");
  await page.getByLabel("Prefix or pattern").fill("");
  await page.fill("#database", "0");
  await page.keyboard.press("Enter");
  await sees(page, "#value pre", "production");
  await page.goBack();
  await sees(page, "#value pre", "staging");
  assert.equal(await page.inputValue("#database"), "3");

  // The next entry of the history has the namesake in database 0.
  await press(page, "Delete");
  await page.evaluate(() => new Promise((resolve) => [addEventListener("hashchange", () => resolve()), history.forward()]));
  assert.equal(await hash(page), `#data?db=3&${KEY}`);
  await press(page.locator("dialog"), "Delete");
  await sees(page, "#value", "This key does not exist.");
  assert.match(await server("GET cfg"), /production/);

  for (const wrong of ["99999", "-1", "x", ""]) {
    await page.goto(`${address}#data?db=${wrong}&${KEY}`);
    await page.reload();
    await sees(page, "[role=alert]", "The database in this address is not one of 0 to");
    assert.equal(await page.locator("#value").count(), 0);
  }
  await page.close();
}

async function reader(page) {
  await sees(page, "#allowed", /What reader can use.*Data.*The tree of keys.*Search.*Memory by prefix/);
  await sees(page, "#hidden-parts", "Graphs and backups+info");
  assert.deepEqual(await tabs(page), ["Data", "Command line", "Search", "Diagnosis", "HTTP API"]);
  await checkLook(page, "restricted");
  await tab(page, "Diagnosis");
  await sees(page, "h2", "Memory");
  await tab(page, "Data");
  await page.getByRole("treeitem", { name: "cfg" }).click();
  await sees(page, "#value pre", "production");
  await sees(page, "main", "The user reader has no permission to change data.");
  assert.equal(await page.locator("main button", { hasText: /^(New|Edit|Delete)/ }).count(), 0);

  await server("ACL SETUSER reader +set -scan");
  await sees(page, "#value button", "Edit");
  await page.locator("#keys").getByLabel("Key", { exact: true }).fill("absent");
  await press(page, "Open");
  await sees(page, "#value", "This key does not exist.");
  await page.close();
}

/** This user may neither select a database, nor read most keys. */
async function tenant(page) {
  await sees(page, "[role=alert]", "The user tenant has no permission for database 3.");
  assert.ok(await page.locator("#database").isHidden());
  await tab(page, "Data");
  await sees(page, "[role=treeitem]", /own.*string/);
  await page.locator("[role=treeitem]", { hasText: "cfgno access" }).click();
  await sees(page, "#value", "This user lacks the permission.");
  await tab(page, "Diagnosis");
  await press(page, "Analyze");
  await sees(page, "main", /1 key could not be measured: This user lacks the permission.*own/);
  await tab(page, "Command line");
  assert.match(await enter(page, "SELECT 3"), /no permission for database 3/);
  await page.close();
}

async function watcher(page) {
  await sees(page, "figcaption", /Memory.*\d/);
  await sees(page, "#backup", "No backup");
  await sees(page, "#hidden-parts", "Nodes, partitions and events+coterie.topology");
  assert.deepEqual(await page.locator("main h2:visible").allTextContents(), ["Load"]);
  assert.equal(await page.getByRole("alert").count(), 0);
  await picture(page, "restricted-watcher");
  await page.close();
}

/** Answers the browser's questions for a password as a person would: once with each of the names. */
async function withPrompts(context, names) {
  const page = await context.newPage();
  page.setDefaultTimeout(90_000);
  const protocol = await page.context().newCDPSession(page);
  protocol.on("Fetch.requestPaused", ({ requestId }) => protocol.send("Fetch.continueRequest", { requestId }).catch(() => undefined));
  protocol.on("Fetch.authRequired", ({ requestId }) => {
    const username = names.shift();
    const authChallengeResponse = username ? { response: "ProvideCredentials", username, password } : { response: "CancelAuth" };
    protocol.send("Fetch.continueWithAuth", { requestId, authChallengeResponse });
  });
  await protocol.send("Fetch.enable", { handleAuthRequests: true });
  return page;
}

/** Opens a key and the dialog that edits it. */
async function editing(page) {
  await page.goto(`${address}#data?${KEY}`);
  await press(page, "Edit");
  await page.locator("dialog").waitFor();
  return page;
}

async function isCleared(page) {
  await sees(page, "h2", "You are no longer logged in");
  await page.locator("dialog").waitFor({ state: "detached" });
  assert.doesNotMatch(await page.textContent("body"), /cfg|production|User/);
  await page.close();
}

async function turnedOff(browser) {
  await server(`ACL SETUSER leaver on >${password} ~* +@all`);
  const names = ["leaver", "default"];
  const page = await editing(await withPrompts(await browser.newContext(), names));
  await server("ACL SETUSER leaver off");
  await isCleared(page);
  assert.deepEqual(names, ["default"], "no prompt has kept the data in view");
}

async function logout(browser, entrance, names) {
  const page = await withPrompts(await browser.newContext(), names);
  await page.goto(`${entrance}#commands`, { waitUntil: "commit" });
  await page.waitForFunction(() => !document.URL.includes("@"));
  assert.match(await enter(page, "GET cfg"), /production/);
  await page.waitForFunction(() => JSON.stringify(sessionStorage).includes("GET cfg"));
  const otherTab = await editing(await withPrompts(page.context(), []));
  await press(page, "Log out");
  await sees(page, "h2", "You have logged out");
  await isCleared(otherTab);
  await picture(page, "logged-out");
  assert.doesNotMatch(await page.evaluate(() => JSON.stringify(sessionStorage) + document.body.textContent), /cfg|production/);
  assert.deepEqual(names, []);
  assert.equal(await page.evaluate(async () => (await fetch(`${location.origin}/api/keys`)).status), 401);
  names.push("watcher");
  await press(page, "Log in");
  await sees(page, "#session", "User watcher");

  // The browser can't be told while the node is out of reach.
  await page.route("**/api/logout", (it) => it.abort());
  await press(page, "Log out");
  await sees(page, "h2", "You may still be logged in");
  await page.close();
}

await visit(async (open, browser) => {
  await server("SET cfg production", `ACL SETUSER reader on >${password} ~* +@read`, `ACL SETUSER watcher on >${password} +info`);
  await databases(await open("commands"));
  await reader(await open("overview", "reader"));
  await watcher(await open("overview", "watcher"));
  await server("SET own 1", `ACL SETUSER tenant on >${password} ~own +@read +command`);
  await tenant(await open("data?db=3", "tenant"));
  assert.equal(await server("ACL LOG"), "*0\r\n", "the console has tried nothing that is refused");
  await logout(browser, address, ["default"]);
  await logout(browser, address.replace("//", `//default:${password}@`), []);
  assert.doesNotMatch(await server("ACL LOG"), /logged out/);
  await turnedOff(browser);
});
