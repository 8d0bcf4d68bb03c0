"""Uses bmemcached with its defaults. It takes an address, and perhaps a user and a token."""

import os
import sys

import bmemcached

cache = bmemcached.Client([sys.argv[1]], *sys.argv[2:])

assert cache.set("user", {"name": "Ada"}, 60)
assert not cache.add("user", "other")
value, cas = cache.gets("user")
assert value == {"name": "Ada"}
assert cache.cas("user", "first", cas) and not cache.cas("user", "second", cas)

values = {f"key{number}": number for number in range(50)}
assert cache.set_multi(values) == []
assert cache.get_multi([*values, "missing"]) == values
assert cache.incr("key5", 2) == 7 and cache.decr("key5", 3) == 4
assert cache.delete_multi(list(values)) and cache.get("key5") is None

page = os.urandom(3_000_000)
assert cache.set("page", page) and cache.get("page") == page
assert "curr_items" in cache.stats()[sys.argv[1]]
assert cache.flush_all() and cache.get("user") is None
