// Uses @upstash/redis and @upstash/ratelimit. Arguments: a token, and the URLs of three nodes.

import assert from "node:assert/strict";
import { Ratelimit } from "@upstash/ratelimit";
import { Redis } from "@upstash/redis";

const [token, ...urls] = process.argv.slice(2);
const connect = (url, options) => new Redis({ url, token, enableTelemetry: false, retry: false, ...options });
const nodes = [connect(urls[0]), connect(urls[1], { responseEncoding: "base64" }), connect(urls[2], { enableAutoPipelining: false })];

for (const redis of nodes) {
  assert.equal(await redis.flushdb(), "OK");
  const user = { name: 'Åse "🦀"', tags: [1, null] };
  assert.equal(await redis.set("user", user, { ex: 1000 }), "OK");
  await redis.set("word", "OK");
  assert.deepEqual(await redis.mget("user", "none", "word"), [user, null, "OK"]);
  await redis.hset("hash", { count: 1, on: true });
  assert.deepEqual(await redis.hgetall("hash"), { count: 1, on: true });
  await redis.zadd("scores", { score: 1.5, member: "a" });
  assert.deepEqual(await redis.zrange("scores", 0, -1, { withScores: true }), ["a", 1.5]);
  await redis.xadd("stream", "1-1", { field: "value" });
  assert.deepEqual(await redis.xrange("stream", "-", "+"), { "1-1": { field: "value" } });
  assert.deepEqual(await redis.pipeline().incr("a").incr("b").get("a").exec(), [1, 1, 1]);
  assert.deepEqual(await redis.multi().incr("a").set("b", 5).incr("c").exec(), [2, "OK", 1]);
  assert.equal(await redis.createScript("return redis.call('INCRBY', KEYS[1], ARGV[1])").exec(["b"], ["2"]), 7);
  await assert.rejects(redis.lpop("user"), /WRONGTYPE/);
}
await assert.rejects(connect(urls[0], { token: "app:wrong" }).ping(), /WRONGPASS/);

for (const [method, name, event] of [
  ["subscribe", "news", "message"],
  ["psubscribe", "n*", "pmessage"],
]) {
  const subscriber = nodes[1][method](name);
  const next = (type) =>
    new Promise((resolve, reject) => {
      subscriber.on(type, resolve);
      subscriber.on("error", reject);
      setTimeout(reject, 90_000, new Error(`no ${type}`)).unref();
    });
  await next(method);
  const [{ channel, message }] = await Promise.all([next(event), nodes[2].publish("news", { text: "a,\nb" })]);
  assert.deepEqual([channel, message], ["news", { text: "a,\nb" }]);
  await subscriber.unsubscribe();
}

// No window may end during the test.
const window = "36500 d";
const limiters = [Ratelimit.fixedWindow(4, window), Ratelimit.slidingWindow(4, window), Ratelimit.tokenBucket(1, window, 4)];
for (const [index, limiter] of limiters.entries()) {
  const limits = nodes.map((redis) => new Ratelimit({ redis, limiter, prefix: `js${index}`, ephemeralCache: false, timeout: 0 }));
  for (const user of ["ada", "bob"]) {
    const results = await Promise.all([...limits, ...limits].map((it) => it.limit(user)));
    assert.equal(results.filter((it) => it.success).length, 4);
    assert.equal((await limits[1].getRemaining(user)).remaining, 0);
  }
  if (process.env.LAYOUT === "sharded") {
    await assert.rejects(limits[2].resetUsedTokens("ada"), /layout/);
    continue;
  }
  await limits[2].resetUsedTokens("ada");
  assert.deepEqual([(await limits[0].limit("ada")).success, (await limits[0].limit("bob")).success], [true, false]);
}
console.log("done");
