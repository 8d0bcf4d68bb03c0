"""Compares the package `kvorum` with redis-py, on database 0 of one cluster.

Usage: compare.py CLIENT_PORT,... REDIS_PORT

Both run in one thread, in alternating rounds. The table has the medians of the rounds, in
microseconds for each call.
"""

import statistics
import sys
import time
from collections.abc import Callable

import kvorum
import redis

ROUNDS = 9
ROUND_SECONDS = 0.15


def measure(call: Callable[[], object]) -> tuple[float, float]:
    """The elapsed time and this process's CPU time of one call."""
    started, cpu_started = time.perf_counter(), time.process_time()
    calls = 0
    while (elapsed := time.perf_counter() - started) < ROUND_SECONDS:
        call()
        calls += 1
    return elapsed / calls * 1e6, (time.process_time() - cpu_started) / calls * 1e6


def medians(rounds: list[tuple[float, float]]) -> list[float]:
    return [statistics.median(column) for column in zip(*rounds, strict=True)]


def main() -> None:
    ours = kvorum.Client([f"127.0.0.1:{port}" for port in sys.argv[1].split(",")], "db0")
    theirs = redis.Redis("127.0.0.1", int(sys.argv[2]))
    value = "x" * 100
    pairs = {f"user:{number}": value for number in range(100)}
    keys = list(pairs)
    theirs.mset(pairs)
    workloads = {
        "get": (lambda: ours.get("user:1"), lambda: theirs.get("user:1")),
        "put": (lambda: ours.put("user:1", value), lambda: theirs.set("user:1", value)),
        "get 100": (lambda: ours.get_many(keys), lambda: theirs.mget(keys)),
        "put 100": (lambda: ours.put_many(pairs), lambda: theirs.mset(pairs)),
    }
    print("| call | kvorum | redis-py | relative speed | CPU, kvorum | CPU, redis-py |")
    print("|---|---|---|---|---|---|")
    for name, (our_call, their_call) in workloads.items():
        rounds = [(measure(our_call), measure(their_call)) for _ in range(ROUNDS)]
        our_time, our_cpu = medians([first for first, _ in rounds])
        their_time, their_cpu = medians([second for _, second in rounds])
        print(
            f"| {name} | {our_time:.0f} | {their_time:.0f} | {their_time / our_time:.2f} "
            f"| {our_cpu:.0f} | {their_cpu:.0f} |"
        )


main()
