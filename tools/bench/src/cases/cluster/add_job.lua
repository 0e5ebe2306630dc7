-- Adds a job to a queue with the commands that BullMQ uses for a job without options.
--
-- Like BullMQ, it declares keys that only other kinds of jobs need, and does not declare the job's own key.

local wait, meta, counter, events, marker = KEYS[1], KEYS[3], KEYS[4], KEYS[8], KEYS[9]
local prefix, name, timestamp = unpack(cmsgpack.unpack(ARGV[1]))
local data, options = ARGV[2], cjson.encode(cmsgpack.unpack(ARGV[3]))

-- No worker removes jobs, so their IDs are reused.
local id = tostring(redis.call("INCR", counter) % 10000)
local capacity = redis.call("HGET", meta, "opts.maxLenEvents")

redis.call("HMSET", prefix .. id, "name", name, "data", data, "opts", options,
  "timestamp", timestamp, "delay", 0, "priority", 0)
redis.call("XADD", events, "*", "event", "added", "jobId", id, "name", name)

local is_paused = redis.call("HMGET", meta, "paused", "concurrency")[1]
redis.call("LPUSH", wait, id)
if not is_paused then
  redis.call("ZADD", marker, 0, "0")
end
redis.call("XADD", events, "MAXLEN", "~", capacity, "*", "event", "waiting", "jobId", id)
return id
