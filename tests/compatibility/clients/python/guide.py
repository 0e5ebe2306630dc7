"""Uses the manual's code across a failover. Arguments: the connection code, the recipes, and their SQL statement."""

import sqlite3
import sys

from checks import equal

page = {}
exec(f"{sys.argv[1]}\n{sys.argv[2]}", page)  # noqa: S102
db, work_once, acquire = page["db"], page["work_once"], page["acquire"]

db.xgroup_create("jobs", "workers", 0, mkstream=True)
abandoned = db.xadd("jobs", {"task": "resize"})
db.xadd("jobs", {"task": "email"})
db.xreadgroup("workers", "crashed", {"jobs": ">"}, count=1)
equal(acquire(db, "report", "a", 600_000), 1)

print("kill", flush=True)
sys.stdin.readline()
db.set("greeting", page["retry"](lambda: db.get("greeting")) + " again")

# A job stays with its worker until it has been idle for a minute.
handled = []
work_once(db, "alive", handled.append)
equal(handled, [{"task": "email"}])
db.xclaim("jobs", "workers", "crashed", 0, [abandoned], idle=61_000)
work_once(db, "alive", handled.append)
work_once(db, "alive", handled.append)
equal(handled, [{"task": "email"}, {"task": "resize"}])
equal((db.xlen("jobs"), db.xpending("jobs", "workers")["pending"]), (0, 0))

# The lock has survived, and its holder can ask again. Once it expires, the next holder fences the first off.
equal(acquire(db, "report", "b", 600_000), None)
equal(acquire(db, "report", "a", 600_000), 1)
db.pexpire("lock:{report}", 0)
equal(acquire(db, "report", "b", 600_000), 2)
resource = sqlite3.connect(":memory:")
resource.execute("CREATE TABLE reports AS SELECT 1 AS id, '' AS body, 0 AS token")
changed = [resource.execute(sys.argv[3], {"id": 1, "body": "text", "token": it}).rowcount for it in (1, 2, 2, 1)]
equal(changed, [1, 1, 1, 0])
print("done", flush=True)
