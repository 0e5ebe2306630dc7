// ioredis' client of Sentinel, while the node that it uses is killed. Arguments: the addresses of three nodes,
// separated by commas, and the protocol version.

import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import { Redis } from "ioredis";

const [host, port] = process.argv[2].split(",")[0].split(":");
// It is told of one node, which is the one to be killed, and has to learn of the others.
const options = {
  sentinels: [{ host, port: Number(port) }],
  name: "any-name",
  protocol: Number(process.argv[3]),
  sentinelRetryStrategy: () => 50,
  retryStrategy: () => 50,
  maxRetriesPerRequest: null,
};
const master = new Redis(options);
// Its check for readiness would insist on `role:slave`.
const replica = new Redis({ ...options, role: "slave", enableReadyCheck: false });
for (const client of [master, replica]) client.on("error", (error) => console.error(error.message));
setTimeout(120_000, null, { ref: false }).then(() => assert.fail("gave up waiting"));

// Repeats a call that a failover may interrupt.
async function served(call) {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      console.error(error.message);
      await setTimeout(20);
    }
  }
}

await master.set("before", "1");
assert.equal(await replica.get("before"), "1");
const first = master.stream.remotePort;
assert.equal(first, Number(port));
assert.notEqual(replica.stream.remotePort, first);

console.log(`kill ${first}`);
await once(process.stdin, "data");

await served(() => master.set("after", "2"));
assert.equal(await served(() => master.get("before")), "1");
assert.equal(await served(() => replica.get("after")), "2");
assert.notEqual(master.stream.remotePort, first);
console.log("done");
// Connections to the sentinels may be in the middle of another try.
process.stdout.write("", () => process.exit(0));
