"""Writes through each node in turn, and waits until redis-py's caches on all nodes follow."""

import itertools
import sys
import time

from redis import Redis, RedisError
from redis.backoff import NoBackoff
from redis.cache import CacheConfig
from redis.retry import Retry

PATIENCE_SECONDS = 20


def connect(**options):
    return [
        Redis.from_url(f"redis://{address}", protocol=3, retry=Retry(NoBackoff(), 0), **options)
        for address in sys.argv[1:]
    ]


def follows(reader, price):
    """Returns False if the reader's node is down."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    try:
        while int(reader.get("price")) < price:
            assert time.monotonic() < deadline, f"{reader} keeps a price below {price}"
            time.sleep(0.001)
    except RedisError:
        return False
    return reader.get_cache().size > 0


readers = connect(cache_config=CacheConfig())
for writer in itertools.cycle(connect()):
    try:
        price = writer.incr("price")
    except RedisError:
        continue
    if sum(follows(reader, price) for reader in readers) >= len(readers) - 1:
        print("done", time.time_ns() // 1_000_000, flush=True)
