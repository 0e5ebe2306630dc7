// Watches a cluster of three in the overview, while it is healthy and while nodes fail. The option is its layout.

import assert from "node:assert/strict";
import { MARKUP, answer, checkLook, have, options, picture, sees, server, tabTo, visit, whileRunning } from "./console.js";

const isSharded = options[0] === "sharded";
const name = isSharded ? "overview-sharded" : "overview";

async function healthy(page) {
  await sees(page, "#verdict", "Healthy The data survives the failure of any 1 node.");
  await sees(page, "#partitions", "256 partitions: 0 under-replicated, 0 unavailable, 0 without a leader.");
  for (const zone of ["a", "b", "c"]) {
    await sees(page, `#nodes li:has-text('zone ${zone}')`, /version \d.*Memory\d.*Keys30Disk\d.*Clients\d/);
  }
  await sees(page, "#viewpoint", isSharded ? "sharded layout" : "single layout");
  assert.doesNotMatch(await page.innerText("#viewpoint"), /epoch/);
  const roles = isSharded ? [/leads \d+, holds 256.*Lag\d/] : [/leader/, /follower.*Lag\d/];
  for (const role of roles) await sees(page, "#nodes li", role);
  assert.equal(await page.locator("#map .square").count(), isSharded ? 256 : 0);
  await page.locator("#moves").waitFor({ state: "hidden" });
  await sees(page, "figcaption", /Commands [1-9]/);
  await sees(page, "figcaption", /Latency of requestsp99 \d/);
  await sees(page, "figcaption", /Mean latency by phaseexecution [1-9].*forwarding \d.*quorum \d.*disk \d/);
  await sees(page, "figcaption", /Replication lag.*\d/);
  assert.equal(await page.locator(".chart:visible").count(), 7);
  await checkLook(page, name);
}

async function graphsByKeyboard(page) {
  await sees(page, "figcaption", /Memoryworst node \d/);
  for (const [label, query] of [["Graphs of", /minutes&node=/], ["Time span", /hour&node=/], ["Time span", /day&node=/]]) {
    await tabTo(page, page.getByLabel(label));
    await Promise.all([page.waitForResponse(query), page.keyboard.press("ArrowDown")]);
  }
  await page.keyboard.press("Home");
  await sees(page, ".charts:not(.stale) figcaption", /Memory \d/);
  await tabTo(page, page.locator(".plot").nth(4));
  await page.keyboard.press("ArrowLeft");
  await sees(page, ".tooltip", /\d [kMG]B/);
  await page.getByLabel("Graphs of").selectOption("");
}

async function graphsByTouch(page) {
  const plot = page.locator(".plot").nth(4);
  await plot.tap();
  await sees(plot, ".tooltip:visible", /\d [kMG]B/);
  await page.locator("#graphs h2").tap();
  await plot.locator(".tooltip").waitFor({ state: "hidden" });
  await page.close();
}

async function survival(page) {
  const three = ["up", "up", "up"];
  for (const [liveness, changes, figures, expected] of [
    [["up"], {}, {}, /no replicas/],
    [["up"], {}, { region: { role: "primary", lagMs: null } }, /lost with its disk/],
    [["up"], {}, { region: { role: "primary", lagMs: 0 } }, /if you promote its standby/],
    [["up"], {}, { region: { role: "standby", lagMs: 0 } }, /needs a new copy/],
    [three, { fewestCopies: 1 }, {}, /can lose acknowledged writes/],
    [three, {}, { awaitsData: true }, /1 still copying data: the next failure/],
    [three, {}, null, /any 1 node, unless/],
    [["up", "up", "suspect"], {}, {}, /2 of 3 nodes are up: the next failure/],
    [["up", "down", "down"], { partitions: [{ state: "unavailable" }] }, {}, /unavailable now/],
    [[...three, "up", "up"], { toleratedFailures: 2, fewestCopies: 3 }, {}, /any 2 nodes\./],
    [[...three, "up", "up"], { toleratedFailures: 2 }, {}, /any 1 node\./],
  ]) {
    const nodes = liveness.map((it, id) => ({ id, liveness: it }));
    const given = [{ nodes, partitions: [], toleratedFailures: 1, fewestCopies: 2, ...changes }, [figures, {}, {}, {}, {}]];
    assert.match(await page.evaluate(async (it) => (await import("/verdict.js")).survival(...it), given), expected);
  }
}

/** Adds a standby and markup to the node's answers. `http::console` checks that those of a real pair have this shape. */
async function standby(page) {
  async function mock(answers) {
    for (const [route, json] of Object.entries(answers)) await page.route(`**/api/${route}*`, (it) => it.fulfill({ json }));
    await page.reload();
  }
  const [cluster, nodes, graphs] = await Promise.all(["cluster", "nodes", "graphs?span=minutes"].map((it) => answer(page, it)));
  cluster.nodes[0].zone = MARKUP;
  for (const it of Object.values(nodes)) it.region = { role: "primary", peer: "west:6379", isUp: true, lagMs: 120 };
  graphs.columns.standbyLagMs.fill(120);
  const finding = (node, problem) => ({ severity: "note", problem: `Node ${node.id.slice(0, 8)} (${node.address}) ${problem}`, advice: "" });
  const findings = [...cluster.nodes.map((it) => finding(it, "is new.")), finding(cluster.nodes[0], "is paused.")];
  await mock({ cluster, nodes, graphs, findings });
  await sees(page, "#findings p:first-child", /^note Each of the nodes \w+ \S+, \w+ \S+ and \w+ \S+ is new\./);
  await sees(page, "#findings p:nth-child(2):last-child", /^note Node \w+ \S+ is paused\./);
  await sees(page, "#nodes li", /Standby regionlink upat west:6379.*Standby lag120 ms/);
  await sees(page, "#nodes li", MARKUP);
  await sees(page, "figcaption", "Standby lag");
  await checkLook(page, "overview-standby");

  for (const it of Object.values(nodes)) Object.assign(it.region, { role: "standby", isUp: false });
  await mock({ findings: [] });
  await sees(page, "#verdict", /Degraded.*The link to the other region is down/);
  await sees(page, "#nodes li", "Primary regionlink down");
  await page.close();
}

async function backups(page) {
  await sees(page, "#backup", "No backup is recorded.");
  await have("record a backup of 2020");
  await sees(page, "#backup .warn", /The last good backup is \d+ years old/);
  await have("back up");
  await sees(page, "#backup b:not(.warn)", /The last good backup is \d+ (second|minute)s? old/);
  await sees(page, "#events td", "A backup was completed.");
}

async function oneDown(page) {
  await have("kill the leader");
  await sees(page, "#nodes li:has(.bad)", isSharded ? "leads 0, holds 256down" : "followerdown");
  await sees(page, "#verdict", "Degraded, but all data is available 2 of 3 nodes are up: the next failure");
  await sees(page, "#partitions", "256 under-replicated, 0 unavailable, 0 without a leader.");
  await sees(page, "#findings p", /warning Node .* is down.*coterie-ctl node remove/);
  await sees(page, "#events td", "partitions got a new leader.");
  await page.locator(".chart .mark").first().waitFor({ state: "attached" });
  await picture(page, `${name}-node-down`);
  await page.locator("#partitions summary").press("Enter");
  await sees(page, "#partitions td", "under-replicated");
}

async function blockedMoves(page) {
  await have("plan moves");
  await sees(page, "#moves", /\d+ of 256 partitions are in place/);
  await sees(page, "#moves td", "is down");
  await picture(page, "overview-moves", { fullPage: true });
}

async function ownNodeDown(page) {
  await have("kill this one");
  await sees(page, "#verdict", /This node does not answer.*Open the console of another node/);
  await sees(page, "#nodes.stale li", "no answer");
  assert.doesNotMatch(await page.innerText("#nodes"), /\b(up|leader|leads)\b/);
  await page.locator(".charts.stale").waitFor();
  assert.deepEqual(await page.getByRole("alert").allTextContents(), ["This node does not answer."]);
  // The links outlast the view.
  for (const name of ["HTTP API", "Overview"]) await page.getByRole("link", { name, exact: true }).click();
  await page.locator("#verdict a").first().click();
  await sees(page, "#nodes li:has-text('this node') .good", "up");
}

await visit(async (open) => {
  const keys = Array.from({ length: 30 }, (_, number) => `user:${number}`);
  await server(...keys.map((key) => `SET ${key} value`));
  await server("CONFIG SET console-writes no");
  const page = await open("overview");
  await whileRunning(keys.map((key) => `GET ${key}`), () => healthy(page));
  if (!isSharded) {
    await graphsByKeyboard(page);
    await graphsByTouch(await open("overview", "default", { hasTouch: true, viewport: { width: 390, height: 844 } }));
    await survival(page);
    await standby(await open("overview"));
    await backups(page);
  }
  await oneDown(page);
  if (isSharded) await blockedMoves(page);
  await ownNodeDown(page);
});
