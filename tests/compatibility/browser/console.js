// Opens the console in Chromium, and checks what must hold in every view.
// A script's arguments are the address of a node's console and the default user's password. Lines that it prints ask the test
// to do something, which answers with a line when that is done. With PAGE_SCREENSHOTS set to a folder, it leaves pictures there.
// With PAGE_ASSETS set to the folder of the console's files, it uses those, so that a change needs no build.

import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { delimiter, extname, join } from "node:path";
import { createInterface } from "node:readline";
import { chromium } from "playwright-core";

export const [address, password, ...options] = process.argv.slice(2);
export const MARKUP = `<img src=x onerror="document.title='run'"><script>document.title='run'</script>`;

const MEDIA_TYPES = { ".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml" };
const input = createInterface({ input: process.stdin });
const answers = input[Symbol.asyncIterator]();

export async function have(what) {
  console.log(what);
  await answers.next();
}

/** Runs commands as the default user, and returns their replies in RESP3. */
export async function server(...commands) {
  const encode = (command) => (typeof command === "string" ? command.split(" ") : command).map((it) => Buffer.from(it).toString("base64"));
  const headers = { "Content-Type": "application/json", Authorization: `Basic ${btoa(`default:${password}`)}`, Connection: "close" };
  const response = await fetch(`${address}api/commands`, { method: "POST", headers, body: JSON.stringify({ commands: commands.map(encode) }) });
  const text = await response.text();
  assert.ok(response.ok && !/^-[A-Z]+ /m.test(text), text);
  return text;
}

/** Repeats commands as a load, whatever their replies, until some steps have ended. */
export async function whileRunning(commands, steps) {
  let hasEnded = false;
  async function load() {
    while (!hasEnded) await Promise.allSettled([server(...commands), new Promise((resolve) => setTimeout(resolve, 100))]);
  }
  await Promise.all([load(), steps().finally(() => (hasEnded = true))]);
}

/** Asks a route as the page does. */
export const answer = (page, route) => page.evaluate(async (it) => (await fetch(`/api/${it}`)).json(), route);

export const sees = (page, selector, text) => page.locator(selector, { hasText: text }).first().waitFor();

export const press = (scope, name) => scope.getByRole("button", { name, exact: true }).first().click();

/** Presses Tab until an element has the focus. */
export async function tabTo(page, locator) {
  for (let presses = 0; !(await locator.evaluate((it) => it === document.activeElement)); presses++) {
    assert.ok(presses < 100, `Tab leads to ${locator}`);
    await page.keyboard.press("Tab");
  }
}

export async function picture(page, name, settings) {
  const folder = process.env.PAGE_SCREENSHOTS;
  if (folder) await page.screenshot({ path: join(folder, `${name}.png`), ...settings });
}

/** Checks that the view has made no markup of data, has a dark variant, and fits a phone. */
export async function checkLook(page, name) {
  assert.equal(await page.locator("body img:not(.brand img), body script").count(), 0);
  assert.match(await page.title(), /Coterie$/);
  await picture(page, name);
  const ground = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const [light, viewport] = [await ground(), page.viewportSize()];
  await page.emulateMedia({ colorScheme: "dark" });
  assert.notEqual(await ground(), light);
  await page.setViewportSize({ width: 360, height: 740 });
  await picture(page, `${name}-phone`, { fullPage: true });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360, `nothing sticks out of ${name}`);
  const isCutOff = (it) => it.getBoundingClientRect().right > it.closest(".scrolls, .card").getBoundingClientRect().right + 1;
  for (const it of await page.locator("main :is(td:last-child, .member) button:visible").all()) {
    assert.ok(!(await it.evaluate(isCutOff)), `${await it.textContent()} is in view in ${name}`);
  }
  await page.setViewportSize(viewport);
  await page.emulateMedia({ colorScheme: "light" });
}

async function useAssets(page, folder) {
  const policy = (await page.request.get(address)).headers()["content-security-policy"];
  await page.route(
    (url) => !url.pathname.startsWith("/api/"),
    (route) => {
      const name = new URL(route.request().url()).pathname.slice(1) || "index.html";
      const headers = { "content-security-policy": policy };
      return route.fulfill({ body: readFileSync(join(folder, name)), contentType: MEDIA_TYPES[extname(name)], headers });
    },
  );
}

function launch() {
  const executablePath = process.env.PATH.split(delimiter).map((folder) => join(folder, "chromium")).find(existsSync);
  assert.ok(executablePath, "chromium is needed on the PATH");
  return chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
}

/** Runs a visit, which gets a function that opens a view as a user. Errors of scripts and foreign requests fail it. */
export async function visit(steps) {
  const [browser, complaints] = [await launch(), []];
  const viewport = { width: 1200, height: 860 };
  async function open(view, username = "default", settings = {}) {
    const page = await (await browser.newContext({ httpCredentials: { username, password }, viewport, locale: "en-US", ...settings })).newPage();
    page.setDefaultTimeout(process.env.PAGE_ASSETS ? 20_000 : 90_000);
    page.on("pageerror", (error) => complaints.push(error.stack));
    page.on("console", (message) => /Content.Security|Trusted/.test(message.text()) && complaints.push(message.text()));
    page.on("request", (request) => /^https?:\/\/127\.0\.0\.1:/.test(request.url()) || complaints.push(request.url()));
    if (process.env.PAGE_ASSETS) await useAssets(page, process.env.PAGE_ASSETS);
    await page.goto(`${address}#${view}`);
    return page;
  }
  try {
    await steps(open, browser);
    assert.deepEqual(complaints, []);
  } catch (error) {
    for (const page of browser.contexts().flatMap((it) => it.pages())) console.error((await page.innerText("body")).slice(0, 3000));
    console.error(complaints);
    throw error;
  } finally {
    await browser.close();
    input.close();
  }
  console.log("done");
}
