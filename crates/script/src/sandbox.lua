-- The environment of scripts: an allow-list of globals behind read-only views, and wrappers for
-- the functions that catch errors, bypass metatables, or loop without running Lua instructions.
-- The originals keep their names as locals, because Lua's error messages use those names.

local native = ...
local catch, charge, charge_arguments = native.catch, native.charge, native.charge_arguments
local charge_shift, check_unpack, scan = native.charge_shift, native.unpack, native.scan
local error, next, pairs, pcall, rawget, rawset = error, next, pairs, pcall, rawget, rawset
local select, setmetatable, type, unpack, xpcall = select, setmetatable, type, unpack, xpcall
local concat, insert, remove, sort = table.concat, table.insert, table.remove, table.sort
local char, format, sub = string.char, string.format, string.sub
local create, resume, gcinfo = coroutine.create, coroutine.resume, gcinfo

local function pick(from, names, into)
  for name in string.gmatch(names, "%S+") do into[name] = assert(from[name], name) end
  return into
end

local globals = pick(_G, [[_VERSION assert error gcinfo getmetatable ipairs next rawequal select
  tonumber tostring type]], {KEYS = false, ARGV = false})
local libraries = native.libraries
local strings = pick(string, "byte len lower reverse sub upper", libraries.string)
local tables = pick(table, "getn setn", {})
local coroutines = pick(coroutine, "create running status yield", {})
pick(math, [[abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log log10
  mod modf pi pow rad sin sinh sqrt tan tanh]], libraries.math)
libraries.table, libraries.coroutine = tables, coroutines

local function expect(value, kind, position, name)
  if type(value) ~= kind then
    error(format("bad argument #%d to '%s' (%s expected, got %s)",
      position, name, kind, type(value)))
  end
end

-- Read-only views. A view is an empty table; `contents` maps it to the table behind it.

local READ_ONLY = "Attempt to modify a readonly table"
local contents = {}
local hidden_metatable = {}

local function refuse_write() error(READ_ONLY) end

local function freeze(content, view)
  view = view or {}
  contents[view] = content
  return setmetatable(view,
    {__index = content, __newindex = refuse_write, __metatable = hidden_metatable})
end
freeze({}, hidden_metatable)

function globals.rawset(t, ...)
  if contents[t] then error(READ_ONLY, 0) end
  return rawset(t, ...)
end

function globals.rawget(t, ...)
  return rawget(contents[t] or t, ...)
end

function globals.setmetatable(t, ...)
  if contents[t] then error(READ_ONLY, 0) end
  return setmetatable(t, ...)
end

function globals.pairs(t)
  if not contents[t] then return pairs(t) end
  local copy = {}
  for key, value in next, contents[t] do copy[key] = value end
  return pairs(copy)
end

-- Catching errors. Once the script is stopped, every catcher raises the error again.

local function caught(problem)
  local may_continue, value = catch(problem)
  if not may_continue then error() end
  return value
end

local function settle(ok, ...)
  if ok then return true, ... end
  return false, caught((...))
end

local function settle_pcall(ok, ...)
  if ok then return true, ... end
  local problem = caught((...))
  -- Redis gives `pcall` the text of an error table.
  local text = type(problem) == "table" and rawget(problem, "err")
  return false, type(text) == "string" and text or problem
end

function globals.pcall(...)
  return settle_pcall(pcall(...))
end

function globals.xpcall(body, handler)
  return settle(xpcall(body, function(problem)
    -- The handler of an error from the hook runs with the hook disabled.
    local may_continue, value = catch(problem)
    if may_continue then return (handler(value)) end
  end))
end

function coroutines.resume(...)
  return settle(resume(...))
end

local function rethrow(ok, ...)
  if ok then return ... end
  error(caught((...)), 0)
end

function coroutines.wrap(body)
  local thread = create(body)
  return function(...) return rethrow(resume(thread, ...)) end
end

-- Tables.

function globals.unpack(t, first, last)
  expect(t, "table", 1, "unpack")
  return unpack(t, check_unpack(#t, first, last))
end

function tables.insert(t, ...)
  if contents[t] then error(READ_ONLY, 0) end
  if select("#", ...) > 1 and type(t) == "table" then charge_shift(#t, (...)) end
  return insert(t, ...)
end

function tables.remove(t, position)
  if position and type(t) == "table" then charge_shift(#t, position) end
  return remove(t, position)
end

function tables.concat(t, ...)
  if type(t) == "table" then charge(4 * #t) end
  return concat(t, ...)
end

local function ascending(a, b) return a < b end

-- The comparison is always a Lua function, so that the hook sees it.
function tables.sort(t, before)
  if before == nil then return sort(t, ascending) end
  expect(before, "function", 2, "sort")
  return sort(t, function(a, b) return (before(a, b)) end)
end

function tables.maxn(t)
  expect(t, "table", 1, "maxn")
  local largest = 0
  for key in next, t do
    if type(key) == "number" and key > largest then largest = key end
  end
  return largest
end

function tables.foreach(t, visit)
  expect(t, "table", 1, "foreach")
  for key, value in next, t do
    local result = visit(key, value)
    if result ~= nil then return result end
  end
end

function tables.foreachi(t, visit)
  expect(t, "table", 1, "foreachi")
  for index = 1, #t do
    local result = visit(index, rawget(t, index))
    if result ~= nil then return result end
  end
end

-- Strings. `scan` returns the offsets of the next match, from 0, and then its captures.

function strings.format(...)
  charge_arguments(...)
  return format(...)
end

function strings.char(...)
  charge_arguments(...)
  return char(...)
end

local function as_string(value, position, name)
  if type(value) == "number" then return value .. "" end
  expect(value, "string", position, name)
  return value
end

function strings.gmatch(text, pattern)
  text, pattern = as_string(text, 1, "gmatch"), as_string(pattern, 2, "gmatch")
  local offset = 0
  local function advance(start, stop, ...)
    if not start then return end
    offset = stop > start and stop or stop + 1
    return ...
  end
  return function() return advance(scan(text, pattern, offset, false)) end
end
strings.gfind = strings.gmatch

local substitute, substitution_limit = strings.gsub, native.gsub

local function replace(replacement, start, stop, ...)
  if not start then return end
  if type(replacement) == "table" then return start, stop, replacement[(...)] end
  return start, stop, (replacement(...))
end

function strings.gsub(text, pattern, replacement, limit)
  if type(replacement) ~= "function" and type(replacement) ~= "table" then
    return substitute(text, pattern, replacement, limit)
  end
  limit = substitution_limit(text, pattern, replacement, limit)
  text = as_string(text)
  local parts, count, copied, offset = {}, 0, 0, 0
  while count < limit do
    local start, stop, value = replace(replacement, scan(text, pattern, offset, true))
    if not start then break end
    if value then
      if type(value) ~= "string" and type(value) ~= "number" then
        error("invalid replacement value (a " .. type(value) .. ")")
      end
      parts[#parts + 1] = sub(text, copied + 1, start)
      parts[#parts + 1] = value
      copied = stop
    end
    count, offset = count + 1, stop > start and stop or stop + 1
  end
  parts[#parts + 1] = sub(text, copied + 1)
  return concat(parts), count
end

-- The collector's settings would outlive the script, so only its count is available.
function globals.collectgarbage(option)
  return option == "count" and gcinfo() or 0
end

for name, library in next, libraries do globals[name] = freeze(library) end

local string_metatable = getmetatable("")
string_metatable.__index = strings
string_metatable.__metatable = freeze({__index = globals.string})

globals._G = freeze(globals)
setmetatable(globals, {__index = function(_, name)
  name = (type(name) == "string" or type(name) == "number") and name or type(name)
  local message = "Script attempted to access nonexistent global variable '" .. name .. "'"
  if name == "load" or name == "loadstring" then native.unsupported(message) end
  error(message, 2)
end})

local record_failure = native.record_failure

local function enter(script, keys, args)
  globals.KEYS, globals.ARGV = keys, args
  return xpcall(script, record_failure)
end

return globals._G, globals, enter
