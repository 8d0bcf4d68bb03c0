"""Sends memcached's text commands in pipelines."""

import socket

from feature import RefusedError
from servers import HOST

MAX_PIPELINE = 256


class MemcachedClient:
    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection((HOST, port), timeout=300)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._input = self._socket.makefile("rb")
        self._queued: list[str] = []

    def queue(self, *lines: str) -> None:
        """Values must be text without line breaks."""
        self._queued += lines
        if len(self._queued) >= MAX_PIPELINE:
            self.finish()

    def finish(self) -> None:
        lines, self._queued = self._queued, []
        self._socket.sendall("\r\n".join([*lines, "mn", ""]).encode())
        errors = []
        while (reply := self._input.readline()) != b"MN\r\n":
            if not reply:
                raise ConnectionError("the server has closed the connection")
            if reply.startswith((b"ERROR", b"CLIENT_ERROR", b"SERVER_ERROR")):
                errors.append(reply.decode().strip())
        if errors:
            raise RefusedError(errors[0])

    def close(self) -> None:
        self.queue("flush_all")
        self.finish()
        self._input.close()
        self._socket.close()
