"""Scans and ranges, which fetch a page whenever the last one is used up."""

import collections
import re
from collections.abc import Awaitable, Callable

from ._cursor import Cursor
from ._proto import kv_pb2
from ._results import Entry, decode_value
from ._session import operation_of

_SINGLE = 2
"""A cursor's placement is this plus the partition, if all keys are in one."""


class AsyncListing:
    """The entries of a scan or a range. After an error, it can be iterated further."""

    def __init__(
        self,
        fetch: Callable[[kv_pb2.Request], Awaitable[kv_pb2.Response]],
        request: kv_pb2.Request,
        limit: int | None,
        position: str,
    ) -> None:
        if limit is not None and limit < 0:
            raise ValueError(f"the limit must not be negative, but is {limit}")
        self.position = position
        """Pass it to the same call, in any process, to continue behind the last entry."""
        self._fetch = fetch
        self._request = request
        self._left = limit
        self._entries: collections.deque[Entry] = collections.deque()
        self._page_name = "0.0"
        self._is_complete = False
        self._cursor: Cursor | None = None
        if position:
            self._resume(position)

    @property
    def cursor(self) -> str:
        """After the last entry: the place from which a watch misses no change of these keys."""
        if self._cursor is None:
            raise RuntimeError("there is no cursor; list a keyspace that can be watched first")
        return str(self._cursor)

    def __aiter__(self) -> AsyncListing:
        return self

    async def __anext__(self) -> Entry:
        while not self._entries:
            if self._is_complete or self._left == 0:
                raise StopAsyncIteration
            await self._fetch_page()
        entry = self._entries.popleft()
        self.position = f"{self._page_name}.{entry.key.hex()}"
        return entry

    def _resume(self, position: str) -> None:
        match = re.fullmatch(r"(\d+)\.(\d+)\.([0-9a-f]+)", position)
        if match is None:
            raise ValueError(f"{position!r} is not the position of a scan or a range")
        after = bytes.fromhex(match[3])
        if self._request.HasField("range"):
            self._request.range.after = after
        else:
            cursor = kv_pb2.Cursor(placement=int(match[1]), partition=int(match[2]), after=after)
            self._request.scan.cursor.CopyFrom(cursor)

    async def _fetch_page(self) -> None:
        operation_of(self._request).limit = self._left or 0
        response = await self._fetch(self._request)
        page: kv_pb2.RangeResponse | kv_pb2.ScanResponse
        if response.HasField("range"):
            page = response.range
            self._request.range.after = page.next
        else:
            page = response.scan
            partition = self._request.scan.cursor.partition
            if page.placement >= _SINGLE:
                partition = page.placement - _SINGLE
            self._page_name = f"{page.placement}.{partition}"
            self._request.scan.cursor.CopyFrom(page.next)
        self._is_complete = not page.HasField("next")
        if self._left is not None:
            self._left -= len(page.rows)
        if page.HasField("snapshot"):
            self._cursor = self._cursor or Cursor(page.snapshot)
            self._cursor.extend(page.snapshot)
        for row in page.rows:
            values = [decode_value(version) for version in row.versions]
            self._entries.append(Entry(key=row.key, values=values, is_sloppy=page.replicas.sloppy))
