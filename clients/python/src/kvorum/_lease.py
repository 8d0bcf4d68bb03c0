"""A lock from its acquisition on: its renewals, and what its holder knows about it.

A renewal compares the holder's value. So one that succeeds proves that the lock was held without a
break, and one that arrives after the release changes nothing.
"""

import threading
import time
from typing import TYPE_CHECKING

from ._errors import Error, LockLostError
from ._io import finish

if TYPE_CHECKING:
    from ._client import AsyncClient

_TRUSTED_SHARE = 0.9
"""The rest of the TTL allows for clocks that run at different speeds."""


class Lease:
    def __init__(self, client: AsyncClient, name: bytes, holder: str, ttl: float) -> None:
        """Create it before the request that acquires the lock, when the TTL has not begun."""
        self.holder = holder
        """The key's value while the lock is held."""
        self.is_taken = False
        """Whether a renewal has found the key missing or changed, which is final."""
        self.pause = min(ttl / 20, 0.1)
        """The seconds between two attempts to renew."""
        self._client = client
        self._name = name
        self._ttl = ttl
        self._renewed = time.monotonic()
        self._failure: Exception | None = None
        self._ended = threading.Event()

    @property
    def is_held(self) -> bool:
        return not self.is_taken and time.monotonic() < self._renewed + self._ttl * _TRUSTED_SHARE

    @property
    def has_ended(self) -> bool:
        return self._ended.is_set()

    def end(self) -> None:
        """Stops the renewals."""
        self._ended.set()

    def loss(self) -> LockLostError:
        """The error for a holder that has lost the lock."""
        if self._failure is not None:
            why = f"could not be renewed within its TTL: {self._failure}"
        else:
            why = "has expired, or its key was changed"
        return LockLostError(f"the lock {self._name!r} {why}")

    async def renew(self) -> None:
        await self._renew_with(self._client, None)

    async def _renew_with(self, client: AsyncClient, timeout: float | None) -> None:
        started = time.monotonic()
        if await client.compare_and_set(
            self._name, self.holder, self.holder, ttl=self._ttl, timeout=timeout
        ):
            # The holder's own renewal and the thread's may end in either order.
            self._renewed = max(self._renewed, started)
            self._failure = None
        elif not self.has_ended:
            self.is_taken = True

    async def renew_if_due(self, client: AsyncClient | None = None) -> None:
        """Renews after a third of the TTL, and keeps a failure for `loss`."""
        if self._seconds_until_due() > 0:
            return
        try:
            # A renewal that hangs must leave time for another.
            await self._renew_with(client or self._client, self._ttl / 4)
        except Error as error:
            self._failure = error

    def renew_in_background(self) -> None:
        """Uses a thread also for asyncio, so that a holder that blocks its loop keeps the lock."""
        threading.Thread(target=self._keep_renewing, name="kvorum-lock", daemon=True).start()

    def _keep_renewing(self) -> None:
        client = self._client._blocking()
        # This goes on when `is_held` has become false. The holder may still be at work, and a late
        # renewal that succeeds keeps a second holder out.
        while not self.is_taken:
            if self._ended.wait(max(self._seconds_until_due(), self.pause)):
                return
            try:
                finish(self.renew_if_due(client))
            except RuntimeError as error:
                # The client is closed.
                self._failure = error
                return

    def _seconds_until_due(self) -> float:
        return self._renewed + self._ttl / 3 - time.monotonic()
