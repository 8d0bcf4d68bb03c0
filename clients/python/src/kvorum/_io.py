"""The two ways to do I/O. All logic is written once, as coroutines that wait only through these.

With `BlockingIo`, such a coroutine never suspends, so `finish` runs it without an event loop.

Names in `socket`, `time` and `threading` are looked up when they are used, because gevent may patch
them after this package was imported.
"""

import asyncio
import contextlib
import os
import random
import socket
import ssl
import threading
import time
from collections.abc import Coroutine, Iterator
from typing import Any, Protocol

_READ_BYTES = 64 << 10


class Link(Protocol):
    """A connection, with or without TLS. Its methods raise `OSError` once it is broken."""

    peer: tuple[str, int]
    """The IP address and the port of the other end."""

    async def send(self, data: bytes, seconds: float) -> None: ...

    async def receive(self, seconds: float) -> bytes | None:
        """The next bytes, or None if none arrive in time."""

    def close(self) -> None:
        """After a fork, this leaves the connection to the process that opened it."""


class Slots(Protocol):
    """A semaphore."""

    async def acquire(self, seconds: float) -> bool: ...

    def release(self) -> None: ...


class Io(Protocol):
    def loop(self) -> asyncio.AbstractEventLoop | None:
        """The event loop to which new links and slots belong."""

    async def connect(
        self, host: str, port: int, tls: ssl.SSLContext | None, seconds: float
    ) -> Link: ...

    def slots(self, count: int) -> Slots: ...

    async def sleep(self, seconds: float) -> None: ...

    async def run_shielded(self, cleanup: Coroutine[Any, Any, None]) -> None:
        """Runs a coroutine to its end, even if the calling task is cancelled meanwhile."""

    async def join_shielded(self) -> None:
        """Waits for the coroutines that have outlived their call of `run_shielded`."""


class BlockingIo:
    def loop(self) -> None:
        return None

    async def connect(
        self, host: str, port: int, tls: ssl.SSLContext | None, seconds: float
    ) -> Link:
        deadline = time.monotonic() + seconds
        connection = _connect(host, port, deadline)
        try:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if tls is not None:
                connection.settimeout(_time_until(deadline))
                connection = tls.wrap_socket(connection, server_hostname=host)
            return _SocketLink(connection)
        except BaseException:
            connection.close()
            raise

    def slots(self, count: int) -> Slots:
        return _ThreadSlots(count)

    async def sleep(self, seconds: float) -> None:
        time.sleep(max(seconds, 0))

    async def run_shielded(self, cleanup: Coroutine[Any, Any, None]) -> None:
        await cleanup

    async def join_shielded(self) -> None:
        """Nothing outlives a blocking call."""


def _connect(host: str, port: int, deadline: float) -> socket.socket:
    """Divides the time among the host's addresses. `create_connection` gives all of it to each."""
    addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    failure = OSError(f"the name {host} has no address")
    for index, (*_, address) in enumerate(addresses):
        seconds = _time_until(deadline) / (len(addresses) - index)
        try:
            return socket.create_connection((str(address[0]), port), seconds)
        except OSError as error:
            failure = error
    raise failure


def _time_until(deadline: float) -> float:
    # A timeout of zero would make a socket non-blocking.
    return max(deadline - time.monotonic(), 0.001)


class _SocketLink:
    def __init__(self, connection: socket.socket) -> None:
        self.peer: tuple[str, int] = connection.getpeername()[:2]
        self._socket = connection

    async def send(self, data: bytes, seconds: float) -> None:
        self._socket.settimeout(max(seconds, 0.001))
        self._socket.sendall(data)

    async def receive(self, seconds: float) -> bytes | None:
        self._socket.settimeout(max(seconds, 0))
        try:
            data = self._socket.recv(_READ_BYTES)
        except TimeoutError, BlockingIOError, ssl.SSLWantReadError:
            return None
        if not data:
            raise ConnectionError("the connection was closed")
        return data

    def close(self) -> None:
        # Unlike `shutdown`, this affects no other process that has the socket.
        self._socket.close()


class _ThreadSlots:
    def __init__(self, count: int) -> None:
        self._semaphore = threading.Semaphore(count)

    async def acquire(self, seconds: float) -> bool:
        return self._semaphore.acquire(timeout=max(seconds, 0))

    def release(self) -> None:
        self._semaphore.release()


class AsyncIo:
    def __init__(self) -> None:
        self._shielded: set[asyncio.Task[None]] = set()

    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    async def connect(
        self, host: str, port: int, tls: ssl.SSLContext | None, seconds: float
    ) -> Link:
        async with asyncio.timeout(seconds):
            streams = await asyncio.open_connection(host, port, ssl=tls, happy_eyeballs_delay=0.1)
        return _StreamLink(*streams)

    def slots(self, count: int) -> Slots:
        return _TaskSlots(count)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def run_shielded(self, cleanup: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(cleanup)
        self._shielded.add(task)
        task.add_done_callback(self._shielded.discard)
        await asyncio.shield(task)

    async def join_shielded(self) -> None:
        if tasks := [task for task in self._shielded.copy() if task.get_loop() is self.loop()]:
            await asyncio.wait(tasks)


_INHERITED: list[asyncio.StreamWriter] = []
"""The streams of a parent process. Closing or collecting one would remove its socket from the
event loop's selector, which the two processes share."""


class _StreamLink:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.peer: tuple[str, int] = (writer.get_extra_info("peername") or ("", 0))[:2]
        self._reader = reader
        self._writer = writer
        self._loop = asyncio.get_running_loop()
        self._process_id = os.getpid()
        self._thread_id = threading.get_ident()

    async def send(self, data: bytes, seconds: float) -> None:
        if self._writer.is_closing():
            raise ConnectionError("the connection was closed")
        self._writer.write(data)
        if self._writer.transport.get_write_buffer_size():
            async with asyncio.timeout(seconds):
                await self._writer.drain()

    async def receive(self, seconds: float) -> bytes | None:
        try:
            async with asyncio.timeout(seconds):
                data = await self._reader.read(_READ_BYTES)
        except TimeoutError:
            # If the loop was blocked, data or the end may have come together with the timeout.
            if seconds > 0 or self._reader.at_eof():
                return await self.receive(0)
            return None
        if not data:
            raise ConnectionError("the connection was closed")
        return data

    def close(self) -> None:
        if self._process_id != os.getpid() and not self._loop.is_closed():
            _INHERITED.append(self._writer)
            return
        abort = self._writer.transport.abort
        # A closed loop refuses the last step, and garbage collection then closes the socket.
        with contextlib.suppress(RuntimeError):
            if self._loop.is_running() and self._thread_id != threading.get_ident():
                self._loop.call_soon_threadsafe(abort)
            else:
                abort()


class _TaskSlots:
    def __init__(self, count: int) -> None:
        self._semaphore = asyncio.Semaphore(count)

    async def acquire(self, seconds: float) -> bool:
        if not self._semaphore.locked():
            return await self._semaphore.acquire()
        try:
            async with asyncio.timeout(seconds):
                return await self._semaphore.acquire()
        except TimeoutError:
            return False

    def release(self) -> None:
        self._semaphore.release()


def finish[T](coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("the coroutines of a blocking client never suspend")


def backoff(first: float, longest: float) -> Iterator[float]:
    """Growing pauses with full jitter."""
    limit = first
    while True:
        yield random.uniform(0, limit)
        limit = min(2 * limit, longest)
