"""One stream to one node, which carries the requests of all threads and tasks."""

import itertools
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any

import grpc

from ._dialer import Dialer
from ._errors import RejectedError, UnavailableError, from_status
from ._proto import kv_pb2

MAX_MESSAGE_BYTES = (4 << 20) - (64 << 10)
"""A node ends the whole session at a message above 4 MiB. The rest is for the framing."""
_MAX_MESSAGE_REQUESTS = 1000
VERSIONS_PER_SECOND = 1000 << 16


def operation_of(request: kv_pb2.Request) -> Any:
    """The get, put or other message in a request. All have `timeout_ms` and `asked_ms`."""
    return getattr(request, request.WhichOneof("operation"))


@dataclass
class Call:
    request: kv_pb2.Request
    response: Future[kv_pb2.Response | None]
    """None if the session has ended first."""
    is_sent: bool = False


class Session:
    def __init__(self, dialer: Dialer, endpoint: str) -> None:
        self.endpoint = endpoint
        self.opened: Future[None] = Future()
        """Done once the node has accepted the session, or the session has failed."""
        self.failure: RejectedError | None = None
        self.process: int | None = None

        self._changed = threading.Condition()
        self._ids = itertools.count(1)
        self._calls: dict[int, Call] = {}
        self._unsent: dict[int, Call] = {}
        self._anchor: kv_pb2.Anchor | None = None
        self._anchor_offered = 0.0
        self._requested = time.monotonic()
        self._clock_start = self._requested
        self._channel = dialer.connect(endpoint)
        self._stream: Any = self._channel.stream_stream(
            "/kvorum.v1.Kv/Session",
            kv_pb2.SessionRequest.SerializeToString,
            kv_pb2.SessionResponse.FromString,
        )(self._messages(), metadata=dialer.headers())
        threading.Thread(
            target=self._run, args=[dialer], name="kvorum-session", daemon=True
        ).start()

    def start(self, request: kv_pb2.Request, since: float) -> Call:
        """Queues a copy of a request, whose timeout counts from `since`."""
        call = Call(kv_pb2.Request(), Future())
        call.request.CopyFrom(request)
        with self._changed:
            if self.failure is not None:
                call.response.set_result(None)
                return call
            call.request.id = next(self._ids)
            # With this, the node starts no write that was delayed beyond its timeout.
            operation_of(call.request).asked_ms = int((since - self._clock_start) * 1000)
            self._calls[call.request.id] = self._unsent[call.request.id] = call
            self._changed.notify()
        return call

    def forget(self, call: Call) -> None:
        """Afterwards, `is_sent` is final."""
        with self._changed:
            self._calls.pop(call.request.id, None)
            self._unsent.pop(call.request.id, None)

    def anchor(self) -> kv_pb2.Anchor | None:
        """The anchor for a write that starts now, if the node offers one."""
        with self._changed:
            if self._anchor is None:
                return None
            elapsed = int((time.monotonic() - self._anchor_offered) * VERSIONS_PER_SECOND)
            return kv_pb2.Anchor(epoch=self._anchor.epoch, version=self._anchor.version + elapsed)

    def close(self) -> None:
        self._stream.cancel()

    def _messages(self) -> Iterator[kv_pb2.SessionRequest]:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._unsent or self.failure)
                if self.failure is not None:
                    return
                message = self._take_unsent()
            yield message

    def _take_unsent(self) -> kv_pb2.SessionRequest:
        message = kv_pb2.SessionRequest()
        size = 0
        for call in list(itertools.islice(self._unsent.values(), _MAX_MESSAGE_REQUESTS)):
            size += call.request.ByteSize()
            if message.requests and size > MAX_MESSAGE_BYTES:
                break
            del self._unsent[call.request.id]
            call.is_sent = True
            message.requests.append(call.request)
        return message

    def _run(self, dialer: Dialer) -> None:
        failure: RejectedError = UnavailableError(f"{self.endpoint} has ended the session")
        try:
            headers = dict(self._stream.initial_metadata() or ())
            if not dialer.accepts(headers):
                failure = UnavailableError(f"{self.endpoint} is not ready, or in another cluster")
                return
            # Without this header, the stream has failed, and reading it tells why.
            if "kvorum-process" in headers:
                self._accept(headers)
            for message in self._stream:
                self._receive(message)
        except grpc.RpcError as status:
            failure = from_status(status, self.endpoint)
        finally:
            self._end(failure)

    def _accept(self, headers: dict[str, str]) -> None:
        self.process = int(headers["kvorum-process"])
        # The node's clock has started during the handshake. Until a request has calibrated it,
        # counting from the end of that makes requests look older than they are, never newer.
        self._clock_start = time.monotonic()
        if "kvorum-anchor" in headers:
            epoch, version = headers["kvorum-anchor"].split(".")
            self._anchor = kv_pb2.Anchor(epoch=int(epoch), version=int(version))
            self._anchor_offered = time.monotonic()
        self.opened.set_result(None)

    def _receive(self, message: kv_pb2.SessionResponse) -> None:
        with self._changed:
            self._clock_start = self._requested
            if message.HasField("anchor"):
                self._anchor = message.anchor
                self._anchor_offered = time.monotonic()
            for response in message.responses:
                if call := self._calls.pop(response.id, None):
                    call.response.set_result(response)

    def _end(self, failure: RejectedError) -> None:
        with self._changed:
            self.failure = failure
            for call in self._calls.values():
                call.response.set_result(None)
            self._changed.notify()
        if not self.opened.done():
            self.opened.set_result(None)
        self._channel.close()
