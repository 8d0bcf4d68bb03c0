"""The parts of a transaction, and the reads and writes of one that runs as a function."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from ._arguments import Data, Seconds, to_bytes, to_ttl_ms
from ._errors import only_value
from ._proto import kv_pb2
from ._results import Entry


@dataclass(frozen=True)
class If:
    """A condition for `transact`."""

    _message: kv_pb2.TransactCondition

    @classmethod
    def value(cls, key: Data, value: Data) -> If:
        return cls(kv_pb2.TransactCondition(key=to_bytes(key), value=to_bytes(value)))

    @classmethod
    def version(cls, key: Data, version: int) -> If:
        """A missing key has version 0."""
        return cls(kv_pb2.TransactCondition(key=to_bytes(key), version=version))

    @classmethod
    def absent(cls, key: Data) -> If:
        return cls(kv_pb2.TransactCondition(key=to_bytes(key), absent=True))

    @classmethod
    def present(cls, key: Data) -> If:
        return cls(kv_pb2.TransactCondition(key=to_bytes(key), absent=False))

    @classmethod
    def at_least(cls, key: Data, least: int) -> If:
        """The key is a counter of at least this much. A missing key counts as 0."""
        return cls(kv_pb2.TransactCondition(key=to_bytes(key), at_least=least))


@dataclass(frozen=True)
class Step:
    """A read or a write for `transact`. It sees the earlier steps."""

    _message: kv_pb2.TransactOperation

    @classmethod
    def get(cls, key: Data) -> Step:
        return cls(kv_pb2.TransactOperation(key=to_bytes(key)))

    @classmethod
    def put(cls, key: Data, value: Data, *, ttl: Seconds | None = None) -> Step:
        return cls(
            kv_pb2.TransactOperation(key=to_bytes(key), put=to_bytes(value), ttl_ms=to_ttl_ms(ttl))
        )

    @classmethod
    def delete(cls, key: Data) -> Step:
        return cls(kv_pb2.TransactOperation(key=to_bytes(key), delete=True))

    @classmethod
    def incr(cls, key: Data, by: int = 1, *, ttl: Seconds | None = None) -> Step:
        return cls(kv_pb2.TransactOperation(key=to_bytes(key), increment=by, ttl_ms=to_ttl_ms(ttl)))


class AsyncTransaction:
    """One run of the function given to `transaction`. Its writes wait for the commit."""

    def __init__(self, read: Callable[[bytes], Awaitable[Entry]]) -> None:
        self._read = read
        self._reads: dict[bytes, Entry] = {}
        self._writes: dict[bytes, Step] = {}

    async def get(self, key: Data) -> bytes | None:
        key = to_bytes(key)
        if key in self._writes:
            write = self._writes[key]._message
            return None if write.delete else write.put
        if key not in self._reads:
            # Of concurrent reads, all must return the one whose version the commit checks.
            self._reads.setdefault(key, await self._read(key))
        return only_value(self._reads[key])

    def put(self, key: Data, value: Data, *, ttl: Seconds | None = None) -> None:
        self._writes[to_bytes(key)] = Step.put(key, value, ttl=ttl)

    def delete(self, key: Data) -> None:
        self._writes[to_bytes(key)] = Step.delete(key)

    def _conditions(self) -> list[If]:
        return [If.version(key, entry.version) for key, entry in self._reads.items()]
