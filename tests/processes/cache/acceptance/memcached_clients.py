"""Uses pymemcache and Django's cache, each with the addresses of all nodes."""

import itertools
import sys
import time

from django.conf import settings
from django.core.cache import cache
from pymemcache import HashClient, MemcacheError, serde

ADDRESSES = sys.argv[1:]
# A node that fails is left out at once, and tried again after a second.
FAILOVER = {"retry_attempts": 0, "dead_timeout": 1}
PAGE = {"title": "home", "body": "x" * 3_000_000}

settings.configure(
    CACHES={
        "default": {
            "BACKEND": "django.core.cache.backends.memcached.PyMemcacheCache",
            "LOCATION": ADDRESSES,
            "OPTIONS": FAILOVER,
        }
    }
)
client = HashClient(ADDRESSES, serde=serde.pickle_serde, default_noreply=False, **FAILOVER)


def use_django(number):
    values = {f"{number}:{index}": [number, index] for index in range(6)}
    assert cache.set_many(values) == []
    assert cache.get_many(values) == values
    assert cache.add(number, 10) and not cache.add(number, 0)
    assert cache.incr(number, 5) == 15 and cache.decr(number) == 14
    assert cache.touch(number, 60) and cache.delete(number)
    assert cache.get(number, "gone") == "gone"
    if number % 10 == 0:
        assert cache.get("page") == PAGE


def use_pymemcache(number):
    key = f"raw:{number}"
    assert client.set(key, {"number": number}, expire=600)
    value, cas = client.gets(key)
    assert value == {"number": number}
    assert client.cas(key, "b", cas) and not client.cas(key, "wrong", cas)
    assert client.append(key, "c") and client.prepend(key, "a")
    assert client.get(key) == "abc"


cache.set("page", PAGE, None)
for number in itertools.count():
    try:
        use_django(number)
        use_pymemcache(number)
        print("done", time.time_ns() // 1_000_000, flush=True)
    except (OSError, MemcacheError) as error:
        print(repr(error), file=sys.stderr)
