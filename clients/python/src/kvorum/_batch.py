"""Divides a batch into messages, and gathers its results."""

from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Any

from ._arguments import Data, to_bytes
from ._errors import BatchError, Error, InvalidRequestError, UnavailableError
from ._retry import Outcome
from ._session import MAX_MESSAGE_BYTES

_MAX_REQUESTS = 1000
"""A node admits 1,024 small requests of a session at a time."""
_FIELDS_BYTES = 256
"""An upper bound for the fields of a request, apart from its key, its value and its context."""


def to_keys(keys: Iterable[Data]) -> list[bytes]:
    # A string would be taken for a key for each of its letters.
    if isinstance(keys, str):
        raise TypeError("a batch takes a list of keys, not one key")
    return [key.encode() if isinstance(key, str) else to_bytes(key) for key in keys]


def too_large(size: int) -> InvalidRequestError:
    return InvalidRequestError(f"the request has {size} bytes, about 4 MiB or more; split it")


async def run_batch(
    keys: list[bytes],
    payloads: list[bytes] | None,
    send: Callable[[int, int], Awaitable[list[Outcome]]],
) -> list[Outcome]:
    """Calls `send` with the start and the end of each message. Only writes have `payloads`."""
    outcomes: list[Outcome] = []
    for start, end, size in _messages(keys, payloads):
        if size > MAX_MESSAGE_BYTES:
            outcomes.append(too_large(size))
            continue
        answered = await send(start, end)
        outcomes += answered
        # Each further message could take the whole timeout too.
        if end < len(keys) and any(isinstance(outcome, UnavailableError) for outcome in answered):
            why = "this key was not tried, because the cluster was unavailable"
            outcomes += [UnavailableError(why)] * (len(keys) - end)
            break
    return outcomes


def _messages(keys: list[bytes], payloads: list[bytes] | None) -> Iterator[tuple[int, int, int]]:
    """The start, the end and the size of each message."""
    if payloads is None and 0 < len(keys) <= _MAX_REQUESTS:
        total = sum(map(len, keys)) + _FIELDS_BYTES * len(keys)
        if total <= MAX_MESSAGE_BYTES:
            yield 0, len(keys), total
            return
    start = 0
    total = 0
    written: set[bytes] = set()
    for index, key in enumerate(keys):
        size = _FIELDS_BYTES + len(key) + (len(payloads[index]) if payloads else 0)
        is_full = index - start == _MAX_REQUESTS or total + size > MAX_MESSAGE_BYTES
        # The requests of a message run in any order, so a key's next write needs the next message.
        if index > start and (is_full or key in written):
            yield start, index, total
            start = index
            total = 0
            written.clear()
        total += size
        if payloads:
            written.add(key)
    if keys:
        yield start, len(keys), total


def unless_failed(results: list[Any]) -> list[Any]:
    """Raises `BatchError` if any of the results is an error."""
    errors = [result for result in results if isinstance(result, Error)]
    if errors:
        failure = BatchError(
            f"{len(errors)} of {len(results)} keys failed, the first with: {errors[0]}"
        )
        failure.results = results
        raise failure from errors[0]
    return results
