-- The programs of this folder in Lua. Prints the result and the processor time in ms of one.
local programs = {}

local function fibonacci(n)
  if n < 2 then return n end
  return fibonacci(n - 1) + fibonacci(n - 2)
end

function programs.calls() return fibonacci(30) end

function programs.loop()
  local turn, total = 0, 0
  while turn < 50000000 do turn, total = turn + 1, total + turn end
  return total
end

function programs.pipeline()
  local function triple(n) return n * 3 end
  local function is_even(n) return n % 2 == 0 end
  local function add(a, b) return a + b end
  local numbers, tripled, even, total = {}, {}, {}, 0
  for n = 1, 1000000 do numbers[n] = n - 1 end
  for index = 1, #numbers do tripled[index] = triple(numbers[index]) end
  for index = 1, #tripled do
    if is_even(tripled[index]) then even[#even + 1] = tripled[index] end
  end
  for index = 1, #even do total = add(total, even[index]) end
  return total
end

function programs.vector()
  local numbers = {}
  for n = 0, 999999 do numbers[#numbers + 1] = n end
  return #numbers
end

function programs.map()
  local counts, slots = {}, 0
  for n = 0, 999999 do
    local slot = n * 7919 % 1000
    counts[slot] = (counts[slot] or 0) + 1
  end
  for _ in pairs(counts) do slots = slots + 1 end
  return slots
end

function programs.strings()
  local items = {}
  for n = 0, 299999 do items[n + 1] = "item" .. n end
  return #table.concat(items, ",")
end

local start = os.clock()
local result = programs[arg[1]]()
print(result, (os.clock() - start) * 1000)
