"""The attempts of one request: on which node, for how long, and whether another one is safe.

A read can always be repeated. Every write has an id, with which the nodes apply it at most once.
"""

import copy
import secrets
import time

from ._errors import (
    Error,
    IndeterminateError,
    InvalidRequestError,
    RateLimitedError,
    RejectedError,
    UnavailableError,
    from_response,
)
from ._nodes import Nodes
from ._proto import kv_pb2
from ._session import MAX_MESSAGE_BYTES, VERSIONS_PER_SECOND, Session, operation_of
from ._waiting import backoff

_GRACE = 0.25
"""The time beyond a timeout for the node's own error to arrive."""
_OPEN_TIMEOUT = 0.5
"""The wait for a connection before the next node is tried. It goes on connecting meanwhile."""
_MIN_ATTEMPT = 0.5
"""With less time, a write could become indeterminate although the cluster has recovered."""
_MAX_ANCHOR_RENEWALS = 3
_MAX_ANCHOR_LEAD = 20 * VERSIONS_PER_SECOND
"""After a restart, versions run ahead of the clock. Every partition accepts this much."""


class Attempts:
    def __init__(
        self, nodes: Nodes, request: kv_pb2.Request, timeout: float, *, is_write: bool
    ) -> None:
        self._nodes = nodes
        self._request = request
        self._operation = operation_of(request)
        self._is_write = is_write
        self._started = time.monotonic()
        self._deadline = self._started + timeout
        self._min_attempt = min(_MIN_ATTEMPT, timeout / 4)
        self._doubt: IndeterminateError | None = None
        """The error of the first attempt that may have been applied."""
        self._offered_version = 0
        self._renewals: list[int] = []
        """The versions that nodes have named in place of stale anchors."""
        if is_write:
            self._operation.attempt.id = secrets.randbits(64)

    async def run(self) -> kv_pb2.Response:
        if (size := self._request.ByteSize()) > MAX_MESSAGE_BYTES:
            raise InvalidRequestError(
                f"the request has {size} bytes, about 4 MiB or more; split it"
            )
        try:
            return await self._try_nodes()
        except RejectedError as error:
            # The rejection of a retry says nothing about the attempt before it.
            if self._doubt is not None:
                raise self._doubt from error
            raise

    async def _try_nodes(self) -> kv_pb2.Response:
        pauses = backoff(0.01, 0.5)
        failures: dict[str, Error] = {}
        while True:
            if self._doubt is not None and self._nodes.is_closed:
                raise self._doubt
            endpoint = self._nodes.current()
            session = self._nodes.session(endpoint)
            pause = next(pauses) if endpoint in failures else 0
            try:
                return await self._ask(session)
            except RateLimitedError as error:
                pause = error.retry_after + next(pauses)
                if self._left() - pause < self._min_attempt:
                    raise
            except (UnavailableError, IndeterminateError) as error:
                if isinstance(error, IndeterminateError) and self._doubt is None:
                    self._doubt = error
                    self._operation.attempt.first_asked = session.process
                failures[endpoint] = error
                self._nodes.leave(endpoint)
                if self._left() - pause < self._min_attempt:
                    raise UnavailableError("; ".join(map(str, failures.values()))) from None
            await self._nodes.waiter.sleep(pause)

    async def _ask(self, session: Session) -> kv_pb2.Response:
        await self._nodes.waiter.wait(session.opened, min(_OPEN_TIMEOUT, self._left() / 2))
        if not session.opened.done():
            raise UnavailableError(f"{session.endpoint} has not accepted a connection")
        while True:
            if self._is_write:
                self._describe_attempt(session)
            response = await self._exchange(session)
            if not response.HasField("error"):
                result = getattr(response, response.WhichOneof("result"))
                self._follow(getattr(result, "version", 0) or getattr(result, "timestamp", 0))
                return response
            if self._doubt is not None or not response.error.HasField("anchor_version"):
                raise from_response(response.error, session.endpoint, is_write=self._is_write)
            self._renewals.append(response.error.anchor_version)
            self._follow(response.error.anchor_version)

    async def _exchange(self, session: Session) -> kv_pb2.Response:
        now = time.monotonic()
        timeout = self._deadline - now
        if timeout <= 0:
            raise UnavailableError(f"the timeout ended before {session.endpoint} could be asked")
        if len(self._nodes.endpoints) > 1 and timeout > 2 * _MIN_ATTEMPT:
            # A node that hangs must leave time for another.
            timeout /= 2
        self._operation.timeout_ms = max(1, int(timeout * 1000))
        call = session.start(self._request, now)
        try:
            await self._nodes.waiter.wait(call.response, timeout + _GRACE)
        finally:
            session.forget(call)
        if call.response.done() and (response := call.response.result()) is not None:
            return response

        silence = UnavailableError(f"{session.endpoint} did not respond within {timeout:.1f} s")
        failure = copy.copy(session.failure) or silence
        if call.is_sent and self._is_write:
            raise IndeterminateError(f"{failure}. Read the key before you write it again")
        raise failure

    def _describe_attempt(self, session: Session) -> None:
        attempt = self._operation.attempt
        if self._doubt is not None:
            # The anchor must stay. Under a new one, a leader could overlook the first attempt's
            # result, and apply the write again.
            attempt.retried_after_ms = int((time.monotonic() - self._started) * 1000)
            return
        anchor = session.anchor()
        if anchor is None or len(self._renewals) > _MAX_ANCHOR_RENEWALS:
            # Without an anchor, the first attempt always runs, and a retry can only confirm it.
            attempt.ClearField("anchor")
            return
        self._offered_version = anchor.version
        if self._renewals:
            anchor.version = self._renewals[-1]
        elif self._is_slightly_ahead(self._nodes.newest_version):
            anchor.version = self._nodes.newest_version
        attempt.anchor.CopyFrom(anchor)

    def _follow(self, version: int) -> None:
        if self._is_slightly_ahead(version):
            self._nodes.newest_version = max(self._nodes.newest_version, version)

    def _is_slightly_ahead(self, version: int) -> bool:
        return 0 < version - self._offered_version <= _MAX_ANCHOR_LEAD

    def _left(self) -> float:
        return self._deadline - time.monotonic()
