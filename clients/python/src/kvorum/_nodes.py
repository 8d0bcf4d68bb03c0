"""The nodes of a client. It stays with one until that fails, and then moves to the next."""

import os
import random
import threading
import weakref

from ._dialer import Dialer
from ._session import Session
from ._waiting import AsyncWaiter, Waiter


class Nodes:
    def __init__(self, endpoints: list[str], dialer: Dialer) -> None:
        self.endpoints = list(dict.fromkeys(endpoints))
        self.dialer = dialer
        self.waiter: Waiter = AsyncWaiter()
        self.newest_version = 0
        """The highest version that the anchor of a write should follow."""

        self._lock = threading.Lock()
        self._current = 0
        self._process_id: int | None = None
        self._sessions: dict[str, Session] = {}
        self._close = weakref.finalize(self, _close_all, self._sessions)
        self._close.atexit = False

    def current(self) -> str:
        """The endpoint for the next request."""
        if not self._close.alive:
            raise RuntimeError("the client is closed")
        if self._process_id is None:
            self._process_id = os.getpid()
            # Clients spread over the nodes, even if they were created before a fork.
            self._current = random.randrange(len(self.endpoints))
        if self._process_id != os.getpid():
            raise RuntimeError("gRPC does not survive a fork; send the first request after it")
        return self.endpoints[self._current]

    def leave(self, endpoint: str) -> None:
        """Moves on from a node that has failed, unless another call has done so."""
        with self._lock:
            if self.endpoints[self._current] == endpoint:
                self._current = (self._current + 1) % len(self.endpoints)

    def session(self, endpoint: str) -> Session:
        with self._lock:
            session = self._sessions.get(endpoint)
            if session is None or session.failure is not None:
                session = self._sessions[endpoint] = Session(self.dialer, endpoint)
            return session

    @property
    def is_closed(self) -> bool:
        return not self._close.alive

    def close(self) -> None:
        with self._lock:
            self._close()


def _close_all(sessions: dict[str, Session]) -> None:
    for session in sessions.values():
        session.close()
