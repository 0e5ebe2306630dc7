"""Valkey GLIDE while the leader is killed. Arguments: the connection code, and whether the client is `kept` or `recreated`."""

import sys

from checks import equal, eventually
from glide_sync import GlideError


def connect():
    page = {}
    exec(sys.argv[1], page)  # noqa: S102
    return page["db"]


def write():
    try:
        client = db if sys.argv[2] == "kept" else connect()
        return client.set("after", "2") and client
    except GlideError:
        return None


db = connect()
db.set("before", "1")
print("kill", flush=True)
sys.stdin.readline()
survivor = eventually("a write", write)
equal([survivor.get("before"), survivor.get("after")], [b"1", b"2"])
print("done", flush=True)
