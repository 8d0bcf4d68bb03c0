"""The partition of a key, as `kvorum-ring` computes it. A node forwards what is misrouted."""

import binascii
import bisect

from blake3 import blake3

from ._proto import topology_pb2

_KEY = 0
_TAG = 1
FIRST_SINGLE = 2
"""The number of placement `single` is this plus its partition."""
_FIRST_RANGE = FIRST_SINGLE + (1 << 16)
_SLOTS = 1 << 14


class Placements:
    def __init__(self, topology: topology_pb2.Topology) -> None:
        self._partitions = topology.partitions
        self._numbers = dict(topology.placements)
        self._pools = dict(topology.pools)
        self._ranges = {
            name: (list(ranges.split_at), list(ranges.partitions))
            for name, ranges in topology.ranges.items()
        }

    def has_groups(self, keyspace: str) -> bool:
        """Whether the keyspace has a placement other than `key`."""
        return keyspace in self._numbers

    def partition_of(self, keyspace: str, key: bytes) -> int:
        """The partitions of a keyspace with its own replication follow the cluster's."""
        first = self._pools.get(keyspace, 0) * self._partitions
        return first + self._partition_in_pool(keyspace, key)

    def _partition_in_pool(self, keyspace: str, key: bytes) -> int:
        number = self._numbers.get(keyspace, _KEY)
        if number == _KEY:
            token = int.from_bytes(blake3(_hashed_part(key)).digest(8))
            return token * self._partitions >> 64
        if number == _TAG:
            slot = binascii.crc_hqx(_hashed_part(key), 0) % _SLOTS
            return slot * self._partitions // _SLOTS
        if number < _FIRST_RANGE:
            return number - FIRST_SINGLE
        if keyspace not in self._ranges:
            return number - _FIRST_RANGE
        boundaries, partitions = self._ranges[keyspace]
        return partitions[bisect.bisect_right(boundaries, key)]


def _hashed_part(key: bytes) -> bytes:
    """The text between the first `{` and the next `}`, unless that is empty."""
    start = key.find(b"{") + 1
    end = key.find(b"}", start) if start else -1
    return key[start:end] if end > start else key
