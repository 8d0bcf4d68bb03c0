"""Watches, which move to another node without losing or repeating a change."""

import collections
import math
import queue
import threading
import time
import weakref
from concurrent.futures import Future
from typing import Any, Literal

import grpc

from ._arguments import Seconds, to_seconds
from ._cursor import Cursor
from ._errors import RejectedError, UnavailableError, from_status
from ._nodes import Nodes
from ._proto import kv_pb2
from ._results import Event, decode_value
from ._waiting import backoff

_FIRST_PATIENCE = 5.0
"""A node sends a heartbeat every two seconds."""
_Received = Future[kv_pb2.WatchResponse | RejectedError]


class _Stream:
    """A watch on one node. Its thread reads one response at a time, when it is asked to."""

    def __init__(self, nodes: Nodes, request: kv_pb2.WatchRequest) -> None:
        self.endpoint = nodes.current()
        self._dialer = nodes.dialer
        self._channel = nodes.dialer.connect(self.endpoint)
        self._call: Any = self._channel.unary_stream(
            "/kvorum.v1.Strong/Watch",
            kv_pb2.WatchRequest.SerializeToString,
            kv_pb2.WatchResponse.FromString,
        )(request, metadata=nodes.dialer.headers())
        self._wanted: queue.SimpleQueue[_Received | None] = queue.SimpleQueue()
        self.read_next()
        threading.Thread(target=self._run, name="kvorum-watch", daemon=True).start()

    def read_next(self) -> None:
        self.next: _Received = Future()
        self.waiting_since = time.monotonic()
        self._wanted.put(self.next)

    def close(self) -> None:
        self._call.cancel()
        self._wanted.put(None)

    def _run(self) -> None:
        with self._channel:
            if not self._dialer.accepts(dict(self._call.initial_metadata() or ())):
                self._call.cancel()
            ended = UnavailableError(f"{self.endpoint} has ended the watch")
            while wanted := self._wanted.get():
                try:
                    wanted.set_result(next(self._call, ended))
                except grpc.RpcError as status:
                    wanted.set_result(from_status(status, self.endpoint))


class AsyncWatch:
    """The committed changes of some keys: each once, and in order within its group.

    If no node serves it for the client's timeout, it raises `UnavailableError`. It can be used
    further after that, and after a cancellation.
    """

    def __init__(self, nodes: Nodes, request: kv_pb2.WatchRequest, timeout: float) -> None:
        self._nodes = nodes
        self._request = request
        self._timeout = timeout
        self._events: collections.deque[kv_pb2.WatchEvent] = collections.deque()
        self._cursor = Cursor(request.cursor)
        self._patience = _FIRST_PATIENCE
        self._failing_since: float | None = None
        self._is_closed = False
        self._connect()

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
        return _decode_event(event)

    def close(self) -> None:
        self._is_closed = True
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
        try:
            if not await self._receive(time.monotonic() + self._timeout + _FIRST_PATIENCE):
                raise UnavailableError(f"{self._stream.endpoint} has not started the watch in time")
        except BaseException:
            self.close()
            raise

    def _connect(self) -> None:
        self._stream = _Stream(self._nodes, self._request)
        self._disconnect = weakref.finalize(self, self._stream.close)
        self._disconnect.atexit = False

    async def _receive(self, deadline: float) -> bool:
        """Takes the next response, and returns whether one has come in time."""
        pauses = backoff(0.05, 1)
        while not self._is_closed and not self._nodes.is_closed:
            stream = self._stream
            silent_at = stream.waiting_since + self._patience
            await self._nodes.waiter.wait(stream.next, min(deadline, silent_at) - time.monotonic())
            if stream.next.done():
                received = stream.next.result()
            elif deadline < silent_at:
                return False
            else:
                received = UnavailableError(f"{stream.endpoint} sends no heartbeats")
                # A large response on a slow link must get through in the end.
                self._patience *= 1.5
            if isinstance(received, kv_pb2.WatchResponse):
                self._take(received)
                return True
            if not isinstance(received, UnavailableError):
                raise received
            await self._nodes.waiter.sleep(min(next(pauses), deadline - time.monotonic()))
            if not self._is_closed and not self._nodes.is_closed:
                self._fail_over(received)
        self.close()
        return False

    def _take(self, response: kv_pb2.WatchResponse) -> None:
        self._events.extend(response.events)
        if not response.events:
            self._cursor = Cursor(response.cursor)
        # The next node continues behind the events that are here already.
        self._request.cursor.CopyFrom(response.cursor)
        if response.events or self._failing_since is None:
            self._patience = _FIRST_PATIENCE
        self._failing_since = None
        self._stream.read_next()

    def _fail_over(self, failure: UnavailableError) -> None:
        self._disconnect()
        self._nodes.leave(self._stream.endpoint)
        self._connect()
        if self._failing_since is None:
            self._failing_since = time.monotonic()
        elif time.monotonic() - self._failing_since >= self._timeout:
            self._failing_since = None
            raise failure


def _decode_event(event: kv_pb2.WatchEvent) -> Event:
    kind: Literal["put", "delete", "expire"] = "delete"
    if event.HasField("value"):
        kind = "put"
    elif event.type == event.EXPIRE:
        kind = "expire"
    value = decode_value(event.value)
    return Event(
        type=kind,
        key=event.key,
        value=value.data if kind == "put" else None,
        value_type=value.value_type,
        expires_at=value.expires_at,
        version=event.version,
        ends_transaction=event.ends_transaction,
    )
