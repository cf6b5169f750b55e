-- Removes the globals that a script must not have, and makes the others read-only.

local caught, protected = ...
local freeze, raw_pcall, resume, collect = freeze, pcall, coroutine.resume, collectgarbage

-- Each function that catches errors calls `caught` before it returns. After the deadline, the hook
-- fails that call, so a script cannot catch its own stop.
local function finish(ok, ...)
  if ok then return true, ... end
  local problem = caught((...))
  -- As in Redis, the error of a command is its text here.
  local text = type(problem) == "table" and rawget(problem, "err")
  return false, type(text) == "string" and text or problem
end

local function handle(handler, ok, ...)
  if ok then return true, ... end
  return false, (select(2, finish(raw_pcall(handler, caught((...))))))
end

local function resumed(ok, ...)
  if ok then return true, ... end
  return false, caught((...))
end

function pcall(...) return finish(raw_pcall(...)) end
-- Lua would run the handler inside of the hook that raises the error, where no hook can stop it.
function xpcall(body, handler) return handle(handler, raw_pcall(body)) end
function coroutine.resume(...) return resumed(resume(...)) end

-- No code of a script runs while the parser is at work.
function load(read, name)
  local pieces = {}
  for piece in read do
    if piece == "" then break end
    pieces[#pieces + 1] = piece
  end
  return loadstring(table.concat(pieces), name or "=(load)")
end

-- The settings of the collector would outlast the script.
function collectgarbage(option, size)
  if option == nil or option == "collect" or option == "count" or option == "step" then
    return collect(option, size)
  end
  return 0
end

-- After this first argument, `redis.call` returns the error of its command.
function redis.pcall(...) return redis.call(protected, ...) end

function cjson.new()
  local copy = {}
  for name, value in pairs(cjson) do copy[name] = value end
  return copy
end

-- With few arguments these are fast, so the count hook suffices.
for _, library in ipairs { math, bit, { type, pairs, ipairs, (ipairs {}) } } do
  for _, value in pairs(library) do unhook(value) end
end

local allowed = {}
for name in ([[
  _G _VERSION assert collectgarbage error gcinfo getmetatable ipairs load loadstring next pairs pcall
  rawequal rawget rawset select setmetatable tonumber tostring type unpack xpcall
  bit cjson cmsgpack coroutine math redis string struct table
]]):gmatch("%S+") do
  allowed[name] = true
end
for name in pairs(_G) do
  if not allowed[name] then _G[name] = nil end
end

setmetatable(_G, {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
})
for _, value in pairs(_G) do
  if type(value) == "table" then freeze(value) end
end
freeze(getmetatable(_G))
freeze(getmetatable(""))
