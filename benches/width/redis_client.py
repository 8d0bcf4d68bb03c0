"""Sends Redis commands in pipelines."""

from typing import Any

import redis

from feature import RefusedError
from servers import HOST

type Word = str | bytes | int | float

MAX_PIPELINE = 256


class RedisClient:
    def __init__(self, port: int) -> None:
        self._port = port
        self._connection = self._connect()
        self._queued: list[tuple[Word, ...]] = []
        self._bystanders: list[redis.Connection] = []

    def queue(self, *command: Word) -> None:
        self._queued.append(command)
        if len(self._queued) >= MAX_PIPELINE:
            self.finish()

    def call(self, *command: Word) -> Any:
        self._queued.append(command)
        return self._send()[-1]

    def finish(self) -> None:
        self._send()

    def add_bystander(self, *command: Word) -> None:
        """Sends a command on a new connection, which stays open and reads no reply."""
        connection = self._connect()
        connection.send_command(*command)
        self._bystanders.append(connection)

    def close(self) -> None:
        for connection in self._bystanders:
            connection.disconnect()
        self.call("FLUSHDB")
        self._connection.disconnect()

    def _connect(self) -> redis.Connection:
        return redis.Connection(HOST, self._port, socket_timeout=300, protocol=2)

    def _send(self) -> list[Any]:
        commands, self._queued = self._queued, []
        self._connection.send_packed_command(self._connection.pack_commands(commands))
        replies = []
        errors = []
        for _ in commands:
            try:
                replies.append(self._connection.read_response())
            except redis.ResponseError as error:
                errors.append(error)
        if errors:
            raise RefusedError(errors[0])
        return replies
