"""Counts to 10,000 with threads and tasks, and prints each thousand. Any exception fails it."""

import asyncio
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import kvorum

ENDPOINTS = os.environ["KVORUM_ENDPOINT"]
KEYSPACE = sys.argv[1]
# The file's length is the number of nodes that have been killed and started again.
RESTARTS = Path(sys.argv[2])


def pause_after(count):
    """Slows down while a node restarts, so that the count does not end before the last kill."""
    if count % 1000 == 0:
        os.write(1, b"counted %d\n" % count)
    return 0.5 if count > 2500 + 3000 * RESTARTS.stat().st_size else 0


def count_blocking():
    counts = []
    with kvorum.Client(ENDPOINTS, KEYSPACE, timeout=40) as client:
        for _ in range(1000):
            counts.append(client.incr("count"))
            time.sleep(pause_after(counts[-1]))
    return counts


async def count_in_task(client):
    counts = []
    for _ in range(1000):
        counts.append(await client.incr("count"))
        await asyncio.sleep(pause_after(counts[-1]))
    return counts


async def main():
    loop = asyncio.get_running_loop()
    async with kvorum.AsyncClient(ENDPOINTS, KEYSPACE, timeout=40) as client:
        threads = ThreadPoolExecutor(5)
        workers = [loop.run_in_executor(threads, count_blocking) for _ in range(5)]
        workers += [count_in_task(client) for _ in range(5)]
        counts = [count for part in await asyncio.gather(*workers) for count in part]
    assert sorted(counts) == list(range(1, 10_001))


asyncio.run(main())
