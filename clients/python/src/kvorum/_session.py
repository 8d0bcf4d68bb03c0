"""A session with one node. One call uses it at a time, so no thread or task has to read it."""

import time

from google.protobuf.message import DecodeError

from ._dialer import Address
from ._proto import kv_pb2
from ._stream import Stream

MAX_MESSAGE_BYTES = (4 << 20) - (64 << 10)
"""A node ends the session at a message above 4 MiB. The rest is for the fields of each attempt."""
VERSIONS_PER_SECOND = 1000 << 16
PROBE_ID = (1 << 64) - 1
_PROBE = kv_pb2.SessionRequest(requests=[kv_pb2.Request(id=PROBE_ID)]).SerializeToString()
"""A request without an operation, which a running node answers at once."""


class Session:
    """Its methods raise `OSError` once it has ended."""

    def __init__(self, stream: Stream, requested: float) -> None:
        """The node has accepted `stream`, which was requested at the given time."""
        headers = stream.framing.headers or {}
        now = time.monotonic()
        self.peer = Address(*stream.link.peer)
        self.process = int(headers.get("kvorum-process", 0))
        self.handshake = now - requested
        """How long the node took to accept the session: a few round trips."""
        self.sent_at = now
        self._stream = stream
        self._requested = requested
        # The node's clock has started during the handshake. Until a request has calibrated it,
        # counting from the end of that makes requests look older than they are, never newer.
        self._clock_start = now
        self._probed_at = 0.0
        self._anchor: kv_pb2.Anchor | None = None
        self._anchor_offered = now
        if "kvorum-anchor" in headers:
            epoch, version = headers["kvorum-anchor"].split(".")
            self._anchor = kv_pb2.Anchor(epoch=int(epoch), version=int(version))

    def asked_ms(self, now: float) -> int:
        """With this in a request, the node starts no write that was delayed beyond its timeout."""
        return int((now - self._clock_start) * 1000)

    def anchor(self, now: float) -> tuple[int, int] | None:
        """The epoch and the version of the anchor for a new write, if the node offers one."""
        if self._anchor is None:
            return None
        elapsed = int((now - self._anchor_offered) * VERSIONS_PER_SECOND)
        return self._anchor.epoch, self._anchor.version + elapsed

    async def send(self, message: kv_pb2.SessionRequest, now: float, seconds: float) -> None:
        self.sent_at = now
        await self._stream.send(message.SerializeToString(), seconds)

    async def receive(self, seconds: float) -> kv_pb2.SessionResponse | None:
        data = await self._stream.receive(seconds)
        if data is None:
            return None
        try:
            message = kv_pb2.SessionResponse.FromString(data)
        except DecodeError as error:
            raise ConnectionError("the node has sent a malformed response") from error
        if message.HasField("anchor"):
            self._anchor = message.anchor
            self._anchor_offered = time.monotonic()
        return message

    def note_calibrated(self) -> None:
        """Call it once the node has answered a request with `asked_ms`."""
        self._clock_start = self._requested

    async def is_open(self) -> bool:
        """Reads what has arrived while the session was idle, without waiting."""
        try:
            while await self.receive(0) is not None:
                pass
        except OSError:
            return False
        return True

    async def probe(self, now: float, seconds: float) -> None:
        """Asks for a sign of life, unless the node still owes one."""
        if self.silence(now) is None:
            self._probed_at = self.sent_at = now
            await self._stream.send(_PROBE, seconds)

    def silence(self, now: float) -> float | None:
        """For how long the node has sent nothing since a probe; None if it has sent something."""
        return now - self._probed_at if self._probed_at > self._stream.heard_at else None

    def close(self) -> None:
        self._stream.link.close()
