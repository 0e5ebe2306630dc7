// node-redis while its node is stopped. Arguments: `moves`, or `stays` to ask for a name that no node has, and the port of two
// nodes, at 127.0.0.1 and 127.0.0.2.

import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import { createClient } from "redis";

const [outcome, port] = process.argv.slice(2);
// With TLS, it asks for a name by default.
const maintEndpointType = outcome === "stays" ? "internal-fqdn" : "auto";
const client = await createClient({ url: `redis://127.0.0.1:${port}`, maintEndpointType }).connect();
const failure = new Promise((resolve) => client.on("error", resolve));
setTimeout(120_000, null, { ref: false }).then(() => assert.fail("gave up waiting"));
const node = async () => (await client.clientInfo()).laddr;
assert.equal(await node(), `127.0.0.1:${port}`);

console.log("leave");
await once(process.stdin, "data");

if (outcome === "stays") {
  assert.match((await failure).message, /closed|ECONNRESET/);
} else {
  failure.then(assert.ifError);
  while ((await node()) !== `127.0.0.2:${port}`) await setTimeout(10);
}
client.destroy();
console.log("done");
process.exit(0);
