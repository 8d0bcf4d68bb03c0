"""The calls of a client. `_blocking` offers the same ones without `await`."""

import copy
import math
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from typing import Any, Self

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
from ._batch import run_batch, to_keys, too_large, unless_failed
from ._cursor import Cursor
from ._dialer import Dialer, File, Tls, parse_endpoints
from ._errors import (
    ContendedError,
    Error,
    InvalidRequestError,
    PreconditionError,
    UnavailableError,
    only_value,
)
from ._io import AsyncIo, BlockingIo, Io, backoff
from ._listing import AsyncListing
from ._lock import AsyncLock
from ._nodes import Nodes
from ._proto import kv_pb2
from ._results import Compared, Entry, Transacted, decode_entry, decode_value, plain_value
from ._retry import Call, Outcome
from ._session import MAX_MESSAGE_BYTES
from ._settings import arguments_of_environment, arguments_of_url
from ._transaction import AsyncTransaction, If, Step
from ._watch import AsyncWatch

DEFAULT_ENDPOINT = "127.0.0.1:7400"
DEFAULT_TIMEOUT = 10.0
_MAX_TRANSACTION_ITEMS = 1000
_KINDS = {
    kv_pb2.GetRequest: "get",
    kv_pb2.PutRequest: "put",
    kv_pb2.DeleteRequest: "delete",
    kv_pb2.ScanRequest: "scan",
    kv_pb2.RangeRequest: "range",
    kv_pb2.CompareAndSetRequest: "compare_and_set",
    kv_pb2.IncrementRequest: "increment",
    kv_pb2.TransactRequest: "transact",
}
"""The field of each operation in a request, and of its result in a response."""


class AsyncClient:
    """A client for asyncio. It connects with its first request, and again after a fork.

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
        discover: bool = True,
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

        Requests go to the replicas of their keys, among the nodes in the data centres of the
        endpoints. Without `discover`, or behind a proxy, they go only to the endpoints.
        """
        addresses = parse_endpoints(endpoints)
        uses_tls = tls or tls_ca or tls_cert or tls_key
        certificates = Tls(tls_ca, tls_cert, tls_key) if uses_tls else None
        dialer = Dialer(certificates, token, token_without_tls=token_without_tls, bulk=bulk)
        for address in addresses:
            dialer.check_address(address)
        self._nodes = Nodes(addresses, dialer, discover=discover)
        self._io: Io = AsyncIo()
        self._keyspace = keyspace
        self._timeout = to_timeout(timeout)

    @classmethod
    def from_url(cls, url: str, **options: Any) -> Self:
        """A client for `kvorum://[TOKEN@]HOST:PORT,HOST:PORT[/KEYSPACE][?OPTION=VALUE&...]`.

        The scheme `kvorums` switches TLS on. `options` override those of the URL.
        """
        return cls(**arguments_of_url(url) | options)

    @classmethod
    def from_env(cls, keyspace: str = "default", **options: Any) -> Self:
        """A client with the variables that `kvctl` reads, unless `options` override them.

        They are KVORUM_ENDPOINT, KVORUM_TOKEN, KVORUM_TLS_CA and KVORUM_TOKEN_WITHOUT_TLS.
        """
        return cls(keyspace=keyspace, **arguments_of_environment() | options)

    def in_keyspace(self, keyspace: str) -> AsyncClient:
        """A client for another keyspace, on the same connections. Closing one closes both."""
        other = copy.copy(self)
        other._keyspace = keyspace
        return other

    async def close(self) -> None:
        await self._io.join_shielded()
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
        key = to_bytes(key)
        return plain_value(key, (await self._get_call(key, r, strict, timeout).run_one()).get)

    async def read(
        self,
        key: Data,
        *,
        r: Level | None = None,
        strict: bool | None = None,
        timeout: Seconds | None = None,
    ) -> Entry:
        """Like `get`, with the siblings, the causal context, the version and the expiry."""
        key = to_bytes(key)
        return decode_entry(key, (await self._get_call(key, r, strict, timeout).run_one()).get)

    async def exists(
        self, key: Data, *, r: Level | None = None, timeout: Seconds | None = None
    ) -> bool:
        """Whether the key has a value, of any type and size."""
        try:
            return bool((await self.read(key, r=r, timeout=timeout)).values)
        except PreconditionError:
            # The value is too large for a read. A keyspace with such values has transactions.
            return (await self.transact(If.present(key), timeout=timeout)).succeeded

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
            return (await self._send(typed, timeout)).compare_and_set.version
        message = kv_pb2.SessionRequest()
        put = message.requests.add().put
        put.key = key = to_bytes(key)
        put.value = to_bytes(value)
        # Setting only the options in use is faster than a constructor with all of them.
        if (
            ttl is not None
            or expires_at is not None
            or context
            or w is not None
            or strict is not None
        ):
            options = kv_pb2.PutRequest(
                ttl_ms=to_ttl_ms(ttl),
                expires_at=to_unix_ms(expires_at),
                context=context,
                level=to_level(w),
                consistency=to_consistency(strict),
            )
            put.MergeFrom(options)
        call = self._call(message, "put", [put], key, timeout, is_write=True)
        return (await call.run_one()).put.timestamp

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
            await self._send(delete, timeout)
            return
        except PreconditionError:
            if context:
                raise
        # The keyspace is causal, and needs to know which values to delete.
        got = await self._get_call(delete.key, w, strict, timeout).run_one()
        delete.context = _context_to_delete(got.get)
        await self._send(delete, timeout)

    async def get_many(
        self, keys: Iterable[Data], *, r: Level | None = None, timeout: Seconds | None = None
    ) -> list[bytes | None]:
        """The value of each key, in order. Raises `BatchError` if any fails."""
        batch = to_keys(keys)
        results: list[object] = []
        for key, outcome in zip(batch, await self._get_all(batch, r, timeout), strict=True):
            try:
                results.append(
                    outcome if isinstance(outcome, Error) else plain_value(key, outcome.get)
                )
            except Error as error:
                results.append(error)
        return unless_failed(results)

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
        template = kv_pb2.PutRequest(ttl_ms=to_ttl_ms(ttl), level=to_level(w))
        outcomes = await self._run_batch(template, keys, timeout, payloads=("value", values))
        return unless_failed(
            [
                outcome if isinstance(outcome, Error) else outcome.put.timestamp
                for outcome in outcomes
            ]
        )

    async def delete_many(
        self, keys: Iterable[Data], *, w: Level | None = None, timeout: Seconds | None = None
    ) -> None:
        """Deletes each key on its own. Raises `BatchError` if any fails."""
        batch = to_keys(keys)
        outcomes = await self._delete_all(batch, [b""] * len(batch), w, timeout)
        # A causal keyspace needs to know which values to delete.
        refused = [index for index, it in enumerate(outcomes) if isinstance(it, PreconditionError)]
        reads = await self._get_all([batch[index] for index in refused], w, timeout)
        contexts = {}
        for index, read in zip(refused, reads, strict=True):
            try:
                if isinstance(read, Error):
                    raise read
                contexts[index] = _context_to_delete(read.get)
            except Error as error:
                outcomes[index] = error
        again = [batch[index] for index in contexts]
        deletes = await self._delete_all(again, list(contexts.values()), w, timeout)
        for index, outcome in zip(contexts, deletes, strict=True):
            outcomes[index] = outcome
        unless_failed([outcome if isinstance(outcome, Error) else None for outcome in outcomes])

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
        return AsyncListing(self._fetch_page, self.read, kv_pb2.Request(scan=scan), limit, position)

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
        return AsyncListing(
            self._fetch_page, self.read, kv_pb2.Request(range=keys), limit, position
        )

    async def incr(
        self, key: Data, by: int = 1, *, ttl: Seconds | None = None, timeout: Seconds | None = None
    ) -> int:
        """Adds to a counter in a strong keyspace, and returns the sum. `ttl` is for a new key."""
        increment = kv_pb2.IncrementRequest(key=to_bytes(key), amount=by, ttl_ms=to_ttl_ms(ttl))
        return (await self._send(increment, timeout)).increment.value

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
        call = self._compare_call(key, expected, value, ttl, expires_at, timeout)
        result = (await call.run_one()).compare_and_set
        current = result.current if result.HasField("current") else None
        return Compared(applied=result.applied, version=result.version, current=current)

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
            await self._io.sleep(next(pauses))

    async def merge_update(
        self,
        key: Data,
        merge: Callable[[list[bytes]], Data],
        change: Callable[[bytes | None], Data | None],
        *,
        ttl: Seconds | None = None,
        r: Level | None = None,
        w: Level | None = None,
        strict: bool | None = None,
        timeout: Seconds | None = None,
    ) -> bytes | None:
        """Replaces the values of a key in a causal keyspace with `change(value)`, and returns that.

        If there are siblings, `merge` first makes one value of them. None stands for a missing key.
        Each function runs at most once. A concurrent write becomes a sibling for the next merge.
        """
        entry = await self.read(key, r=r, strict=strict, timeout=timeout)
        if not entry.context:
            raise PreconditionError(f"the keyspace {self._keyspace!r} is strong; use `update`")
        siblings = list(dict.fromkeys(value.data for value in entry.values))
        value = change(to_bytes(merge(siblings)) if len(siblings) > 1 else entry.newest)
        if value is None:
            await self.delete(key, context=entry.context, w=w, strict=strict, timeout=timeout)
            return None
        await self.put(
            key, value, ttl=ttl, context=entry.context, w=w, strict=strict, timeout=timeout
        )
        return to_bytes(value)

    async def expire(self, key: Data, ttl: Seconds) -> bool:
        """Gives a key in a strong keyspace a new TTL, and returns whether the key exists.

        This writes the value again, so the key gets a new version.
        """
        ttl_ms = to_ttl_ms(ttl)
        pauses = self._conflict_pauses()
        while values := (await self.read(key)).values:
            same = kv_pb2.CompareAndSetRequest(
                key=to_bytes(key),
                if_version=values[0].version,
                set_typed={"value_type": values[0].value_type, "value": values[0].data},
                ttl_ms=ttl_ms,
            )
            if (await self._send(same, None)).compare_and_set.applied:
                return True
            await self._io.sleep(next(pauses))
        return False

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
        # Far more would end the session, which would leave the write indeterminate.
        if len(conditions) + len(steps) > _MAX_TRANSACTION_ITEMS:
            raise InvalidRequestError(
                f"a transaction has at most {_MAX_TRANSACTION_ITEMS} conditions and steps; split it"
            )
        is_write = any(step.HasField("write") for step in steps)
        keys = [condition.key for condition in request.conditions] + [step.key for step in steps]
        call = self._single_call(request, keys[0] if keys else None, timeout, is_write=is_write)
        result = (await call.run_one()).transact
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
            await self._io.sleep(next(pauses))

    def lock(
        self, name: Data, *, ttl: Seconds = 10, wait: Seconds = math.inf, auto_renew: bool = True
    ) -> AsyncLock:
        """A lock in a strong keyspace, for a `with` block.

        It is renewed while it is held, so `ttl` only bounds the wait for a holder that has died.
        Without `auto_renew`, it expires after `ttl` unless you call `renew` or `keep_alive`.
        """
        return AsyncLock(
            self,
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
        watch = AsyncWatch(self._nodes, self._io, request, self._timeout)
        await watch._open()
        return watch

    def _blocking(self) -> AsyncClient:
        """The same client with blocking I/O, whose coroutines `finish` can run."""
        other = copy.copy(self)
        other._io = BlockingIo()
        return other

    def _call(
        self,
        message: kv_pb2.SessionRequest,
        kind: str,
        operations: list[Any],
        key: bytes | None,
        timeout: Seconds | None,
        *,
        is_write: bool,
    ) -> Call:
        """The call for a message. The other requests of a batch have their keyspace already."""
        operations[0].keyspace = self._keyspace
        if len(operations) == 1 and (size := message.ByteSize()) > MAX_MESSAGE_BYTES:
            raise too_large(size)
        seconds = self._timeout if timeout is None else to_timeout(timeout)
        return Call(
            self._nodes,
            self._io,
            message,
            kind,
            operations,
            key=key,
            timeout=seconds,
            is_write=is_write,
        )

    def _single_call(
        self, operation: Any, key: bytes | None, timeout: Seconds | None, *, is_write: bool
    ) -> Call:
        kind = _KINDS[type(operation)]
        message = kv_pb2.SessionRequest()
        copied = getattr(message.requests.add(), kind)
        copied.CopyFrom(operation)
        return self._call(message, kind, [copied], key, timeout, is_write=is_write)

    async def _send(self, write: Any, timeout: Seconds | None) -> kv_pb2.Response:
        return await self._single_call(write, write.key, timeout, is_write=True).run_one()

    def _get_call(
        self, key: bytes, r: Level | None, strict: bool | None, timeout: Seconds | None
    ) -> Call:
        message = kv_pb2.SessionRequest()
        get = message.requests.add().get
        get.key = key
        if r is not None or strict is not None:
            get.MergeFrom(kv_pb2.GetRequest(level=to_level(r), consistency=to_consistency(strict)))
        return self._call(message, "get", [get], key, timeout, is_write=False)

    def _compare_call(
        self,
        key: Data,
        expected: Data | int | None,
        value: Data | None,
        ttl: Seconds | None,
        expires_at: float | None = None,
        timeout: Seconds | None = None,
    ) -> Call:
        if value is None:
            request = kv_pb2.CompareAndSetRequest(delete=True)
        else:
            request = kv_pb2.CompareAndSetRequest(
                set=to_bytes(value), ttl_ms=to_ttl_ms(ttl), expires_at=to_unix_ms(expires_at)
            )
        request.key = to_bytes(key)
        if expected is None:
            request.if_absent = True
        elif isinstance(expected, int):
            request.if_version = expected
        else:
            request.if_value = to_bytes(expected)
        return self._single_call(request, request.key, timeout, is_write=True)

    async def _fetch_page(self, request: kv_pb2.Request) -> kv_pb2.Response:
        if request.HasField("scan"):
            return await self._single_call(request.scan, None, None, is_write=False).run_one()
        first_key = max(request.range.prefix, request.range.start)
        return await self._single_call(request.range, first_key, None, is_write=False).run_one()

    async def _get_all(
        self, keys: list[bytes], r: Level | None, timeout: Seconds | None
    ) -> list[Outcome]:
        return await self._run_batch(kv_pb2.GetRequest(level=to_level(r)), keys, timeout)

    async def _delete_all(
        self, keys: list[bytes], contexts: list[bytes], w: Level | None, timeout: Seconds | None
    ) -> list[Outcome]:
        template = kv_pb2.DeleteRequest(level=to_level(w))
        return await self._run_batch(template, keys, timeout, payloads=("context", contexts))

    async def _run_batch(
        self,
        template: Any,
        keys: list[bytes],
        timeout: Seconds | None,
        *,
        payloads: tuple[str, list[bytes]] | None = None,
    ) -> list[Outcome]:
        """Sends `template` for each key. Writes have `payloads`: a field, and its values."""
        kind = _KINDS[type(template)]
        template.keyspace = self._keyspace

        async def send(start: int, end: int) -> list[Outcome]:
            message = kv_pb2.SessionRequest()
            add_request = message.requests.add
            operations = []
            for index, key in enumerate(keys[start:end]):
                request = add_request()
                request.id = index
                operation = getattr(request, kind)
                operation.MergeFrom(template)
                operation.key = key
                if payloads is not None:
                    setattr(operation, payloads[0], payloads[1][start + index])
                operations.append(operation)
            is_write = payloads is not None
            call = self._call(message, kind, operations, keys[start], timeout, is_write=is_write)
            return await call.run()

        return await run_batch(keys, payloads[1] if payloads else None, send)

    def _conflict_pauses(self) -> Iterator[float]:
        """The pauses after conflicts, until these have lasted for the timeout."""
        deadline = time.monotonic() + self._timeout
        for pause in backoff(0.002, 0.2):
            if time.monotonic() + pause >= deadline:
                raise ContendedError("other clients kept changing the keys; use `incr` or a lock")
            yield pause


def _context_to_delete(got: kv_pb2.GetResponse) -> bytes:
    # A context that covers nothing would delete nothing, and report a success.
    if got.replicas.sloppy and not got.versions:
        raise UnavailableError(
            "the reachable nodes have no value to delete, but the other replicas may; try again"
        )
    return got.context
