"""The two ways to wait. All logic is written once, as coroutines that wait only through these.

With `BlockingWaiter`, such a coroutine never suspends, so `finish` runs it without an event loop.
"""

import asyncio
import concurrent.futures
import contextlib
import random
import time
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future
from typing import Any, Protocol, cast

Worker = Callable[[], Coroutine[Any, Any, None]]


class Waiter(Protocol):
    async def wait(self, future: Future[Any], seconds: float) -> None:
        """Returns when the future is done or the time is up. It never cancels the future."""

    async def sleep(self, seconds: float) -> None: ...

    async def run_copies(self, worker: Worker, copies: int) -> None:
        """Runs copies of a worker concurrently, until all have ended."""

    def run(self, coroutine: Coroutine[Any, Any, None]) -> None:
        """Runs a coroutine to its end, on a thread that has no event loop."""


class AsyncWaiter:
    async def wait(self, future: Future[Any], seconds: float) -> None:
        if future.done():
            return
        loop = asyncio.get_running_loop()
        woken = asyncio.Event()

        def wake(_: object) -> None:
            # The loop may have been closed since.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(woken.set)

        future.add_done_callback(wake)
        timer = loop.call_later(seconds, woken.set)
        try:
            await woken.wait()
        finally:
            timer.cancel()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def run_copies(self, worker: Worker, copies: int) -> None:
        await asyncio.gather(*(worker() for _ in range(copies)))

    def run(self, coroutine: Coroutine[Any, Any, None]) -> None:
        asyncio.run(coroutine)


class BlockingWaiter:
    async def wait(self, future: Future[Any], seconds: float) -> None:
        with contextlib.suppress(concurrent.futures.TimeoutError):
            future.exception(seconds)

    async def sleep(self, seconds: float) -> None:
        time.sleep(max(seconds, 0))

    async def run_copies(self, worker: Worker, copies: int) -> None:
        threads = concurrent.futures.ThreadPoolExecutor(max(copies, 1), "kvorum-batch")
        running = [threads.submit(finish, worker()) for _ in range(copies)]
        threads.shutdown(wait=False)
        for future in running:
            future.result()

    def run(self, coroutine: Coroutine[Any, Any, None]) -> None:
        finish(coroutine)


def finish[T](coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("the coroutines of a blocking client never suspend")


def backoff(first: float, longest: float) -> Iterator[float]:
    """Growing pauses with full jitter."""
    limit = first
    while True:
        yield random.uniform(0, limit)
        limit = min(2 * limit, longest)
