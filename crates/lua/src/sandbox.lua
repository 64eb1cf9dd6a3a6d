-- Gives a script its libraries, and runs it. Returns whether it succeeded, and its result or error.
--
-- The instruction limit does not apply inside C functions, so those that could run for long are replaced or guarded.
local host, call, script = ...
local error, rawget, select, tonumber, tostring, type = error, rawget, select, tonumber, tostring, type
local raw_pcall, raw_unpack, rep, sub = pcall, unpack, string.rep, string.sub
local concat, insert, remove, sort, find = table.concat, table.insert, table.remove, table.sort, host.find

-- More elements than fit in memory.
local INDEX_MAX = 2 ^ 22

local function check_index(index)
  index = tonumber(index or 0)
  if not (index and -INDEX_MAX < index and index < INDEX_MAX) then error("index out of range", 3) end
end

local function finish_call(handler, ok, ...)
  if ok then return true, ... end
  local problem = host.caught((...))
  return false, handler(problem)
end

local function error_text(problem)
  return type(problem) == "table" and rawget(problem, "err") or problem
end

function pcall(...) return finish_call(error_text, raw_pcall(...)) end

-- The handler runs afterwards, because hooks are off while a hook's error is handled.
function xpcall(body, handler) return finish_call(handler, raw_pcall(body)) end

function unpack(list, from, to)
  check_index(from)
  check_index(to or #list)
  return raw_unpack(list, from, to)
end

function table.insert(list, ...)
  if select("#", ...) > 1 then
    check_index(#list)
    check_index((...))
  end
  return insert(list, ...)
end

function table.remove(list, index)
  check_index(#list)
  return remove(list, index)
end

function table.sort(list, less)
  less = less or function(a, b) return a < b end
  return sort(list, function(a, b) return less(a, b) end)
end

function string.rep(text, count) return text == "" and "" or rep(text, count) end

string.find = find

local function captures(text, first, last, ...)
  if not first then return nil end
  if ... then return ... end
  return sub(text, first, last)
end

function string.match(text, pattern, from) return captures(text, find(text, pattern, from)) end

-- An iterator over the results of `find`.
local function matches(text, pattern)
  local at = 1
  local function advance(first, last, ...)
    at = first and sub(pattern, 1, 1) ~= "^" and (last < first and first or last) + 1 or #text + 2
    return first, last, ...
  end
  return function()
    if at <= #text + 1 then return advance(find(text, pattern, at)) end
  end
end

function string.gmatch(text, pattern)
  local following = matches(sub(text, 1), sub(pattern, 1, 1) == "^" and "%" .. pattern or pattern)
  return function() return captures(text, following()) end
end

local function replacement(with, whole, ...)
  if type(with) == "function" then return (with(...)) end
  if type(with) == "table" then return with[...] end
  local values, result, at = { [0] = whole, ... }, "", 1
  for first, last, name in matches(sub(with, 1), "%%(.)") do
    local index = tonumber(name)
    result = result .. sub(with, at, first - 1) .. (not index and name or values[index] or error("invalid capture index"))
    at = last + 1
  end
  return result .. sub(with, at)
end

function string.gsub(text, pattern, with, limit)
  local following, parts, at, count = matches(sub(text, 1), pattern), {}, 1, 0
  while not limit or count < tonumber(limit) do
    local found = { following() }
    if not found[1] then break end
    local whole = sub(text, found[1], found[2])
    count = count + 1
    parts[count] = sub(text, at, found[1] - 1) .. (replacement(with, whole, captures(text, raw_unpack(found))) or whole)
    at = found[2] + 1
  end
  return concat(parts) .. sub(text, at), count
end

cjson = { encode = host.encode, decode = host.decode, null = host.null }
cmsgpack = {}

function cmsgpack.pack(...) return host.pack(select("#", ...), { ... }) end

function cmsgpack.unpack(packed)
  local values, count = host.unpack(packed)
  return raw_unpack(values, 1, count)
end

struct = { size = host.struct_size }

function struct.pack(format, ...) return host.struct_pack(format, { ... }) end

function struct.unpack(format, data, position)
  local values, count = host.struct_unpack(format, data, position)
  return raw_unpack(values, 1, count)
end

bit = {}
for _, name in ipairs { "tobit", "bnot", "bswap", "lshift", "rshift", "arshift", "rol", "ror" } do
  bit[name] = function(number, count) return host.bit(name, number, count or 0) end
end
for name, neutral in pairs { band = -1, bor = 0, bxor = 0 } do
  bit[name] = function(...)
    local numbers, result = { ... }, neutral
    for index = 1, select("#", ...) do result = host.bit(name, result, numbers[index]) end
    return result
  end
end

function bit.tohex(number, digits)
  digits = bit.tobit(digits or 8)
  return sub((digits < 0 and "%08X" or "%08x"):format(bit.tobit(number) % 2 ^ 32), math.max(1, 9 - math.abs(digits)))
end

redis = { sha1hex = host.sha1hex, REDIS_VERSION = "7.0.0", REDIS_VERSION_NUM = 0x70000 }
redis.LOG_DEBUG, redis.LOG_VERBOSE, redis.LOG_NOTICE, redis.LOG_WARNING = 0, 1, 2, 3

function redis.pcall(...) return call(select("#", ...), { ... }) end

function redis.call(...)
  local reply = call(select("#", ...), { ... })
  if type(reply) == "table" and reply.err then error(reply) end
  return reply
end

function redis.error_reply(text)
  text = sub(text, sub(text, 1, 1) == "-" and 2 or 1)
  return { err = find(text, " ") and text or "ERR " .. text }
end

function redis.status_reply(text) return { ok = text } end

function redis.replicate_commands() return true end

redis.REPL_ALL = 3

function redis.set_repl(mode)
  if mode ~= 3 then error("every write is replicated; use redis.REPL_ALL", 2) end
end

function redis.setresp(version)
  if version ~= 2 then error("scripts get their replies in RESP2 only", 2) end
end

-- A script may run more than once, and on any node, so its log is discarded.
function redis.log() end

for _, name in ipairs {
  "collectgarbage", "coroutine", "dofile", "gcinfo", "getfenv", "load", "loadfile", "loadstring", "module", "newproxy", "print",
  "require", "setfenv",
} do
  _G[name] = nil
end
string.dump, string.gfind, table.foreach, table.foreachi = nil, nil, nil, nil

setmetatable(_G, {
  __index = function(_, name) error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2) end,
  __newindex = function() error("Attempt to modify a readonly table", 2) end,
})

local ok, result = finish_call(function(problem)
  return { err = type(problem) == "table" and rawget(problem, "err") or "ERR " .. tostring(problem) }
end, raw_pcall(script))
return ok, result
