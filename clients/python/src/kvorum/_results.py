"""What the calls return."""

from dataclasses import dataclass
from typing import Literal

from ._errors import PreconditionError, SiblingsError, only_value
from ._proto import kv_pb2


@dataclass(frozen=True, kw_only=True)
class Value:
    """One stored value."""

    data: bytes
    version: int
    """In a strong keyspace, it rises with every change. Elsewhere it is the write's timestamp."""
    expires_at: float | None
    """In seconds since the Unix epoch."""
    value_type: int
    """0 for plain bytes. Otherwise `data` encodes a Redis collection, which `put` can copy."""

    @property
    def omitted(self) -> bool:
        """Whether a listing has left `data` empty, because the value has more than 1 MiB."""
        return bool(self.value_type & kv_pb2.VALUE_TYPE_ROOT)


@dataclass(frozen=True, kw_only=True)
class Entry:
    """A key with all its values."""

    key: bytes
    values: list[Value]
    """Empty if the key does not exist. Several are siblings, with the newest first."""
    context: bytes = b""
    """In a causal keyspace, a write with the context of a `read` replaces these values."""
    is_sloppy: bool = False
    """Whether a fallback node has stood in for a replica, so that a newer value may exist."""

    @property
    def value(self) -> bytes | None:
        """The value, or None. Raises `SiblingsError` if there are several that differ."""
        if any(value.data != self.newest for value in self.values[1:]):
            error = SiblingsError(
                f"{self.key!r} has concurrent values; `read` it, and merge its `values` or take "
                "the `newest`"
            )
            error.entry = self
            raise error
        return self.newest

    @property
    def newest(self) -> bytes | None:
        """The newest value, whatever its siblings are. A write with `context` replaces them too."""
        if self.omitted:
            raise PreconditionError(
                f"{self.key!r} has more than 1 MiB; skip the entries that are `omitted`, and read "
                "them with a Redis client"
            )
        return self.values[0].data if self.values else None

    @property
    def omitted(self) -> bool:
        """Whether a listing has left the value out, because it has more than 1 MiB."""
        return any(value.omitted for value in self.values)

    @property
    def version(self) -> int:
        """The version of the newest value, or 0."""
        return self.values[0].version if self.values else 0


@dataclass(frozen=True, kw_only=True)
class Compared:
    """The result of a compare-and-set. It is true if the key was changed."""

    applied: bool
    version: int
    """The new version, or else the current one."""
    current: bytes | None
    """If the key was not changed, its value."""

    def __bool__(self) -> bool:
        return self.applied


@dataclass(frozen=True, kw_only=True)
class Transacted:
    """The result of a transaction. It is true if all conditions held."""

    succeeded: bool
    version: int
    """The version of all its writes, or 0."""
    values: list[Value | None]
    """For each step that ran: what a get has found, or an increment has stored."""
    cursor: str
    """A watch from here sees this transaction and all later ones of its group."""

    def __bool__(self) -> bool:
        return self.succeeded


@dataclass(frozen=True, kw_only=True)
class Event:
    """A change of one key."""

    type: Literal["put", "delete", "expire"]
    key: bytes
    value: bytes | None
    """None unless the type is "put", and the value is not `omitted`."""
    omitted: bool
    """Whether a put lacks its value: with `keys_only`, or for a large Redis value."""
    value_type: int
    expires_at: float | None
    version: int
    """The same for all changes of a transaction."""
    ends_transaction: bool


def decode_entry(key: bytes, got: kv_pb2.GetResponse) -> Entry:
    values = [decode_value(version) for version in got.versions]
    return Entry(key=key, values=values, context=got.context, is_sloppy=got.replicas.sloppy)


def plain_value(key: bytes, got: kv_pb2.GetResponse) -> bytes | None:
    """The result of a `get`. The usual ones need no `Entry`."""
    versions = got.versions
    if len(versions) == 1 and (only := versions[0]).value_type == kv_pb2.VALUE_TYPE_STRING:
        return only.value
    return only_value(decode_entry(key, got)) if versions else None


def decode_value(version: kv_pb2.Version) -> Value:
    return Value(
        data=version.value,
        version=version.timestamp,
        expires_at=version.expires_at / 1000 if version.HasField("expires_at") else None,
        value_type=version.value_type,
    )
