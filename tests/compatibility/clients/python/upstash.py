"""Uses upstash-redis and upstash-ratelimit. Arguments: a token, and the URLs of three nodes."""

import sys

from checks import equal
from upstash_ratelimit import FixedWindow, Ratelimit, SlidingWindow, TokenBucket
from upstash_redis import Redis
from upstash_redis.errors import UpstashError

DAYS = 36500  # No window may end during the test.

token, *urls = sys.argv[1:]
nodes = [Redis(url, token, allow_telemetry=False, rest_retries=0) for url in urls]

for redis in nodes:
    equal(redis.flushdb(), True)
    equal(redis.set("name", 'Åse "🦀"', ex=1000), True)
    equal(redis.mget("name", "none"), ['Åse "🦀"', None])
    redis.hset("hash", values={"count": 1, "word": "OK"})
    equal(redis.hgetall("hash"), {"count": "1", "word": "OK"})
    redis.zadd("scores", {"a": 1.5})
    equal(redis.zrange("scores", 0, -1, withscores=True), [("a", 1.5)])
    equal(redis.pipeline().incr("a").incr("b").get("a").exec(), [1, 1, "1"])
    equal(redis.multi().incr("a").set("b", 5).incr("c").exec(), [2, True, 1])
    try:
        redis.lpop("name")
    except UpstashError as error:
        equal(str(error).split()[0], "WRONGTYPE")
    else:
        raise AssertionError("a string was popped")

for index, limiter in enumerate([FixedWindow(4, DAYS, "d"), SlidingWindow(4, DAYS, "d"), TokenBucket(4, 1, DAYS, "d")]):
    limits = [Ratelimit(redis, limiter, prefix=f"py{index}") for redis in nodes]
    for user in ["ada", "bob"]:
        equal([it.limit(user).allowed for it in limits * 2], [True] * 4 + [False] * 2)
        equal(limits[1].get_remaining(user), 0)
print("done")
