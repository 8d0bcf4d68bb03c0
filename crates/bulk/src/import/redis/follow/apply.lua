-- Applies calls to a copy, and stores the position after them in the same commit.
--
-- KEYS: the state, the set of stale keys, the hash of skipped keys, and then the keys of each call.
-- ARGV: the owner, the number of its earlier calls, the position, the most stale keys to return,
-- and for each call: a letter for each key (`Role` in plan.rs), the number of words, and the words.
--
-- Returns nil for another owner. Otherwise it returns the numbers of stale and of skipped keys,
-- some stale keys, and the fresh keys whose commands have failed.
local state, stale, skipped = KEYS[1], KEYS[2], KEYS[3]
local owner, done = string.match(redis.call('GET', state) or '', '^(%S+) (%d+)')
if owner ~= ARGV[1] then
  return false
end
done = tonumber(done)

local refused = {}

local function apply(roles, key_at, word_at, words)
  -- An absent key may have expired here while the source has renewed it. Nothing tells that from a
  -- new key, so whatever depends on an absent key is read again.
  local is_wrong = false
  for index = 1, #roles do
    local role, key = string.sub(roles, index, index), KEYS[key_at + index]
    if role == 'u' then
      if redis.call('EXISTS', key) == 0 then
        redis.call('SADD', stale, key)
      end
    elseif role == 'r' or role == 'm' then
      if redis.call('EXISTS', key) == 0 or redis.call('SISMEMBER', stale, key) == 1 then
        is_wrong = true
      end
    end
  end
  if words > 0 then
    local reply = redis.pcall(unpack(ARGV, word_at + 1, word_at + words))
    if type(reply) == 'table' and reply.err then
      is_wrong = true
    end
  elseif roles ~= 'f' then
    is_wrong = true
  end
  for index = 1, #roles do
    local role, key = string.sub(roles, index, index), KEYS[key_at + index]
    if role == 'f' and is_wrong then
      refused[#refused + 1] = key
    elseif role == 'f' then
      redis.call('SREM', stale, key)
      redis.call('HDEL', skipped, key)
    elseif role ~= 'r' and is_wrong then
      redis.call('SADD', stale, key)
    elseif role == 'o' then
      redis.call('HDEL', skipped, key)
    end
  end
end

local number, key_at, argument_at = tonumber(ARGV[2]), 3, 4
while argument_at < #ARGV do
  local roles, words = ARGV[argument_at + 1], tonumber(ARGV[argument_at + 2])
  number = number + 1
  -- An earlier attempt, whose reply was lost, may have applied the call.
  if number > done then
    apply(roles, key_at, argument_at + 2, words)
  end
  key_at = key_at + #roles
  argument_at = argument_at + 2 + words
end
if number > done then
  redis.call('SET', state, string.format('%s %.0f %s', owner, number, ARGV[3]))
end
return {
  redis.call('SCARD', stale),
  redis.call('HLEN', skipped),
  redis.call('SRANDMEMBER', stale, ARGV[4]),
  refused,
}
