"""Writes with redis-py, as ../acceptance.rs describes."""

import os
import sys
import time

from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException, RedisError
from redis.sentinel import Sentinel

name, *addresses = sys.argv[1:]
seeds = [(host, int(port)) for host, port in (address.split(":") for address in addresses)]
options = {}
if token := os.environ.get("WRITER_TOKEN"):
    options = {"password": token, "ssl": True, "ssl_ca_certs": os.environ["WRITER_CA"]}
if name == "redis-py-sentinel":
    client = Sentinel(seeds, sentinel_kwargs=options, **options).master_for("mymaster")
else:
    client = RedisCluster(startup_nodes=[ClusterNode(*seed) for seed in seeds], **options)

for number in range(30_000):
    key = f"{name}:{number}"
    try:
        client.set(key, key)
        print(key, time.time_ns() // 1_000_000, flush=True)
    except (RedisError, RedisClusterException) as error:
        print(key, repr(error), file=sys.stderr)
    time.sleep(0.02)
