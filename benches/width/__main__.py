"""Measures the CPU time of each feature, through each interface, at two sizes, beside a peer.

Exits 1 if a feature's cost grows over three times as fast as its job, and 2 if a request fails.
"""

import argparse
import random
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import memcached_features
import redis_features
import report
import servers
import store_features
from feature import Interface, Side
from measure import Plan, Row, measure_scenario
from memcached_client import MemcachedClient
from redis_client import RedisClient
from stores import GrpcStore, HttpStore, ValkeyStore


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="benches/width", description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder with kvnode and kvctl")
    parser.add_argument("words", nargs="*", help="only the rows that contain one of these")
    parser.add_argument("--seed", type=int, help="the seed of all inputs; a new one by default")
    parser.add_argument(
        "--sizes", type=int, nargs=2, default=[10_000, 100_000], help="the two values of n"
    )
    parser.add_argument("--valkey", default="valkey-server", help="Valkey's or Redis's program")
    parser.add_argument("--memcached", default="memcached", help="memcached's program")
    arguments = parser.parse_intermixed_args()
    if not 1000 <= arguments.sizes[0] < arguments.sizes[1] <= 100_000:
        parser.error("the sizes must ascend, and be from 1000 to 100000")
    return arguments


def start_interfaces(arguments: argparse.Namespace, stack: ExitStack) -> list[Interface[Any]]:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kvorum-width.")))
    node = stack.enter_context(servers.kvorum(arguments.programs, folder))
    valkey = stack.enter_context(servers.valkey(arguments.valkey, folder))
    memcached = stack.enter_context(servers.memcached(arguments.memcached))
    store_peer = Side(valkey, lambda: ValkeyStore(valkey.port))
    return [
        Interface(
            "Redis",
            Side(node, lambda: RedisClient(node.redis_port)),
            Side(valkey, lambda: RedisClient(valkey.port)),
            redis_features.SCENARIOS,
        ),
        Interface(
            "memcached",
            Side(node, lambda: MemcachedClient(node.memcached_port)),
            Side(memcached, lambda: MemcachedClient(memcached.port)),
            memcached_features.SCENARIOS,
        ),
        Interface(
            "HTTP", Side(node, lambda: HttpStore(node)), store_peer, store_features.SCENARIOS
        ),
        Interface(
            "gRPC", Side(node, lambda: GrpcStore(node)), store_peer, store_features.SCENARIOS
        ),
    ]


def main() -> int:
    arguments = parse_arguments()
    seed = random.randrange(1 << 32) if arguments.seed is None else arguments.seed
    small, large = arguments.sizes
    plan = Plan(seed, small, large, arguments.words)
    print(f"seed {seed}", flush=True)
    rows: list[Row] = []
    with ExitStack() as stack:
        for interface in start_interfaces(arguments, stack):
            for scenario in interface.scenarios:
                rows += measure_scenario(interface, scenario, plan)
    if not rows:
        print("no row contains any of the words", file=sys.stderr)
        return 2
    print(report.table(rows, plan), report.summary(rows), sep="\n\n")
    if any(row.error for row in rows):
        return 2
    return 1 if any(row.outgrows_job for row in rows) else 0


if __name__ == "__main__":
    sys.exit(main())
