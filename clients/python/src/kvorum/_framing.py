"""The two encodings of a call's headers, messages and status on a connection, without I/O.

Sessions use the raw TCP transport, which `kvorum_wire::plain` defines. gRPC is for the calls that a
node serves in no other way, and for sessions through a proxy that passes only gRPC.
"""

import collections
import enum
import struct
import urllib.parse
from dataclasses import dataclass
from typing import override

import h2.config
import h2.connection
import h2.events
import h2.exceptions
import h2.settings

_HEADER = struct.Struct(">BI")
"""Both encodings put a byte and the length before each message."""
_MAX_RESPONSE_BYTES = 64 << 20
_MESSAGE, _METADATA, _HEARTBEAT, _END = range(4)
_PREFACE = b"KVORUM PLAIN SESSION\r\n\r\n"
_TLS_ALERT = b"\x15\x03"
_STREAM_ID = 1
_WINDOW_BYTES = 1 << 20


class Code(enum.IntEnum):
    """The codes of a gRPC status that this package tells apart."""

    OK = 0
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    PERMISSION_DENIED = 7
    FAILED_PRECONDITION = 9
    OUT_OF_RANGE = 11
    UNAUTHENTICATED = 16


@dataclass(frozen=True)
class Status:
    code: int
    message: str


class TlsExpectedError(ConnectionError):
    """The other end has answered a connection without TLS with a TLS alert."""


class Framing:
    """Malformed input raises `ConnectionError`."""

    def __init__(self) -> None:
        self.headers: dict[str, str] | None = None
        """The response's headers, once the node has accepted the call."""
        self.messages: collections.deque[bytes] = collections.deque()
        self.status: Status | None = None
        """Set once the node has ended the call."""
        self._input = bytearray()
        self._output = bytearray()

    def put(self, message: bytes) -> None:
        self._output += _HEADER.pack(_MESSAGE, len(message))
        self._output += message

    def take_output(self) -> bytes:
        """The bytes to send, after `put` or `feed`."""
        output = bytes(self._output)
        self._output.clear()
        return output

    def feed(self, data: bytes) -> None:
        raise NotImplementedError

    def _take_frame(self) -> tuple[int, bytes] | None:
        if len(self._input) < _HEADER.size:
            return None
        kind, length = _HEADER.unpack_from(self._input)
        if length > _MAX_RESPONSE_BYTES:
            raise ConnectionError(f"a response has {length} bytes, which is too many")
        end = _HEADER.size + length
        if len(self._input) < end:
            return None
        content = bytes(self._input[_HEADER.size : end])
        del self._input[:end]
        return kind, content


class RawFraming(Framing):
    def __init__(self, headers: dict[str, str]) -> None:
        super().__init__()
        self.has_preface = False
        """Whether the other end has shown that it speaks this transport."""
        lines = "".join(f"{name}:{value}\n" for name, value in headers.items()).encode()
        self._output += _PREFACE + _HEADER.pack(_METADATA, len(lines)) + lines

    @override
    def feed(self, data: bytes) -> None:
        self._input += data
        if not self.has_preface and not self._take_preface():
            return
        while frame := self._take_frame():
            kind, content = frame
            if kind == _MESSAGE:
                self.messages.append(content)
            elif kind == _METADATA:
                lines = (line.partition(":") for line in content.decode("latin-1").splitlines())
                self.headers = {name: value for name, _, value in lines}
            elif kind == _END and content:
                self.status = Status(content[0], content[1:].decode(errors="replace"))
            elif kind != _HEARTBEAT:
                raise ConnectionError("the stream has a malformed frame")

    def _take_preface(self) -> bool:
        if self._input.startswith(_TLS_ALERT):
            raise TlsExpectedError
        if not _PREFACE.startswith(self._input[: len(_PREFACE)]):
            raise ConnectionError("the endpoint does not speak the raw TCP transport")
        if len(self._input) >= len(_PREFACE):
            del self._input[: len(_PREFACE)]
            self.has_preface = True
        return self.has_preface


class GrpcFraming(Framing):
    """One call on an HTTP/2 connection of its own."""

    def __init__(self, url: str, headers: dict[str, str], request: bytes | None) -> None:
        """With a `request`, that is the call's only one. Otherwise `put` sends a stream of them."""
        super().__init__()
        self._ends_with_output = request is not None
        self._has_read = False
        self._http = h2.connection.H2Connection(h2.config.H2Configuration(header_encoding=None))
        self._http.initiate_connection()
        self._http.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: _WINDOW_BYTES})
        self._http.increment_flow_control_window(_WINDOW_BYTES)
        scheme, authority, path, _, _ = urllib.parse.urlsplit(url)
        target = {":method": "POST", ":scheme": scheme, ":authority": authority, ":path": path}
        grpc = {"content-type": "application/grpc", "te": "trailers"}
        self._http.send_headers(_STREAM_ID, list((target | grpc | headers).items()))
        if request is not None:
            self.put(request)

    @override
    def take_output(self) -> bytes:
        """Holds back what flow control does not allow yet."""
        try:
            while self._output and self.status is None:
                window = self._http.local_flow_control_window(_STREAM_ID)
                size = min(len(self._output), window, self._http.max_outbound_frame_size)
                if size <= 0:
                    break
                ends = self._ends_with_output and size == len(self._output)
                self._http.send_data(_STREAM_ID, bytes(self._output[:size]), end_stream=ends)
                del self._output[:size]
        except h2.exceptions.H2Error as error:
            raise ConnectionError(f"the HTTP/2 connection has ended: {error}") from error
        return self._http.data_to_send()

    @override
    def feed(self, data: bytes) -> None:
        if not self._has_read and data.startswith(_TLS_ALERT):
            raise TlsExpectedError
        # A server begins with its settings, whose length fits into two bytes.
        if not self._has_read and data[0] != 0:
            raise ConnectionError("the endpoint is not a Kvorum node, or not its client port")
        self._has_read = True
        try:
            for event in self._http.receive_data(data):
                self._handle(event)
        except h2.exceptions.H2Error as error:
            raise ConnectionError(f"the HTTP/2 connection has ended: {error}") from error
        while frame := self._take_frame():
            self.messages.append(frame[1])

    def _handle(self, event: h2.events.Event) -> None:
        match event:
            case h2.events.DataReceived():
                self._input += event.data
                self._http.acknowledge_received_data(event.flow_controlled_length, _STREAM_ID)
            case h2.events.ResponseReceived() | h2.events.TrailersReceived():
                fields = {
                    bytes(name).decode("latin-1"): bytes(value).decode("latin-1")
                    for name, value in event.headers
                }
                if (code := fields.get("grpc-status", "")).isdecimal():
                    message = urllib.parse.unquote(fields.get("grpc-message", ""))
                    self.status = Status(int(code), message)
                elif fields.get(":status") == "200":
                    self.headers = fields
                else:
                    raise ConnectionError(f"the response has HTTP status {fields.get(':status')}")
            case h2.events.StreamReset() | h2.events.ConnectionTerminated():
                # Unlike `OK`, this does not say that all requests have been answered.
                self.status = self.status or Status(Code.UNKNOWN, "the connection was closed")
