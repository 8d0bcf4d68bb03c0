"""Converts the arguments of calls, and refuses those that would silently mean something else."""

import math
from datetime import timedelta

from ._proto import kv_pb2

Data = str | bytes | bytearray | memoryview
Seconds = float | timedelta
Level = str | int

_LEVELS = ("one", "two", "three", "quorum", "all", "local_quorum", "each_quorum")


def to_bytes(data: Data) -> bytes:
    if isinstance(data, str):
        return data.encode()
    # `bytes(3)` would be three zeros.
    if not isinstance(data, bytes | bytearray | memoryview):
        raise TypeError(f"a key or value must be str or bytes, not {type(data).__name__}")
    return bytes(data)


def to_seconds(duration: Seconds) -> float:
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def to_timeout(timeout: Seconds) -> float:
    seconds = to_seconds(timeout)
    if not 0 < seconds <= 86_400:
        raise ValueError(f"a timeout must be above zero and at most a day, not {timeout}")
    return seconds


def to_ttl_ms(ttl: Seconds | None) -> int | None:
    if ttl is None:
        return None
    seconds = to_seconds(ttl)
    # For a node, 0 means no expiry.
    if seconds == math.inf:
        return 0
    if not seconds > 0:
        raise ValueError(f"a TTL must be above zero, not {ttl}; for no expiry, pass math.inf")
    return math.ceil(seconds * 1000)


def to_unix_ms(moment: float | None) -> int | None:
    return None if moment is None else round(moment * 1000)


def to_level(level: Level | None) -> kv_pb2.Level | None:
    if level is None:
        return None
    if isinstance(level, int):
        return kv_pb2.Level(number=level)
    if level.lower() not in _LEVELS:
        raise ValueError(f"{level!r} is no consistency level; use a number or one of {_LEVELS}")
    return kv_pb2.Level(name=level.upper())


def to_consistency(strict: bool | None) -> kv_pb2.Consistency | None:
    if strict is None:
        return None
    return kv_pb2.STRICT if strict else kv_pb2.SLOPPY
