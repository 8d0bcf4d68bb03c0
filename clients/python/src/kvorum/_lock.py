"""A lock is a key with a TTL, whose value names its holder, as in `kvctl lock` and in Rust."""

import contextlib
import itertools
import os
import secrets
import time
from typing import TYPE_CHECKING

from ._errors import ContendedError, Error, IndeterminateError, LockLostError, UnavailableError
from ._waiting import Waiter, backoff

if TYPE_CHECKING:
    from ._client import AsyncClient

_TRUSTED_SHARE = 0.9
"""The rest of the TTL allows for clocks that run at different speeds."""


class AsyncLock:
    """A lock with a TTL and a fencing token. Each thread or task needs an object of its own."""

    def __init__(
        self, client: "AsyncClient", waiter: Waiter, name: bytes, ttl: float, wait: float
    ) -> None:
        if not 0.1 <= ttl <= 86_400:
            raise ValueError(f"the TTL of a lock must be from 0.1 s to a day, not {ttl} s")
        self.token = 0
        """Higher for each new holder. A resource that refuses lower ones is safe from pauses."""
        self._client = client
        self._waiter = waiter
        self._name = name
        self._ttl = ttl
        self._wait = wait
        self._holder: str | None = None
        self._renewed = 0.0

    async def acquire(self) -> None:
        """Waits for the lock. Raises `ContendedError` if others keep it for all of the wait."""
        if self._holder is not None:
            raise RuntimeError("this object holds its lock already; release it first")
        deadline = time.monotonic() + self._wait
        pauses = backoff(0.01, 0.25)
        prefix = f"lock-{secrets.token_hex(16)}"
        for attempt in itertools.count(1):
            # No two attempts write the same value, so a key that has it was held without a break.
            holder = f"{prefix}-{attempt} since {time.time() * 1000:.0f} by process {os.getpid()}"
            self._renewed = time.monotonic()
            result = await self._client.compare_and_set(self._name, None, holder, ttl=self._ttl)
            # A slow request may have used up the TTL.
            if result and self._time_left() > 0:
                self._holder = holder
                self.token = result.version
                return
            if time.monotonic() >= deadline:
                raise ContendedError(f"the lock {self._name!r} was not free within {self._wait} s")
            await self._waiter.sleep(next(pauses))

    async def renew(self) -> None:
        """Starts the TTL again. Raises `LockLostError` if it had ended."""
        await self._renew(self._held_as(), None)

    async def keep_alive(self) -> None:
        """Renews the lock until it is released. Raises `LockLostError` once it may have expired."""
        holder = self._holder
        while holder is not None and self._holder == holder:
            if self._time_left() <= 0:
                raise LockLostError(f"the lock {self._name!r} could not be renewed within its TTL")
            if time.monotonic() - self._renewed >= self._ttl / 3:
                with contextlib.suppress(UnavailableError, IndeterminateError):
                    await self._renew(holder, max(self._time_left() / 2, 0.001))
            await self._waiter.sleep(min(self._ttl / 20, 0.1))

    async def release(self) -> None:
        """Raises `LockLostError` if the lock had expired."""
        holder = self._held_as()
        self._holder = None
        if not await self._client.compare_and_set(self._name, holder, None):
            raise self._lost()

    async def __aenter__(self) -> "AsyncLock":
        await self.acquire()
        return self

    async def __aexit__(self, exception_type: object, *_: object) -> None:
        try:
            await self.release()
        except Error:
            # The block's own exception matters more, and the TTL frees the lock.
            if exception_type is None:
                raise

    async def _renew(self, holder: str, timeout: float | None) -> None:
        started = time.monotonic()
        if await self._client.compare_and_set(
            self._name, holder, holder, ttl=self._ttl, timeout=timeout
        ):
            self._renewed = started
        elif self._holder == holder:
            raise self._lost()

    def _held_as(self) -> str:
        if self._holder is None:
            raise RuntimeError("the lock is not held; use `with` or `acquire` first")
        return self._holder

    def _time_left(self) -> float:
        return self._renewed + self._ttl * _TRUSTED_SHARE - time.monotonic()

    def _lost(self) -> LockLostError:
        return LockLostError(f"the lock {self._name!r} has expired; renew it, or raise its TTL")
