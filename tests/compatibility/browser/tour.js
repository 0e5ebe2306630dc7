// Takes the tour of an empty local cluster, from the sample data to the failover.

import assert from "node:assert/strict";
import { MARKUP, answer, checkLook, have, password, picture, press, sees, server, tabTo, visit } from "./console.js";

const named = (page, name) => page.getByRole("button", { name, exact: true });

async function next(page, step) {
  await press(page.locator("#tour"), "Next");
  await sees(page, "#tour h2", `${step} of 5`);
}

async function readOnly(page) {
  await sees(page, "#tour", /Welcome.*console-writes yes/);
  assert.deepEqual(await page.locator("#tour button").allTextContents(), ["Start the tour", "Not now"]);
  await press(page, "Start the tour");
  for (const step of [2, 3, 4, 5]) await next(page, step);
  await sees(page, "#tour", "To try that here, set 'console-writes yes'");
  await press(page, "End the tour");
}

async function dismissed(page) {
  await page.reload();
  // The button appears once the console has decided whether to offer the tour.
  await named(page, "Tour").waitFor();
  assert.ok(await page.locator("#tour").isHidden());
  await press(page, "Tour");
  await sees(page, "#tour", "Welcome");
  await checkLook(page, "tour-welcome");
}

async function restricted(page) {
  await sees(page, "#tour", "The user reader has no permission to change data.");
  await press(page, "Start the tour");
  for (const step of [2, 3, 4, 5]) await next(page, step);
  await sees(page, "#tour", "To try that, log in as a user with +coterie.topology +info");
  await page.close();
}

async function nameInUse(page) {
  await server(["SET", "sample:banner", MARKUP]);
  await press(page, "Add sample data and start");
  await sees(page, "#tour .bad", "Nothing was added");
  assert.equal(await server("DBSIZE"), ":1\r\n");
  await server("RENAME sample:banner sample:mine");
}

async function steps(page) {
  await tabTo(page, named(page, "Add sample data and start"));
  await page.keyboard.press("Enter");
  await sees(page, ".view-data", "red kettle");
  await picture(page, "tour-data");
  assert.match(await server("XPENDING sample:orders shipping"), /packer-1/);
  for (const [index, view] of ["commands", "search", "diagnosis", "overview"].entries()) {
    await next(page, index + 2);
    await page.locator(`.view-${view}`).waitFor();
    if (view !== "search") continue;
    const example = new URLSearchParams((await page.evaluate(() => location.hash)).split("?")[1]);
    assert.match(await server(["FT.SEARCH", example.get("index"), example.get("query")]), /red kettle/);
    await page.reload();
    await sees(page, "#tour h2", "3 of 5");
  }
}

/** Restarts the leader, and checks that the graph of commands shows the writes on both sides of the failover. */
async function trial(page) {
  await sees(page, "#verdict", "survives the failure of any 1 node.");
  const { nowMs } = await answer(page, "graphs?span=minutes");
  await press(page, "Restart the leader while writing");
  const leader = await page.locator("dialog .data").innerText();
  await press(page, "Restart");
  await sees(page, "#outcome", `took over from ${leader}`);
  await sees(page, "#outcome .good", /\d+ increments were acknowledged.*none is missing/);
  await sees(page, "#outcome", "the failover as a dashed line");
  await sees(page, "#tour code", /kill -9 \d+/);
  const [{ columns }, events] = await Promise.all(["graphs?span=minutes", "events"].map((it) => answer(page, it)));
  const { atMs } = events.find((it) => it.isFailover);
  const busy = columns.atMs.filter((it, index) => it >= nowMs && columns.commandsPerSecond[index] > 0);
  assert.ok(busy.some((it) => it < atMs) && busy.some((it) => it > atMs), JSON.stringify({ busy, atMs }));
  const chart = page.locator(".chart:has(.mark)").first();
  await chart.waitFor();
  const [box, tour] = [await chart.boundingBox(), await page.locator("#tour").boundingBox()];
  assert.ok(tour.y >= 0 && box.y >= tour.y + tour.height && box.y + box.height <= page.viewportSize().height, "both are in view");
  return events.filter((it) => it.isFailover).length;
}

/** The console's own node loses its history in the restart, and gets it back from the others. */
async function ownFailover(page) {
  const [{ nodes, partitions }, figures] = await Promise.all(["cluster", "nodes"].map((it) => answer(page, it)));
  const leaders = await page.context().newPage();
  leaders.setDefaultTimeout(90_000);
  await leaders.goto(`http://127.0.0.1:${figures[nodes[partitions[0].leader].id].httpPort}/#overview?tour=failover`);
  await sees(leaders, "#tour", "The leader serves this console");
  assert.ok((await trial(leaders)) >= 2, "the earlier failover is still marked");
  await picture(leaders, "tour-own-failover");
  await leaders.close();
}

async function failover(page) {
  await page.setViewportSize({ width: 1200, height: 680 });
  await trial(page);
  await checkLook(page, "tour-failover");
  const balance = async (value) => (await import("/failover.js")).balance({ acknowledged: 9, unknown: 1 }, value).textContent;
  for (const [value, text] of [[8, /1 missing/], [10, /1 had an unknown outcome.*none is missing/], [11, /1 too many/]]) {
    assert.match(await page.evaluate(balance, value), text);
  }
}

async function removal(page) {
  await sees(page, "#verdict", "survives the failure of any 1 node.");
  await press(page, "Remove sample data");
  await press(page, "Remove");
  await page.locator("#tour").waitFor({ state: "hidden" });
  assert.equal(await server("DBSIZE", "GET sample:mine"), `:1\r\n$${MARKUP.length}\r\n${MARKUP}\r\n`);
  assert.doesNotMatch(await server("FT._LIST"), /sample/);
}

await visit(async (open) => {
  await server(`ACL SETUSER reader on >${password} ~* +@read`, "CONFIG SET console-writes no");
  const page = await open("overview");
  await readOnly(page);
  await have("allow writes");
  await restricted(await open("overview", "reader"));
  for (const step of [dismissed, nameInUse, steps, failover, ownFailover, removal]) await step(page);
});
