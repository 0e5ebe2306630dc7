// Starts a server twice with redis-memory-server. Argument: its port.

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { RedisMemoryServer } from "redis-memory-server";

for (let run = 0; run < 2; run++) {
  const server = await RedisMemoryServer.create({ instance: { port: Number(process.argv[2]) } });
  const db = new Redis({ host: await server.getHost(), port: await server.getPort() });
  assert.match(await db.info("server"), /coterie_version/);
  assert.equal(await db.incr("runs"), 1);
  await db.quit();
  await server.stop();
}
console.log("done");
