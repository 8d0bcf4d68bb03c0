"""Runs the independent calls of a batch concurrently."""

import collections
from collections.abc import Awaitable, Callable, Iterable
from typing import cast

from ._arguments import Data, to_bytes
from ._errors import BatchError, Error, UnavailableError
from ._waiting import Waiter

_CONCURRENCY = 32


def to_keys(keys: Iterable[Data]) -> list[bytes]:
    # A string would be taken for a key for each of its letters.
    if isinstance(keys, str):
        raise TypeError("a batch takes a list of keys, not one key")
    return [to_bytes(key) for key in keys]


async def run_batch[T](
    waiter: Waiter, keys: list[bytes], call: Callable[[int], Awaitable[T]]
) -> list[T]:
    """Makes the call for each index of `keys`. Those of the same key run in order."""
    by_key = collections.defaultdict(list)
    for index, key in enumerate(keys):
        by_key[key].append(index)
    waiting = collections.deque(by_key.values())
    skipped = UnavailableError("this key was not tried, because the cluster was unavailable")
    results: list[object] = [skipped] * len(keys)

    async def work() -> None:
        while True:
            try:
                indexes = waiting.popleft()
            except IndexError:
                return
            for index in indexes:
                try:
                    results[index] = await call(index)
                except UnavailableError as error:
                    # Each further key could take the whole timeout too.
                    results[index] = error
                    return
                except Error as error:
                    results[index] = error

    try:
        await waiter.run_copies(work, min(len(waiting), _CONCURRENCY))
    finally:
        # After an interrupt, the workers start no more keys.
        waiting.clear()
    errors = [result for result in results if isinstance(result, Error)]
    if errors:
        failure = BatchError(
            f"{len(errors)} of {len(keys)} keys failed, the first with: {errors[0]}"
        )
        failure.results = results
        raise failure from errors[0]
    return cast(list[T], results)
