"""The cursor of a watch. Its text is the same as in `kvctl` and the HTTP API."""

import re

from ._proto import kv_pb2

_POSITION = re.compile(r"_(?:(?P<partition>\d+):)?(?P<entry>\d+)(?:\.(?P<offset>\d+))?")
_CURSOR = re.compile(rf"(?P<storage_id>\d+)(?:{_POSITION.pattern})+")


class Cursor:
    def __init__(self, message: kv_pb2.WatchCursor) -> None:
        self._storage_id = message.storage_id
        self._positions: dict[int, tuple[int, int]] = {}
        self.extend(message)

    @classmethod
    def parse(cls, text: str) -> Cursor:
        match = _CURSOR.fullmatch(text)
        if match is None:
            raise ValueError(f"{text!r} is not the cursor of a watch, a listing or a transaction")
        message = kv_pb2.WatchCursor(storage_id=int(match["storage_id"]))
        partition = -1
        for position in _POSITION.finditer(text):
            partition = int(position["partition"] or partition + 1)
            offset = int(position["offset"] or 0)
            message.positions.add(partition=partition, entry=int(position["entry"]), offset=offset)
        return cls(message)

    def advance(self, position: kv_pb2.WatchPosition) -> None:
        self._positions[position.partition] = (position.entry, position.offset)

    def extend(self, other: kv_pb2.WatchCursor) -> None:
        """Adds the partitions that this cursor lacks."""
        for position in other.positions:
            if position.partition not in self._positions:
                self.advance(position)

    def to_message(self) -> kv_pb2.WatchCursor:
        message = kv_pb2.WatchCursor(storage_id=self._storage_id)
        for partition, (entry, offset) in self._positions.items():
            message.positions.add(partition=partition, entry=entry, offset=offset)
        return message

    def __str__(self) -> str:
        text = str(self._storage_id)
        expected = 0
        for partition, (entry, offset) in sorted(self._positions.items()):
            text += f"_{entry}" if partition == expected else f"_{partition}:{entry}"
            if offset:
                text += f".{offset}"
            expected = partition + 1
        return text
