# Uses Dalli with its defaults. The arguments are an address, and perhaps a user and a token.

require 'dalli'

def check(expected, found)
  raise "expected #{expected.inspect[0, 80]}, found #{found.inspect[0, 80]}" if expected != found
end

address, username, password = ARGV
cache = Dalli::Client.new(address, { username: username, password: password }.compact)

cache.set('user', { name: 'Ada' }, 60)
check({ name: 'Ada' }, cache.get('user'))
check(false, cache.add('user', 'other'))
cache.cas('user') { |user| user.merge(visits: 1) }
check({ 'user' => { name: 'Ada', visits: 1 } }, cache.get_multi('user', 'missing'))
check(true, cache.touch('user', 120))
check(1, cache.gat('user', 180)[:visits])

cache.delete('count')
check(5, cache.incr('count', 1, 60, 5))
check(3, cache.decr('count', 2))
check(nil, cache.incr('missing'))

cache.set('log', 'b', 0, raw: true)
cache.append('log', 'c')
cache.prepend('log', 'a')
check('abc', cache.get('log'))

keys = (1..50).map { |number| "quiet#{number}" }
cache.quiet { keys.each { |key| cache.set(key, key) } }
check(keys, cache.get_multi(keys).values)

check(true, cache.stats.values.first.key?('curr_items'))
check(true, cache.version.values.first.start_with?('1.6'))
cache.flush
check(nil, cache.get('user'))
