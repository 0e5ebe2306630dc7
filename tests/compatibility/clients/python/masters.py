"""Commands without keys through redis-py's cluster client, which asks every master. Arguments: a node's port, the
protocol version, the number of masters."""

import sys

from redis.cluster import RedisCluster

port, protocol, masters = map(int, sys.argv[1:])
client = RedisCluster(host="127.0.0.1", port=port, protocol=protocol, decode_responses=True)
assert len(client.get_primaries()) == masters

keys = sorted(f"key:{n}" for n in range(300))
for key in keys:
    assert client.set(key, 1)
client.set("other", 1)

# The combined replies of all masters have each key once.
everywhere = RedisCluster.PRIMARIES
assert client.dbsize(target_nodes=everywhere) == 301
assert sorted(client.keys("key:*", target_nodes=everywhere)) == keys
for count in (7, 1000):
    assert sorted(client.scan_iter("key:*", count=count)) == keys
parts = [client.dbsize(target_nodes=node) for node in client.get_primaries()]
assert sum(parts) == 301 and all(parts), parts
spaces = client.info("keyspace", target_nodes=everywhere)
assert sum(node["db0"]["keys"] for node in spaces.values()) == 301, spaces
for node in client.get_primaries():
    assert client.get_node_from_key(client.randomkey(target_nodes=node)) == node

# A library loaded at the first master is available at all of them, and a deletion applies to all.
code = "#!lua name=numbers\nredis.register_function('one', function() return 1 end)"
assert client.function_load(code)
for node in client.get_primaries():
    assert client.execute_command("FCALL", "one", 0, target_nodes=node) == 1
assert client.function_delete("numbers")

# FLUSHDB at one master empties its part; at all masters, everything.
first = client.get_primaries()[0]
assert client.flushdb(target_nodes=first)
assert client.dbsize(target_nodes=everywhere) == 301 - parts[0]
assert client.randomkey(target_nodes=first) is None
assert client.flushall()
assert client.dbsize(target_nodes=everywhere) == 0
assert client.keys(target_nodes=everywhere) == []
print("done", flush=True)
