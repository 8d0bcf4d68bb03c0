"""The blocking client. It runs the calls of the asynchronous one on the caller's thread."""

import copy
import functools
import inspect
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, Concatenate, Self

from ._arguments import Seconds
from ._client import DEFAULT_ENDPOINT, DEFAULT_TIMEOUT, AsyncClient
from ._dialer import File
from ._io import finish
from ._listing import AsyncListing
from ._lock import AsyncLock
from ._results import Entry, Event
from ._settings import arguments_of_environment, arguments_of_url
from ._transaction import AsyncTransaction
from ._watch import AsyncWatch


def _converted[**P, T, U](
    method: Callable[Concatenate[Any, P], T], convert: Callable[[T], U]
) -> Callable[Concatenate[Any, P], U]:
    """A method that calls `method` on `self._inner`, with its arguments and documentation."""

    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> U:
        return convert(method(self._inner, *args, **kwargs))

    functools.update_wrapper(call, method)
    return call


def _blocking[**P, T](
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    return _converted(method, finish)


class Listing:
    """The entries of a scan or a range; see `AsyncListing`."""

    def __init__(self, inner: AsyncListing) -> None:
        self._inner = inner

    @property
    def position(self) -> str:
        return self._inner.position

    @property
    def cursor(self) -> str:
        return self._inner.cursor

    def __iter__(self) -> Listing:
        return self

    def __next__(self) -> Entry:
        try:
            return finish(self._inner.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None


class Watch:
    """The changes of some keys; see `AsyncWatch`. Another thread may close it."""

    def __init__(self, inner: AsyncWatch) -> None:
        self._inner = inner

    @property
    def cursor(self) -> str:
        return self._inner.cursor

    poll = _blocking(AsyncWatch.poll)

    def close(self) -> None:
        self._inner.close()

    def __iter__(self) -> Watch:
        return self

    def __next__(self) -> Event:
        event = self.poll()
        if event is None:
            raise StopIteration
        return event

    def __enter__(self) -> Watch:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Lock:
    """A lock with a TTL and a fencing token; see `AsyncLock`."""

    def __init__(self, inner: AsyncLock) -> None:
        self._inner = inner

    @property
    def token(self) -> int:
        return self._inner.token

    @property
    def is_held(self) -> bool:
        return self._inner.is_held

    acquire = _blocking(AsyncLock.acquire)
    renew = _blocking(AsyncLock.renew)
    keep_alive = _blocking(AsyncLock.keep_alive)
    release = _blocking(AsyncLock.release)

    def __enter__(self) -> Lock:
        self.acquire()
        return self

    def __exit__(self, *exception: object) -> None:
        finish(self._inner.__aexit__(*exception))


class Transaction:
    """One run of the function given to `transaction`. Its writes wait for the commit."""

    def __init__(self, inner: AsyncTransaction) -> None:
        self._inner = inner
        self.put = inner.put
        self.delete = inner.delete

    get = _blocking(AsyncTransaction.get)


class Client:
    """A blocking client, which threads, greenlets and forked processes can share.

    `AsyncClient` describes the options.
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
        self._inner = AsyncClient(
            endpoints,
            keyspace,
            timeout=timeout,
            bulk=bulk,
            discover=discover,
            token=token,
            token_without_tls=token_without_tls,
            tls=tls,
            tls_ca=tls_ca,
            tls_cert=tls_cert,
            tls_key=tls_key,
        )._blocking()

    @classmethod
    def from_url(cls, url: str, **options: Any) -> Self:
        """See `AsyncClient.from_url`."""
        return cls(**arguments_of_url(url) | options)

    @classmethod
    def from_env(cls, keyspace: str = "default", **options: Any) -> Self:
        """See `AsyncClient.from_env`."""
        return cls(keyspace=keyspace, **arguments_of_environment() | options)

    def in_keyspace(self, keyspace: str) -> Client:
        """A client for another keyspace, on the same connections. Closing one closes both."""
        other = copy.copy(self)
        other._inner = self._inner.in_keyspace(keyspace)
        return other

    close = _blocking(AsyncClient.close)
    get = _blocking(AsyncClient.get)
    read = _blocking(AsyncClient.read)
    exists = _blocking(AsyncClient.exists)
    put = _blocking(AsyncClient.put)
    delete = _blocking(AsyncClient.delete)
    get_many = _blocking(AsyncClient.get_many)
    put_many = _blocking(AsyncClient.put_many)
    delete_many = _blocking(AsyncClient.delete_many)
    scan = _converted(AsyncClient.scan, Listing)
    range = _converted(AsyncClient.range, Listing)
    incr = _blocking(AsyncClient.incr)
    compare_and_set = _blocking(AsyncClient.compare_and_set)
    update = _blocking(AsyncClient.update)
    merge_update = _blocking(AsyncClient.merge_update)
    expire = _blocking(AsyncClient.expire)
    transact = _blocking(AsyncClient.transact)
    lock = _converted(AsyncClient.lock, Lock)
    watch = _converted(AsyncClient.watch, lambda opening: Watch(finish(opening)))

    def transaction[T](self, body: Callable[[Transaction], T]) -> T:
        """Runs a function as a transaction, and again if a key that it has read changes meanwhile.

        If the function raises an exception, nothing is written.
        """
        if inspect.iscoroutinefunction(body):
            raise TypeError("an `async` function needs an `AsyncClient`")

        async def run(inner: AsyncTransaction) -> T:
            return body(Transaction(inner))

        return finish(self._inner.transaction(run))

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
