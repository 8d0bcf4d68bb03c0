"""A lock is a key with a TTL, whose value names its holder, as in `kvctl lock` and in Rust."""

import contextlib
import itertools
import os
import secrets
import time
import weakref
from typing import TYPE_CHECKING

from ._errors import ContendedError, Error
from ._io import backoff
from ._lease import Lease
from ._retry import Call

if TYPE_CHECKING:
    from ._client import AsyncClient


class AsyncLock:
    """A lock with a TTL and a fencing token. Each thread or task needs an object of its own.

    A thread renews the lock until it is released, its client is closed, or this object is garbage.
    In the last two cases it stays taken until its TTL ends.
    """

    def __init__(
        self,
        client: AsyncClient,
        name: bytes,
        *,
        ttl: float,
        wait: float,
        auto_renew: bool,
    ) -> None:
        if not 0.1 <= ttl <= 86_400:
            raise ValueError(f"the TTL of a lock must be from 0.1 s to a day, not {ttl} s")
        self.token = 0
        """Higher for each new holder. A resource that refuses lower ones is safe from pauses."""
        self._client = client
        self._io = client._io
        self._name = name
        self._ttl = ttl
        self._wait = wait
        self._auto_renew = auto_renew
        self._lease: Lease | None = None

    @property
    def is_held(self) -> bool:
        """False once the lock may have expired. Long work should check this between its steps."""
        lease = self._lease
        return lease is not None and lease.is_held

    async def acquire(self) -> None:
        """Waits for the lock. Raises `ContendedError` if others keep it for all of the wait.

        If the call is cancelled or interrupted, it first releases what it may have taken.
        """
        if self._lease is not None:
            raise RuntimeError("this object holds its lock already; release it first")
        deadline = time.monotonic() + self._wait
        pauses = backoff(0.01, 0.25)
        prefix = f"lock-{secrets.token_hex(16)}"
        for attempt in itertools.count(1):
            # No two attempts write the same value, so a key that has it was held without a break.
            holder = f"{prefix}-{attempt} since {time.time() * 1000:.0f} by process {os.getpid()}"
            lease = Lease(self._client, self._name, holder, self._ttl)
            call = self._client._compare_call(self._name, None, holder, ttl=self._ttl)
            try:
                result = (await call.run_one()).compare_and_set
                # A slow request may have used up the TTL.
                if result.applied and lease.is_held:
                    self._hold(lease, result.version)
                    return
            except Error, GeneratorExit:
                raise
            except BaseException:
                self._lease = None
                await self._io.run_shielded(self._abandon(lease, call))
                raise
            if time.monotonic() >= deadline:
                raise ContendedError(f"the lock {self._name!r} was not free within {self._wait} s")
            await self._io.sleep(next(pauses))

    async def renew(self) -> None:
        """Starts the TTL again. Raises `LockLostError` if it had ended."""
        lease = self._current_lease()
        await lease.renew()
        if lease.is_taken:
            raise lease.loss()

    async def keep_alive(self) -> None:
        """Returns when the lock is released, and raises `LockLostError` once it may have expired.

        Meanwhile the lock is renewed, even without `auto_renew`.
        """
        lease = self._lease
        while lease is not None and not lease.has_ended:
            if not lease.is_held:
                raise lease.loss()
            if not self._auto_renew:
                await lease.renew_if_due()
            await self._io.sleep(lease.pause)

    async def release(self) -> None:
        """Raises `LockLostError` if the lock had expired."""
        lease = self._current_lease()
        self._lease = None
        self._end_lease.detach()
        lease.end()
        try:
            released = await self._client.compare_and_set(self._name, lease.holder, None)
        except Error, GeneratorExit:
            raise
        except BaseException:
            await self._io.run_shielded(self._abandon(lease, None))
            raise
        if not released:
            raise lease.loss()

    async def __aenter__(self) -> AsyncLock:
        await self.acquire()
        return self

    async def __aexit__(self, exception_type: object, *_: object) -> None:
        try:
            await self.release()
        except Error:
            # The block's own exception matters more, and the TTL frees the lock.
            if exception_type is None:
                raise

    def _hold(self, lease: Lease, token: int) -> None:
        if self._auto_renew:
            lease.renew_in_background()
        # Nobody can release the lock after this object is gone, so it must then expire.
        self._end_lease = weakref.finalize(self, lease.end)
        self._end_lease.atexit = False
        self._lease = lease
        self.token = token

    async def _abandon(self, lease: Lease, acquisition: Call | None) -> None:
        """Frees the lock after an interruption. If that fails, its TTL does."""
        lease.end()
        # A closed client raises `RuntimeError`.
        with contextlib.suppress(Error, RuntimeError):
            if acquisition is not None:
                # The interrupted write may still be on its way, and would take the lock after the
                # delete. Its retry gives the final outcome.
                await acquisition.settle()
            await self._client.compare_and_set(self._name, lease.holder, None)

    def _current_lease(self) -> Lease:
        if self._lease is None:
            raise RuntimeError("the lock is not held; use `with` or `acquire` first")
        return self._lease
