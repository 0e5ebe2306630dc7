-- The script of the target `scripts`: hands its arguments to a command or a library. Scripts made by the fuzzer would
-- often never end.
local uses = {
  call = redis.call,
  call3 = function(...) redis.setresp(3) return redis.pcall(...) end,
  callprotected = function(...) return { pcall(redis.call, ...) } end,
  callhandled = function() return { xpcall(function() return redis.call(unpack(ARGV, 2)) end, tostring) } end,
  callresumed = function(...) return { coroutine.resume(coroutine.create(function(...) return redis.call(...) end), ...) } end,
  reply = function(text) return cjson.decode(text) end,
  raise = function(text) return { pcall(error, cjson.decode(text)) } end,
  json = function(text) return cjson.encode(cjson.decode(text)) end,
  msgpack = function(bytes) return cmsgpack.pack(cmsgpack.unpack(bytes)) end,
  struct = function(format, bytes) return struct.pack(format, struct.unpack(format, bytes)) end,
  -- Patterns take exponential time.
  gsub = function(text, pattern, new) return { string.gsub(text:sub(1, 12), pattern:sub(1, 16), new) } end,
  load = function(text) return loadstring(text) ~= nil end,
  collect = function() return collectgarbage() end,
}
return uses[ARGV[1]](unpack(ARGV, 2))
