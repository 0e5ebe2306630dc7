// ioredis over TLS. Arguments: the version of TLS, the port, the files of the authority, a certificate and its key.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { Redis } from "ioredis";

const [version, port, ...files] = process.argv.slice(2);
const [ca, cert, key] = files.map((path) => readFileSync(path));
const client = new Redis({
  host: "127.0.0.1",
  port: Number(port),
  tls: { ca, cert, key, maxVersion: version },
  retryStrategy: null,
});

const large = randomBytes(8 << 20);
assert.equal(await client.set("large", large), "OK");
assert.ok(large.equals(await client.getBuffer("large")));
assert.equal(client.stream.getProtocol(), version);

const pipeline = client.pipeline(Array.from({ length: 2000 }, () => ["incr", "count"]));
assert.deepEqual(await pipeline.exec(), Array.from({ length: 2000 }, (_, n) => [null, n + 1]));
assert.equal(await client.quit(), "OK");
console.log("done");
