"""redis-py's client of Sentinel, while the node that it uses is killed. Arguments: the addresses of three nodes,
separated by commas, and the protocol version."""

import sys

import redis
from checks import PATIENCE, equal, eventually
from redis.sentinel import Sentinel

addresses = [(host, int(port)) for host, port in (it.split(":") for it in sys.argv[1].split(","))]
options = {"protocol": int(sys.argv[2]), "socket_timeout": PATIENCE, "decode_responses": True}
sentinel = Sentinel(addresses, min_other_sentinels=2, sentinel_kwargs=options, **options)


def served(call):
    """Repeats a call that a failover may interrupt, as programs on Sentinel do."""

    def attempt():
        try:
            return call()
        except redis.RedisError:
            return None

    return eventually("an answer", attempt)


first = sentinel.discover_master("mymaster")
equal(sorted([first, *sentinel.discover_slaves("mymaster")]), sorted(addresses))
master, replica = sentinel.master_for("mymaster"), sentinel.slave_for("mymaster")
equal(master.set("before", "1"), True)
equal(replica.get("before"), "1")

print(f"kill {first[1]}", flush=True)
sys.stdin.readline()

served(lambda: master.set("after", "2"))
equal(served(lambda: master.get("before")), "1")
equal(served(lambda: replica.get("after")), "2")
assert sentinel.discover_master("mymaster") != first
# The next leader may be elected before the killed node counts as down.
eventually("the killed node to be avoided", lambda: first not in sentinel.discover_slaves("mymaster"))
print("done", flush=True)
