"""One call on a connection of its own. Nothing reads the connection unless its user waits."""

import time

from ._framing import Framing, Status
from ._io import Link

_CONTROL_TIMEOUT = 1.0
"""The time for sending HTTP/2's acknowledgements, and what flow control has held back."""


class EndedError(ConnectionError):
    """The node has ended the call."""

    def __init__(self, status: Status) -> None:
        super().__init__(status.message or "the node has ended the call")
        self.code = status.code


class Stream:
    """Its methods raise `OSError` once the call has ended or the connection is broken."""

    def __init__(self, link: Link, framing: Framing) -> None:
        self.link = link
        self.framing = framing
        self.heard_at = time.monotonic()
        """When the last bytes were read."""

    async def send(self, message: bytes, seconds: float) -> None:
        self.framing.put(message)
        await self.flush(seconds)

    async def flush(self, seconds: float) -> None:
        if output := self.framing.take_output():
            await self.link.send(output, seconds)

    async def accepted(self, deadline: float) -> dict[str, str]:
        """Waits for the response's headers."""
        while self.framing.headers is None:
            if not await self._read(deadline - time.monotonic()):
                raise TimeoutError
        return self.framing.headers

    async def receive(self, seconds: float) -> bytes | None:
        """The next message, or None if it is not complete in time."""
        messages = self.framing.messages
        deadline = time.monotonic() + seconds
        while not messages:
            if not await self._read(seconds):
                return None
            seconds = deadline - self.heard_at
        return messages.popleft()

    async def _read(self, seconds: float) -> bool:
        if self.framing.status is not None:
            raise EndedError(self.framing.status)
        data = await self.link.receive(seconds)
        if data is None:
            return False
        self.heard_at = time.monotonic()
        self.framing.feed(data)
        if self.framing.status is None:
            await self.flush(_CONTROL_TIMEOUT)
        return True
