// Uses the page of a cluster of three in Chromium, as a person would. Arguments: its address, password and layout.
// Lines that it prints ask the test to do something, which answers with a line when that is done.
// With PAGE_SCREENSHOTS set to a folder, it leaves pictures there.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { createInterface } from "node:readline";
import { chromium } from "playwright-core";

const [address, password, layout] = process.argv.slice(2);
const isSharded = layout === "sharded";
const MARKUP = `<img src=x onerror="document.title='run'"><script>document.title='run'</script>`;
const input = createInterface({ input: process.stdin });
const answers = input[Symbol.asyncIterator]();

async function have(what) {
  console.log(what);
  await answers.next();
}

function program() {
  const found = process.env.PATH.split(delimiter).map((folder) => join(folder, "chromium")).find(existsSync);
  assert.ok(found, "chromium is needed on the PATH");
  return found;
}

const sees = (page, selector, text) => page.locator(selector, { hasText: text }).first().waitFor();

async function picture(page, name, options) {
  const folder = process.env.PAGE_SCREENSHOTS;
  if (folder) await page.screenshot({ path: join(folder, `${name}${isSharded ? "-sharded" : ""}.png`), ...options });
}

async function healthy(page) {
  await sees(page, "#verdict .good", "Healthy");
  await sees(page, "#partitions-summary", "256 partitions: 0 under-replicated, 0 unavailable, 0 without a leader.");
  for (const zone of ["a", "b", "c"]) {
    await sees(page, `#nodes li:has-text('zone ${zone}') dl`, /Memory\d.*Disk\d.*Keys301Clients\d+Version\d/);
  }
  assert.equal(await page.locator("#map .square").count(), 256);
  await sees(page, "#load figcaption", /Execution time: p99 \d/);
  await sees(page, "#cluster-load figcaption", /Commands per second: [1-9]/);
  await sees(page, "#slow-log td", "DEBUG SLEEP");
  await sees(page, "#moves", "No partitions are migrating.");
  if (!isSharded) {
    await sees(page, "#viewpoint", "single layout");
    await sees(page, "#nodes li", "leads 256, holds 256");
  }
  // A picture is to show charts with some history.
  if (process.env.PAGE_SCREENSHOTS) await page.waitForTimeout(20_000);
  await picture(page, "page-healthy");
}

async function keysByKeyboard(page) {
  const { keyboard } = page;
  for (let presses = 0; (await page.evaluate(() => document.activeElement.id)) !== "pattern"; presses++) {
    assert.ok(presses < 20, "Tab leads to the search");
    await keyboard.press("Tab");
  }
  await keyboard.type("<*");
  await keyboard.press("Enter");
  await sees(page, "#found", "1 key.");
  for (const key of ["Tab", "Tab", "Tab", "Enter"]) await keyboard.press(key);
  await sees(page, "#value", "hash · 1 element");
  assert.deepEqual(await page.locator("#keys button, #value h3, #value td").allTextContents(), Array(4).fill(MARKUP));
  assert.equal(await page.locator("main img, main script").count(), 0);
  assert.equal(await page.title(), "Coterie");
}

async function manyKeys(page) {
  await page.getByLabel("Pattern").fill("user:*");
  await page.getByRole("button", { name: "Search", exact: true }).click();
  await sees(page, "#found", "so far");
  while (await page.locator("#more").isVisible()) {
    await page.locator("#more").click();
    await sees(page, "#found", "keys");
  }
  await sees(page, "#found", "300 keys.");
  await page.getByRole("button", { name: "user:7", exact: true }).click();
  await sees(page, "#value", "string · 5 bytes · no expiry");
}

async function phoneInTheDark(page) {
  const ground = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const [light, viewport] = [await ground(), page.viewportSize()];
  await page.emulateMedia({ colorScheme: "dark" });
  assert.notEqual(await ground(), light);
  await page.setViewportSize({ width: 360, height: 740 });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360, "nothing sticks out");
  await picture(page, "page-phone", { fullPage: true });
  await page.setViewportSize(viewport);
  await page.evaluate(() => scrollTo(0, 0));
}

async function oneDown(page) {
  await have("kill another");
  await sees(page, "#nodes li:has-text('zone c') .bad", "down");
  await sees(page, "#verdict", "Degraded, but all data is available");
  await sees(page, "#partitions-summary", "256 under-replicated, 0 unavailable, 0 without a leader.");
  await sees(page, "#nodes li:has-text('zone c')", "leads 0, holds 256");
  await sees(page, "#findings p", /warning Node .* is down.*coterie-ctl node remove/);
  if (isSharded) await sees(page, "#events td", "partitions got a new leader.");
  await picture(page, "page-node-down");
  await page.locator("summary").press("Enter");
  await sees(page, "#partitions td", "under-replicated");
}

async function blockedMoves(page) {
  await have("plan moves");
  await sees(page, "#moves", /\d+ of 256 partitions are in place/);
  await sees(page, "#moves td", "is down");
  await picture(page, "page-moves", { fullPage: true });
}

const browser = await chromium.launch({ executablePath: program(), args: ["--disable-gpu", "--disable-quic"] });
try {
  const httpCredentials = { username: "default", password };
  const page = await browser.newPage({ httpCredentials, viewport: { width: 1000, height: 900 } });
  page.setDefaultTimeout(90_000);
  const complaints = [];
  page.on("pageerror", (error) => complaints.push(error.message));
  page.on("console", (message) => /Content.Security|Trusted/.test(message.text()) && complaints.push(message.text()));
  page.on("request", (request) => request.url().startsWith(address) || complaints.push(request.url()));
  await page.goto(address);
  const steps = isSharded ? [healthy, keysByKeyboard, manyKeys, phoneInTheDark, oneDown, blockedMoves] : [healthy, oneDown];
  for (const step of steps) await step(page);
  await have("kill this one");
  await sees(page, "#verdict", "This node does not answer.");
  assert.deepEqual(complaints, []);
} finally {
  await browser.close();
  input.close();
}
console.log("done");
