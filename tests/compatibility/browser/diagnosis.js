// Looks for slow commands, clients, and hot and large keys in a sharded cluster.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { MARKUP, checkLook, have, password, picture, press, sees, server, tabTo, visit, whileRunning } from "./console.js";

const [SLOW, HOT, MEMORY, CLIENTS] = ["Slow commands", "Hot keys", "Memory", "Clients"].map((it) => `[aria-label='${it}']`);
const NAME = "<img/src=x>";

/** Asks for a report until it shows a text. A node that answers late is left out of a report. */
async function reports(page, section, verb, text) {
  const [scope, deadline] = [page.locator(section), Date.now() + 90_000];
  do {
    assert.ok(Date.now() < deadline, `${section} shows ${text}`);
    await press(scope, verb);
    await scope.locator("[aria-busy]").first().waitFor({ state: "detached" });
  } while ((await scope.filter({ hasText: text }).count()) === 0);
}

/** Connects to a node, and leaves an entry in its slow log that no later one pushes out. */
async function slowClient(node, index) {
  const socket = connect(Number(node.address.split(":")[1]), "127.0.0.1").unref();
  const limit = "CONFIG SET slowlog-log-slower-than";
  const lines = [`AUTH default ${password}`, `CLIENT SETNAME ${NAME}${index}`, `${limit} 0`, `ECHO ${NAME}`, `${limit} -1`];
  for (const line of lines) {
    socket.write(`${line}\r\n`);
    assert.doesNotMatch(String(await once(socket, "data")), /^-/);
  }
  return socket.on("error", () => socket.destroy()).resume();
}

async function slowCommandsAndClients(page) {
  const [{ nodes }, sockets] = [await page.evaluate(async () => (await fetch("/api/cluster")).json()), []];
  for (const [index, node] of nodes.entries()) sockets.push(await slowClient(node, index));
  for (const [index, { address }] of nodes.entries()) {
    await reports(page, SLOW, "Refresh", new RegExp(`ECHO ${NAME}[\\d.:]+ ${NAME}${index}${address}`));
  }
  const other = nodes.findIndex((it) => !it.isOwn);
  await page.locator(CLIENTS).getByLabel("Filter").fill(NAME + other);
  await reports(page, CLIENTS, "Refresh", nodes[other].address + "5");
  await press(page, "Close");
  await press(page, "Cancel");
  await reports(page, CLIENTS, "Refresh", NAME + other);
  const closed = new Promise((resolve) => sockets[other].on("close", resolve));
  await press(page, "Close");
  await press(page, "Close connection");
  await closed;
  await reports(page, CLIENTS, "Refresh", "No client matches.");
  assert.equal(sockets.filter((it) => it.destroyed).length, 1);
}

async function memory(page) {
  await tabTo(page, page.getByRole("button", { name: "Analyze" }));
  await page.keyboard.press("Enter");
  await sees(page, MEMORY, "The whole database: 1,201 keys.");
  await sees(page, `${MEMORY} tr`, "user:1,200");
  await sees(page, `${MEMORY} tbody tr:first-child`, `${MARKUP}count-min`);
  await page.getByLabel("Length of prefixes").selectOption("2");
  await sees(page, `${MEMORY} tr`, "user:{0}:200");
  await page.getByLabel("Length of prefixes").selectOption("1");
  await page.getByLabel("Sample size").selectOption("1000");
  await press(page, "Analyze");
  await sees(page, MEMORY, /A sample of \d+ of 1,201 keys.*misses rare large keys.*Largest sampled keys/);
  await sees(page, `${MEMORY} tr`, /user:≈ 1\.2k/);
}

async function auditLog(page) {
  const section = "[aria-label='Audit log']";
  await server(["ACL", "SETUSER", NAME, "on", ">hidden"]);
  await reports(page, section, "Refresh", `ACL SETUSER ${NAME} on >(redacted)default`);
  await page.locator(section).getByLabel("Kind").selectOption("leader");
  await sees(page, `${section} tbody tr:first-child`, /leader.* of 256 partitions/);
  assert.doesNotMatch(await page.innerText(section), /SETUSER/);
}

async function readOnly(page) {
  await server("CONFIG SET console-writes no");
  await page.reload();
  await reports(page, CLIENTS, "Refresh", "console-writes yes");
  assert.equal(await page.getByRole("button", { name: "Close" }).count(), 0);
  await whileRunning([["CMS.INFO", MARKUP], "GET user:{0}:0"], () => reports(page, HOT, "Measure for 5 seconds", MARKUP));
  await memory(page);
  await sees(page, "#routing", /[1-9][\d.]*% forwarded.*% span partitions/);
}

async function restricted(page) {
  await sees(page, "#hidden-parts", /Forwarded requests\+info.*Slow commands\+slowlog\|get.*Hot keys.*Clients.*The audit log/);
  assert.deepEqual(await page.locator("main h2").allTextContents(), ["Memory"]);
  await reports(page, MEMORY, "Analyze", /1 key could not be measured: This user lacks the permission.*user:1,200/);
  await page.close();
}

await visit(async (open) => {
  const users = (tag) => ["MSET", ...Array.from({ length: 200 }, (_, number) => [`user:{${tag}}:${number}`, "value"]).flat()];
  await server(...[0, 1, 2, 3, 4, 5].map(users), ["CMS.INITBYDIM", MARKUP, "1000", "5"]);
  await server(`ACL SETUSER reader on >${password} ~user:* +@read`);
  const page = await open("diagnosis");
  await slowCommandsAndClients(page);
  await auditLog(page);
  await readOnly(page);
  await checkLook(page, "diagnosis");
  await picture(page, "diagnosis-whole", { fullPage: true });
  await restricted(await open("diagnosis", "reader"));
  await have("kill the leader");
  await reports(page, SLOW, "Refresh", /is left out: it .*ECHO/);
});
