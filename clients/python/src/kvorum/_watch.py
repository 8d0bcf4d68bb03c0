"""Watches, which move to another node without losing or repeating a change."""

import asyncio
import collections
import math
import os
import time
import weakref
from typing import Literal

from google.protobuf.message import DecodeError

from ._arguments import Seconds, to_seconds
from ._cursor import Cursor
from ._errors import UnavailableError
from ._io import Io, backoff
from ._nodes import Nodes
from ._pool import Node
from ._proto import kv_pb2
from ._results import Event, decode_value
from ._stream import Stream

_PATIENCE = 5.0
"""A node sends a heartbeat every two seconds."""
_FIRST_OPEN_TIMEOUT = 1.0
_CLOSE_INTERVAL = 0.1
"""How often a waiting watch checks whether another thread or task has closed it."""


class AsyncWatch:
    """The committed changes of some keys: each once, and in order within its group.

    If no node serves it for the client's timeout, it raises `UnavailableError`. It can be used
    further after that, and after a cancellation.
    """

    def __init__(self, nodes: Nodes, io: Io, request: kv_pb2.WatchRequest, timeout: float) -> None:
        self._nodes = nodes
        self._io = io
        self._request = request
        self._timeout = timeout
        self._events: collections.deque[kv_pb2.WatchEvent] = collections.deque()
        self._cursor = Cursor(request.cursor)
        self._open_timeout = _FIRST_OPEN_TIMEOUT
        self._failing_since: float | None = None
        self._is_closed = False
        self._is_reading = False
        self._candidates: list[Node] = []
        """The node in use, and those that have not been tried since."""
        self._stream: Stream | None = None
        self._owner: object = None
        """The process and the event loop that have opened the stream."""

    @property
    def cursor(self) -> str:
        """The place after the events so far. A watch in any process can start from it."""
        return str(self._cursor)

    async def poll(self, timeout: Seconds = math.inf) -> Event | None:
        """The next change, or None if the timeout ends or the watch is closed first."""
        deadline = time.monotonic() + to_seconds(timeout)
        while not self._events:
            if not await self._receive(deadline):
                return None
        event = self._events.popleft()
        self._cursor.advance(event.position)
        return _decode_event(event, keys_only=self._request.keys_only)

    def close(self) -> None:
        self._is_closed = True
        # Otherwise the reader closes the connection, which must not vanish under it.
        if not self._is_reading:
            self._disconnect()

    def __aiter__(self) -> AsyncWatch:
        return self

    async def __anext__(self) -> Event:
        event = await self.poll()
        if event is None:
            raise StopAsyncIteration
        return event

    async def __aenter__(self) -> AsyncWatch:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    async def _open(self) -> None:
        """Waits for the first response, which fixes the start."""
        self._nodes.route(self._request.keyspace, None)
        try:
            if not await self._receive(time.monotonic() + self._timeout + _PATIENCE):
                raise UnavailableError("no node has started the watch in time")
        except BaseException:
            self.close()
            raise

    async def _receive(self, deadline: float) -> bool:
        """Takes the next response, and returns whether one has come in time."""
        self._is_reading = True
        try:
            return await self._receive_from_any_node(deadline)
        except asyncio.CancelledError:
            raise
        except BaseException:
            # An interrupt can come between a read and its decoding. The cursor is still right.
            self._disconnect()
            raise
        finally:
            self._is_reading = False
            if self._is_closed or self._nodes.is_closed:
                self.close()

    async def _receive_from_any_node(self, deadline: float) -> bool:
        pauses = backoff(0.05, 1)
        if self._owner != (os.getpid(), self._io.loop()):
            self._disconnect()
        while not self._is_closed and not self._nodes.is_closed:
            try:
                stream = self._stream or await self._connect()
                message = await stream.receive(min(deadline - time.monotonic(), _CLOSE_INTERVAL))
                if message is not None:
                    self._take(kv_pb2.WatchResponse.FromString(message))
                    return True
                if time.monotonic() - stream.heard_at >= _PATIENCE:
                    raise TimeoutError
            except DecodeError:
                self._fail_over(ConnectionError("the node has sent a malformed response"))
            except OSError as failure:
                self._fail_over(failure)
                await self._io.sleep(min(next(pauses), deadline - time.monotonic()))
            if time.monotonic() >= deadline:
                break
        return False

    async def _connect(self) -> Stream:
        now = time.monotonic()
        if not self._candidates:
            route = self._nodes.route(self._request.keyspace, self._request.key or None)
            self._candidates = route.in_order(now, for_leader=False)
        address = self._candidates[0].address
        request = self._request.SerializeToString()
        deadline = now + min(self._open_timeout, self._timeout)
        stream = await self._nodes.dialer.open_grpc(
            self._io, address, "Strong/Watch", request, deadline
        )
        self._owner = (os.getpid(), self._io.loop())
        self._close_stream = weakref.finalize(self, stream.link.close)
        self._close_stream.atexit = False
        self._stream = stream
        return stream

    def _disconnect(self) -> None:
        if self._stream is not None:
            self._stream = None
            self._close_stream()

    def _take(self, response: kv_pb2.WatchResponse) -> None:
        self._events.extend(response.events)
        if not response.events:
            self._cursor = Cursor(response.cursor)
        # The next node continues behind the events that are here already.
        self._request.cursor.CopyFrom(response.cursor)
        self._failing_since = None
        self._open_timeout = _FIRST_OPEN_TIMEOUT

    def _fail_over(self, failure: OSError) -> None:
        """Moves to the next node, or raises the error if that cannot help or has taken too long."""
        error = self._nodes.dialer.explain(self._candidates.pop(0).address, failure)
        if isinstance(failure, TimeoutError) and self._stream is None:
            # If all nodes are slow, one must get through in the end.
            self._open_timeout *= 2
        self._disconnect()
        if not isinstance(error, UnavailableError):
            raise error from None
        if self._failing_since is None:
            self._failing_since = time.monotonic()
        elif time.monotonic() - self._failing_since >= self._timeout:
            self._failing_since = None
            raise error from None


def _decode_event(event: kv_pb2.WatchEvent, *, keys_only: bool) -> Event:
    kind: Literal["put", "delete", "expire"] = "delete"
    if event.HasField("value"):
        kind = "put"
    elif event.type == event.EXPIRE:
        kind = "expire"
    value = decode_value(event.value)
    # A large string comes as its root. A large collection comes empty, which no stored one is.
    is_empty_collection = value.value_type != kv_pb2.VALUE_TYPE_STRING and not value.data
    omitted = kind == "put" and (keys_only or value.omitted or is_empty_collection)
    return Event(
        type=kind,
        key=event.key,
        value=value.data if kind == "put" and not omitted else None,
        omitted=omitted,
        value_type=value.value_type & ~kv_pb2.VALUE_TYPE_ROOT,
        expires_at=value.expires_at,
        version=event.version,
        ends_transaction=event.ends_transaction,
    )
