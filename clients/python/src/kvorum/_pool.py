"""One node, and the sessions with it that one process or event loop has."""

import time

from ._dialer import Address, Dialer
from ._io import Io
from ._lateness import Lateness
from ._session import Session

MAX_SESSIONS = 32
"""Further calls to a node wait for one of its sessions."""
_MAX_IDLE = 20.0
"""A node closes a connection after 30 s of silence, which no request should cross."""
_GRPC_MEMORY = 60.0
"""After this time, an endpoint that lacked the raw TCP transport is asked for it again."""
_RECOVERY_INTERVAL = 0.05


class Node:
    def __init__(self, address: Address) -> None:
        self.address = address
        self.peer: Address | None = None
        """The IP address to which `address` has last led."""
        self.lateness = Lateness()
        self.needs_grpc_until = 0.0


class Pool:
    def __init__(self, io: Io, dialer: Dialer, node: Node) -> None:
        self.slots = io.slots(MAX_SESSIONS)
        self._io = io
        self._dialer = dialer
        self._node = node
        self._idle: list[Session] = []
        self._silent: list[Session] = []
        """At most one session that a call has left because its probe went unanswered."""
        self._next_check = 0.0
        self._is_closed = False

    async def take(self, deadline: float, *, for_write: bool) -> Session:
        """An idle session or a new one. The caller holds a slot. Raises `OSError`."""
        while session := _pop(self._idle):
            try:
                # A write on a connection that has ended meanwhile would become indeterminate.
                is_fresh = time.monotonic() - session.sent_at < _MAX_IDLE
                if is_fresh and (not for_write or await session.is_open()):
                    return session
            except BaseException:
                session.close()
                raise
            session.close()
        return await self._open(deadline)

    def give_back(self, session: Session) -> None:
        """Takes a session on which all requests have been answered."""
        self._idle.append(session)
        if self._is_closed:
            self.discard_idle()

    def keep_silent(self, session: Session) -> None:
        """Takes a session with an unanswered probe, whose answer will show the node's recovery."""
        self._silent.append(session)
        while len(self._silent) > (0 if self._is_closed else 1) and (extra := _pop(self._silent)):
            extra.close()

    async def check_recovery(self, now: float, patience: float) -> None:
        """Updates the lateness of a node that calls avoid, without waiting for it."""
        if now < self._next_check or not (session := _pop(self._silent)):
            return
        self._next_check = now + _RECOVERY_INTERVAL
        try:
            is_open = await session.is_open()
        except BaseException:
            session.close()
            raise
        silence = session.silence(now)
        if is_open and silence is not None and silence < _MAX_IDLE:
            self._node.lateness.on_overdue(now - silence, now, patience)
            self.keep_silent(session)
            return
        if silence is None:
            self._node.lateness.on_answer(now)
        session.close()

    def discard_idle(self) -> None:
        while session := _pop(self._idle):
            session.close()

    def close(self) -> None:
        self._is_closed = True
        self.discard_idle()
        while session := _pop(self._silent):
            session.close()

    async def _open(self, deadline: float) -> Session:
        node = self._node
        requested = time.monotonic()
        stream = None
        lacks_raw = False
        if requested >= node.needs_grpc_until:
            stream = await self._dialer.open_raw(self._io, node.address, deadline)
            lacks_raw = stream is None
        if stream is None:
            requested = time.monotonic()
            stream = await self._dialer.open_grpc(
                self._io, node.address, "Kv/Session", None, deadline
            )
        if lacks_raw:
            node.needs_grpc_until = requested + _GRPC_MEMORY
        session = Session(stream, requested)
        node.peer = session.peer
        return session


def _pop(sessions: list[Session]) -> Session | None:
    """Needs no lock, because `pop` is atomic."""
    try:
        return sessions.pop()
    except IndexError:
        return None
