"""Scans and ranges, which fetch a page whenever the last one is used up."""

import collections
import dataclasses
import re
from collections.abc import Awaitable, Callable

from ._cursor import Cursor
from ._errors import PreconditionError
from ._placement import FIRST_SINGLE
from ._proto import kv_pb2
from ._results import Entry, decode_value


class AsyncListing:
    """The entries of a scan or a range. After an error, it can be iterated further."""

    def __init__(
        self,
        fetch: Callable[[kv_pb2.Request], Awaitable[kv_pb2.Response]],
        read: Callable[[bytes], Awaitable[Entry]],
        request: kv_pb2.Request,
        limit: int | None,
        position: str,
    ) -> None:
        if limit is not None and limit < 0:
            raise ValueError(f"the limit must not be negative, but is {limit}")
        self.position = position
        """Pass it to the same call, in any process, to continue behind the last entry."""
        self._fetch = fetch
        self._read = read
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
        response = await self._fetch_response()
        is_range = response.HasField("range")
        # The position moves only after the last request, so that an error skips no entry.
        entries = await self._decode(response.range if is_range else response.scan)
        page: kv_pb2.RangeResponse | kv_pb2.ScanResponse
        if is_range:
            page = response.range
            self._request.range.after = page.next
        else:
            page = response.scan
            partition = self._request.scan.cursor.partition
            if page.placement >= FIRST_SINGLE:
                partition = page.placement - FIRST_SINGLE
            self._page_name = f"{page.placement}.{partition}"
            self._request.scan.cursor.CopyFrom(page.next)
        self._is_complete = not page.HasField("next")
        if self._left is not None:
            self._left -= len(entries)
        if page.HasField("snapshot"):
            self._cursor = self._cursor or Cursor(page.snapshot)
            self._cursor.extend(page.snapshot)
        self._entries.extend(entries)

    async def _fetch_response(self) -> kv_pb2.Response:
        operation = self._request.range if self._request.HasField("range") else self._request.scan
        operation.limit = self._left or 0
        operation.roots = False
        try:
            return await self._fetch(self._request)
        except PreconditionError:
            if operation.keys_only:
                raise
        # A value may be too large for a page. Its root, which stands for it, always fits.
        operation.roots = True
        return await self._fetch(self._request)

    async def _decode(self, page: kv_pb2.RangeResponse | kv_pb2.ScanResponse) -> list[Entry]:
        entries = []
        for row in page.rows:
            values = [decode_value(version) for version in row.versions]
            if any(value.omitted for value in values):
                # Smaller values have roots too, and can be read whole.
                try:
                    values = (await self._read(row.key)).values
                except PreconditionError:
                    values = [dataclasses.replace(value, data=b"") for value in values]
            if values or not row.versions:
                entries.append(Entry(key=row.key, values=values, is_sloppy=page.replicas.sloppy))
        return entries
