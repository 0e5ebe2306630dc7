// Commands without keys through ioredis' cluster client, sent to every master as its documentation says. Arguments: a
// node's port, the protocol version, the number of masters.

import assert from "node:assert/strict";
import { Cluster } from "ioredis";

const [port, protocol, count] = process.argv.slice(2).map(Number);
const client = new Cluster([{ host: "127.0.0.1", port }], { redisOptions: { protocol } });
client.on("error", (error) => console.error(`cluster: ${error.message}`));

const keys = Array.from({ length: 300 }, (_, n) => `key:${n}`).sort();
await Promise.all(keys.map((key) => client.set(key, 1)));
const masters = client.nodes("master");
assert.equal(masters.length, count);

const scanned = [];
for (const master of masters) {
  for await (const found of master.scanStream({ count: 10 })) scanned.push(...found);
}
assert.deepEqual(scanned.sort(), keys);
const each = async (ask) => await Promise.all(masters.map(ask));
assert.deepEqual((await each((master) => master.keys("*"))).flat().sort(), keys);
const sizes = await each((master) => master.dbsize());
assert.equal(sizes.reduce((sum, size) => sum + size, 0), 300);
assert.deepEqual(await each((master) => master.flushall()), masters.map(() => "OK"));
assert.deepEqual(await each((master) => master.dbsize()), masters.map(() => 0));
client.disconnect();
console.log("done");
