"""The calls of a client. `_blocking` offers the same ones without `await`."""

import copy
import math
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from typing import Any

from ._arguments import (
    Data,
    Level,
    Seconds,
    to_bytes,
    to_consistency,
    to_level,
    to_seconds,
    to_timeout,
    to_ttl_ms,
    to_unix_ms,
)
from ._batch import run_batch, to_keys
from ._cursor import Cursor
from ._dialer import Dialer, File, check_unencrypted_token, parse_endpoints, tls_credentials
from ._errors import (
    ContendedError,
    InvalidRequestError,
    PreconditionError,
    UnavailableError,
    only_value,
)
from ._listing import AsyncListing
from ._lock import AsyncLock
from ._nodes import Nodes
from ._proto import kv_pb2
from ._results import Compared, Entry, Transacted, decode_value
from ._retry import Attempts
from ._session import operation_of
from ._transaction import AsyncTransaction, If, Step
from ._waiting import backoff
from ._watch import AsyncWatch

DEFAULT_ENDPOINT = "127.0.0.1:7400"
DEFAULT_TIMEOUT = 10.0
_MAX_TRANSACTION_ITEMS = 1000


class AsyncClient:
    """A client for asyncio. It connects with its first request, and tasks can share it.

    Keys and values are bytes, or strings that are stored as UTF-8. Durations are seconds or a
    `timedelta`. These options of calls default to the settings of the keyspace or the client:

    - `ttl`: when the value expires; `math.inf` for never.
    - `r`, `w`: the replicas that must respond, such as "one", "quorum", "all" or a number.
    - `strict`: `False` lets fallback nodes count; `True` reads only what a write quorum has.
    - `timeout`: the time for a request with all its retries.
    """

    def __init__(
        self,
        endpoints: str | Iterable[str] = DEFAULT_ENDPOINT,
        keyspace: str = "default",
        *,
        timeout: Seconds = DEFAULT_TIMEOUT,
        bulk: bool = False,
        token: str | None = None,
        token_without_tls: bool = False,
        tls: bool = False,
        tls_ca: File | None = None,
        tls_cert: File | None = None,
        tls_key: File | None = None,
    ) -> None:
        """Any of the PEM files switches TLS on. Without `tls_ca`, it trusts the public CAs.

        Without TLS, a `token` needs endpoints on loopback, or `token_without_tls`.

        With `bulk`, all reads and writes yield to those of other clients while a node is busy.
        """
        addresses = parse_endpoints(endpoints)
        credentials = None
        if tls or tls_ca or tls_cert or tls_key:
            credentials = tls_credentials(tls_ca, tls_cert, tls_key)
        elif token is not None:
            check_unencrypted_token(token, addresses, is_allowed=token_without_tls)
        self._nodes = Nodes(addresses, Dialer(credentials, token, bulk=bulk))
        self._keyspace = keyspace
        self._timeout = to_timeout(timeout)

    def in_keyspace(self, keyspace: str) -> AsyncClient:
        """A client for another keyspace, on the same connections. Closing one closes both."""
        other = copy.copy(self)
        other._keyspace = keyspace
        return other

    async def close(self) -> None:
        self._nodes.close()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def get(
        self,
        key: Data,
        *,
        r: Level | None = None,
        strict: bool | None = None,
        timeout: Seconds | None = None,
    ) -> bytes | None:
        """The value, or None. Raises `SiblingsError` if a causal keyspace has several."""
        return only_value(await self.read(key, r=r, strict=strict, timeout=timeout))

    async def read(
        self,
        key: Data,
        *,
        r: Level | None = None,
        strict: bool | None = None,
        timeout: Seconds | None = None,
    ) -> Entry:
        """Like `get`, with the siblings, the causal context, the version and the expiry."""
        get = kv_pb2.GetRequest(
            key=to_bytes(key), level=to_level(r), consistency=to_consistency(strict)
        )
        got = (await self._send(kv_pb2.Request(get=get), timeout, is_write=False)).get
        values = [decode_value(version) for version in got.versions]
        return Entry(key=get.key, values=values, context=got.context, is_sloppy=got.replicas.sloppy)

    async def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Seconds | None = None,
        expires_at: float | None = None,
        context: bytes = b"",
        value_type: int = 0,
        w: Level | None = None,
        strict: bool | None = None,
        timeout: Seconds | None = None,
    ) -> int:
        """Stores a value, and returns its version.

        In a causal keyspace, it replaces the values that were read with `context`. To copy a
        `Value`, pass its `value_type` and `expires_at`, which takes the place of `ttl`.
        """
        if value_type != kv_pb2.VALUE_TYPE_STRING:
            typed = kv_pb2.CompareAndSetRequest(
                key=to_bytes(key),
                always=True,
                set_typed={"value_type": value_type, "value": to_bytes(value)},
                ttl_ms=to_ttl_ms(ttl),
                expires_at=to_unix_ms(expires_at),
            )
            return (await self._compare(typed, timeout)).version
        put = kv_pb2.PutRequest(
            key=to_bytes(key),
            value=to_bytes(value),
            ttl_ms=to_ttl_ms(ttl),
            expires_at=to_unix_ms(expires_at),
            context=context,
            level=to_level(w),
            consistency=to_consistency(strict),
        )
        return (await self._send(kv_pb2.Request(put=put), timeout, is_write=True)).put.timestamp

    async def delete(
        self,
        key: Data,
        *,
        context: bytes = b"",
        w: Level | None = None,
        strict: bool | None = None,
        timeout: Seconds | None = None,
    ) -> None:
        """Deletes a key, whether or not it exists; with `context`, only the values of that read."""
        delete = kv_pb2.DeleteRequest(
            key=to_bytes(key),
            context=context,
            level=to_level(w),
            consistency=to_consistency(strict),
        )
        try:
            await self._send(kv_pb2.Request(delete=delete), timeout, is_write=True)
            return
        except PreconditionError:
            if context:
                raise
        # The keyspace is causal, and needs to know which values to delete.
        entry = await self.read(key, r=w, strict=strict, timeout=timeout)
        if entry.is_sloppy and not entry.values:
            raise UnavailableError(
                "the reachable nodes have no value to delete, but the other replicas may; try again"
            )
        delete.context = entry.context
        await self._send(kv_pb2.Request(delete=delete), timeout, is_write=True)

    async def get_many(
        self, keys: Iterable[Data], *, r: Level | None = None, timeout: Seconds | None = None
    ) -> list[bytes | None]:
        """The value of each key, in order. Raises `BatchError` if any fails."""
        batch = to_keys(keys)
        return await run_batch(
            self._nodes.waiter, batch, lambda index: self.get(batch[index], r=r, timeout=timeout)
        )

    async def put_many(
        self,
        pairs: Mapping[Any, Data] | Iterable[tuple[Data, Data]],
        *,
        ttl: Seconds | None = None,
        w: Level | None = None,
        timeout: Seconds | None = None,
    ) -> list[int]:
        """Stores each pair on its own. Returns the versions. Raises `BatchError` if any fails."""
        items = list(pairs.items() if isinstance(pairs, Mapping) else pairs)
        keys = [to_bytes(key) for key, _ in items]
        values = [to_bytes(value) for _, value in items]
        return await run_batch(
            self._nodes.waiter,
            keys,
            lambda index: self.put(keys[index], values[index], ttl=ttl, w=w, timeout=timeout),
        )

    async def delete_many(
        self, keys: Iterable[Data], *, w: Level | None = None, timeout: Seconds | None = None
    ) -> None:
        """Deletes each key on its own. Raises `BatchError` if any fails."""
        batch = to_keys(keys)
        await run_batch(
            self._nodes.waiter, batch, lambda index: self.delete(batch[index], w=w, timeout=timeout)
        )

    def scan(
        self,
        prefix: Data = b"",
        *,
        limit: int | None = None,
        keys_only: bool = False,
        position: str = "",
        r: Level | None = None,
    ) -> AsyncListing:
        """Lists the keys of any keyspace, partition by partition. It is not a snapshot."""
        scan = kv_pb2.ScanRequest(
            prefix=to_bytes(prefix), keys_only=keys_only, level=to_level(r), any_placement=True
        )
        return AsyncListing(self._fetch_page, kv_pb2.Request(scan=scan), limit, position)

    def range(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data | None = None,
        reverse: bool = False,
        limit: int | None = None,
        keys_only: bool = False,
        position: str = "",
        r: Level | None = None,
    ) -> AsyncListing:
        """Lists the keys with `start <= key < end` in order.

        The keyspace needs placement `single` or `range`, or `tag` and a range within one `{tag}`.
        """
        keys = kv_pb2.RangeRequest(
            prefix=to_bytes(prefix),
            start=to_bytes(start),
            end=None if end is None else to_bytes(end),
            reverse=reverse,
            keys_only=keys_only,
            level=to_level(r),
        )
        return AsyncListing(self._fetch_page, kv_pb2.Request(range=keys), limit, position)

    async def incr(
        self, key: Data, by: int = 1, *, ttl: Seconds | None = None, timeout: Seconds | None = None
    ) -> int:
        """Adds to a counter in a strong keyspace, and returns the sum. `ttl` is for a new key."""
        increment = kv_pb2.IncrementRequest(key=to_bytes(key), amount=by, ttl_ms=to_ttl_ms(ttl))
        response = await self._send(kv_pb2.Request(increment=increment), timeout, is_write=True)
        return response.increment.value

    async def compare_and_set(
        self,
        key: Data,
        expected: Data | int | None,
        value: Data | None,
        *,
        ttl: Seconds | None = None,
        expires_at: float | None = None,
        timeout: Seconds | None = None,
    ) -> Compared:
        """Changes a key in a strong keyspace, if it has the `expected` value or version.

        In both arguments, None stands for a missing key.
        """
        request = kv_pb2.CompareAndSetRequest(key=to_bytes(key))
        if expected is None:
            request.if_absent = True
        elif isinstance(expected, int):
            request.if_version = expected
        else:
            request.if_value = to_bytes(expected)
        if value is None:
            request.delete = True
        else:
            request.MergeFrom(
                kv_pb2.CompareAndSetRequest(
                    set=to_bytes(value), ttl_ms=to_ttl_ms(ttl), expires_at=to_unix_ms(expires_at)
                )
            )
        return await self._compare(request, timeout)

    async def update(
        self,
        key: Data,
        change: Callable[[bytes | None], Data | None],
        *,
        ttl: Seconds | None = None,
    ) -> bytes | None:
        """Replaces a value in a strong keyspace with `change(value)`, and returns the new one.

        None stands for a missing key. If another client writes first, `change` runs again. Without
        `ttl`, the key keeps its expiry.
        """
        pauses = self._conflict_pauses()
        while True:
            entry = await self.read(key)
            value = change(only_value(entry))
            if ttl is None and entry.values:
                expires_at = entry.values[0].expires_at
                write = self.compare_and_set(
                    key, entry.version, value, ttl=math.inf, expires_at=expires_at
                )
            else:
                write = self.compare_and_set(key, entry.version, value, ttl=ttl)
            if await write:
                return None if value is None else to_bytes(value)
            await self._nodes.waiter.sleep(next(pauses))

    async def transact(
        self,
        *conditions: If,
        then: Iterable[Step] = (),
        otherwise: Iterable[Step] = (),
        timeout: Seconds | None = None,
    ) -> Transacted:
        """Runs `then` if all conditions hold, and else `otherwise`, atomically and in one request.

        The keyspace must be strong, with placement `single` or `range`, or `tag` and one tag in
        all keys.
        """
        request = kv_pb2.TransactRequest(
            conditions=[condition._message for condition in conditions],
            then=[step._message for step in then],
            otherwise=[step._message for step in otherwise],
        )
        steps = [*request.then, *request.otherwise]
        # Far more would end the session, and with it the calls of others.
        if len(conditions) + len(steps) > _MAX_TRANSACTION_ITEMS:
            raise InvalidRequestError(
                f"a transaction has at most {_MAX_TRANSACTION_ITEMS} conditions and steps; split it"
            )
        is_write = any(step.HasField("write") for step in steps)
        response = await self._send(kv_pb2.Request(transact=request), timeout, is_write=is_write)
        result = response.transact
        return Transacted(
            succeeded=result.succeeded,
            version=result.version,
            values=[
                decode_value(step.value) if step.HasField("value") else None
                for step in result.results
            ],
            cursor=str(Cursor(result.snapshot)),
        )

    async def transaction[T](self, body: Callable[[AsyncTransaction], Awaitable[T]]) -> T:
        """Runs a function as a transaction, and again if a key that it has read changes meanwhile.

        If the function raises an exception, nothing is written.
        """
        pauses = self._conflict_pauses()
        while True:
            run = AsyncTransaction(self.read)
            try:
                result = await body(run)
            except Exception:
                # Its reads may be from different moments, and so show a state that never was.
                if not run._reads or await self.transact(*run._conditions()):
                    raise
            else:
                is_empty = not run._reads and not run._writes
                if is_empty or await self.transact(*run._conditions(), then=run._writes.values()):
                    return result
            await self._nodes.waiter.sleep(next(pauses))

    def lock(
        self, name: Data, *, ttl: Seconds = 10, wait: Seconds = math.inf, auto_renew: bool = True
    ) -> AsyncLock:
        """A lock in a strong keyspace, for a `with` block.

        It is renewed while it is held, so `ttl` only bounds the wait for a holder that has died.
        Without `auto_renew`, it expires after `ttl` unless you call `renew` or `keep_alive`.
        """
        return AsyncLock(
            self,
            self._nodes.waiter,
            to_bytes(name),
            ttl=to_seconds(ttl),
            wait=to_seconds(wait),
            auto_renew=auto_renew,
        )

    async def watch(
        self,
        prefix: Data = b"",
        *,
        key: Data | None = None,
        cursor: str | None = None,
        keys_only: bool = False,
    ) -> AsyncWatch:
        """Follows the changes after `cursor`, or else those after this call has returned.

        The keyspace must be strong, with placement `single`, `tag` or `range`.
        """
        request = kv_pb2.WatchRequest(keyspace=self._keyspace, keys_only=keys_only, split=True)
        if key is None:
            request.prefix = to_bytes(prefix)
        elif prefix:
            raise ValueError("a watch takes a prefix or a key, not both")
        else:
            request.key = to_bytes(key)
        if cursor is not None:
            request.cursor.CopyFrom(Cursor.parse(cursor).to_message())
        watch = AsyncWatch(self._nodes, request, self._timeout)
        await watch._open()
        return watch

    async def _send(
        self, request: kv_pb2.Request, timeout: Seconds | None, *, is_write: bool
    ) -> kv_pb2.Response:
        operation_of(request).keyspace = self._keyspace
        seconds = self._timeout if timeout is None else to_timeout(timeout)
        return await Attempts(self._nodes, request, seconds, is_write=is_write).run()

    async def _fetch_page(self, request: kv_pb2.Request) -> kv_pb2.Response:
        return await self._send(request, None, is_write=False)

    async def _compare(
        self, request: kv_pb2.CompareAndSetRequest, timeout: Seconds | None
    ) -> Compared:
        response = await self._send(kv_pb2.Request(compare_and_set=request), timeout, is_write=True)
        result = response.compare_and_set
        current = result.current if result.HasField("current") else None
        return Compared(applied=result.applied, version=result.version, current=current)

    def _conflict_pauses(self) -> Iterator[float]:
        """The pauses after conflicts, until these have lasted for the timeout."""
        deadline = time.monotonic() + self._timeout
        for pause in backoff(0.002, 0.2):
            if time.monotonic() + pause >= deadline:
                raise ContendedError("other clients kept changing the keys; use `incr` or a lock")
            yield pause
