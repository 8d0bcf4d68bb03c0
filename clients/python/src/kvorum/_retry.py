"""The attempts of one message of requests: on which node, how long, and whether another is safe.

A read can always be repeated. Every write has an id, with which the nodes apply it at most once.
"""

import enum
import os
import ssl
import struct
import time
from collections.abc import Iterator
from typing import Any

from ._anchor import Anchoring
from ._errors import (
    Error,
    IndeterminateError,
    RateLimitedError,
    RejectedError,
    UnavailableError,
    from_response,
)
from ._framing import Code, TlsExpectedError
from ._io import Io, backoff
from ._nodes import Nodes, Route
from ._pool import MAX_SESSIONS, Node, Pool
from ._proto import kv_pb2
from ._session import PROBE_ID, Session
from ._stream import EndedError

_GRACE = 0.25
"""The time beyond a timeout for the node's own error to arrive."""
_OPEN_TIMEOUT = 0.5
_STALL_TIMEOUT = 0.25
"""The waits for a connection and for the answer to a probe, before the next node is tried. They
double whenever the node has used one up, so that a call gets through if all nodes are slow."""
_PROBE_INTERVAL = 0.05
_MIN_ATTEMPT = 0.5
"""With less time, a write could become indeterminate although the cluster has recovered."""
_MAX_UNRESOLVED = 3
"""Outside strong keyspaces, other nodes can only confirm a write. So many may fail to do so."""
_STRONG_ACTOR = 0
_STRONG_KINDS = frozenset(["compare_and_set", "increment", "transact"])
_UNMEASURED_KINDS = frozenset(["scan", "range", "transact"])

type Outcome = kv_pb2.Response | Error


class _Next(enum.Enum):
    """What follows an attempt that has left requests open."""

    SAME_NODE = enum.auto()
    OTHER_NODE = enum.auto()
    OTHER_NODE_ONCE = enum.auto()
    """Another node may succeed, but waiting does not help."""


class _SilenceError(TimeoutError):
    """The node has stopped answering probes, or has not responded within the attempt's time."""


class Call:
    """Requests of one kind, whose ids are their indexes in the message."""

    # Most calls have one attempt, and never change these.
    _silences: dict[Node, int] | None = None
    _pauses: Iterator[float] | None = None
    _retry_after = 0.0
    _unresolved = 0
    _has_reconnected = False
    _is_first_attempt = True

    def __init__(
        self,
        nodes: Nodes,
        io: Io,
        message: kv_pb2.SessionRequest,
        kind: str,
        operations: list[Any],
        *,
        key: bytes | None,
        timeout: float,
        is_write: bool,
    ) -> None:
        """`operations` are the field `kind` of each request. `key` chooses the node."""
        self._nodes = nodes
        self._io = io
        self._message = message
        self._kind = kind
        self._operations = operations
        self._keyspace: str = operations[0].keyspace
        self._key = key
        self._timeout = timeout
        self._is_write = is_write
        self._is_strong = kind in _STRONG_KINDS or self._keyspace in nodes.strong_keyspaces
        self._started = time.monotonic()
        self._deadline = self._started + timeout
        self._open = set(range(len(operations)))
        """The requests that have no final outcome yet."""
        self._outcomes: list[Outcome | None] = [None] * len(operations)
        self._doubts: dict[int, IndeterminateError] = {}
        """For each write that may have been applied, the error of the first such attempt."""
        self._failures: dict[Node, Error] = {}
        self._anchoring = Anchoring(nodes)
        if is_write:
            ids = struct.iter_unpack("Q", os.urandom(8 * len(operations)))
            for operation, (number,) in zip(operations, ids, strict=True):
                operation.attempt.id = number

    async def run_one(self) -> kv_pb2.Response:
        [outcome] = await self.run()
        if isinstance(outcome, Error):
            raise outcome
        return outcome

    async def run(self) -> list[Outcome]:
        """Returns the response or the error of each request."""
        if self._started >= self._nodes.refresh_at:
            self._nodes.route(self._keyspace, None)
            await self._nodes.refresh(self._io, min(_OPEN_TIMEOUT, self._timeout / 4))
        await self._try_nodes()
        if self._open:
            unavailable = UnavailableError("; ".join(map(str, self._failures.values())))
            for index in self._open:
                if not isinstance(self._outcomes[index], RateLimitedError):
                    self._outcomes[index] = unavailable
        outcomes: list[Any] = self._outcomes
        for index, doubt in self._doubts.items():
            # The rejection of a retry says nothing about the attempt before it.
            if isinstance(outcomes[index], Error):
                if outcomes[index] is not doubt:
                    doubt.__cause__ = outcomes[index]
                outcomes[index] = doubt
        return outcomes

    async def settle(self) -> None:
        """After an interruption of `run`, finishes the writes that are in doubt.

        In a strong keyspace, such a write has then been applied or refused, and cannot come later.
        """
        self._open &= self._doubts.keys()
        self._deadline = time.monotonic() + self._timeout
        await self._try_nodes()

    async def _try_nodes(self) -> None:
        nodes = self._nodes
        for_leader = self._is_strong and (self._is_write or nodes.has_groups(self._keyspace))
        while self._open and not (self._doubts and nodes.is_closed):
            route = nodes.route(self._keyspace, self._key)
            now = time.monotonic()
            candidates = route.in_order(now, for_leader=for_leader)
            if candidates[0] is not route.nodes[0]:
                skipped = nodes.pool(self._io, route.nodes[0])
                await skipped.check_recovery(now, nodes.reads.patience)
            is_lasting = True
            for node in candidates:
                step = _Next.SAME_NODE
                while step is _Next.SAME_NODE:
                    step = await self._ask(node, route, for_leader=for_leader)
                    if not self._open or self._unresolved >= _MAX_UNRESOLVED:
                        return
                    if not await self._pause(self._retry_after):
                        return
                is_lasting = is_lasting and step is _Next.OTHER_NODE_ONCE
            if is_lasting or not await self._pause(self._next_backoff()):
                return

    async def _pause(self, seconds: float) -> bool:
        """Returns False at once if that would leave too little time for another attempt."""
        self._retry_after = 0
        if self._deadline - time.monotonic() - seconds < min(_MIN_ATTEMPT, self._timeout / 4):
            return False
        if seconds:
            await self._io.sleep(seconds)
        return True

    def _next_backoff(self) -> float:
        self._pauses = self._pauses or backoff(0.01, 0.5)
        return next(self._pauses)

    async def _ask(self, node: Node, route: Route, *, for_leader: bool) -> _Next:
        """Makes one attempt of all open requests."""
        has_others = len(route.nodes) > 1
        pool = self._nodes.pool(self._io, node)
        left = self._deadline - time.monotonic()
        if not await pool.slots.acquire(left / 2 if has_others else left):
            why = f"all {MAX_SESSIONS} connections to {node.address} have stayed busy"
            self._failures[node] = UnavailableError(why)
            return _Next.OTHER_NODE
        try:
            deadline = self._deadline
            if has_others:
                now = time.monotonic()
                deadline = now + min(self._grown(_OPEN_TIMEOUT, node), (deadline - now) / 2)
            try:
                session = await pool.take(deadline, for_write=self._is_write)
            except OSError as failure:
                return self._on_unreachable(node, failure)
            return await self._exchange(node, pool, session, route, for_leader=for_leader)
        finally:
            self._is_first_attempt = False
            pool.slots.release()

    async def _exchange(
        self, node: Node, pool: Pool, session: Session, route: Route, *, for_leader: bool
    ) -> _Next:
        now = time.monotonic()
        timeout = self._deadline - now
        if timeout <= 0:
            pool.give_back(session)
            self._failures[node] = UnavailableError(f"no time was left to ask {node.address}")
            return _Next.OTHER_NODE
        if len(route.nodes) > 1 and timeout > 2 * _MIN_ATTEMPT:
            # A node that hangs must leave time for another.
            timeout /= 2
        message = self._prepare(session, now, timeout)
        waiting = self._open.copy()
        refusals: list[kv_pb2.Response] = []
        try:
            await session.send(message, now, timeout)
            await self._collect(node, session, route, waiting, refusals, now, timeout, for_leader)
        except OSError as failure:
            self._on_refusals(node, session, refusals)
            return self._on_broken(node, pool, session, waiting, failure)
        except BaseException:
            session.close()
            for response in refusals:
                waiting.add(response.id)
            self._doubt(waiting, session, "the call was interrupted")
            raise
        session.note_calibrated()
        pool.give_back(session)
        self._nodes.last_responder = node
        if len(refusals) < len(message.requests):
            # As if they were separate, each request of a batch has the time for its own retries.
            self._deadline = time.monotonic() + self._timeout
            return self._on_refusals(node, session, refusals, has_progressed=True)
        return self._on_refusals(node, session, refusals)

    def _prepare(self, session: Session, now: float, timeout: float) -> kv_pb2.SessionRequest:
        timeout_ms = max(1, int(timeout * 1000))
        asked_ms = session.asked_ms(now)
        anchor = self._anchoring.choose(session, now) if self._is_write else None
        for index in self._open:
            operation = self._operations[index]
            operation.timeout_ms = timeout_ms
            operation.asked_ms = asked_ms
            if not self._is_write:
                continue
            attempt = operation.attempt
            if index in self._doubts:
                # The anchor must stay. Under a new one, a leader could overlook the first attempt's
                # result, and apply the write again.
                attempt.retried_after_ms = int((now - self._started) * 1000)
            elif anchor is None:
                # Without an anchor, the first attempt always runs, and a retry can only confirm it.
                attempt.ClearField("anchor")
            else:
                attempt.anchor.epoch, attempt.anchor.version = anchor
        if len(self._open) == len(self._operations):
            return self._message
        requests = self._message.requests
        return kv_pb2.SessionRequest(requests=[requests[index] for index in sorted(self._open)])

    async def _collect(
        self,
        node: Node,
        session: Session,
        route: Route,
        waiting: set[int],
        refusals: list[kv_pb2.Response],
        sent: float,
        timeout: float,
        for_leader: bool,
    ) -> None:
        """Moves the requests from `waiting` to their outcomes or to `refusals`."""
        nodes = self._nodes
        latency = None
        has_usual_size = len(self._operations) == 1 and self._kind not in _UNMEASURED_KINDS
        # A bulk request may wait at a healthy node.
        if has_usual_size and not nodes.dialer.is_bulk:
            latency = nodes.writes if self._is_write else nodes.reads
        patience = latency and latency.patience
        wait = min(patience or _PROBE_INTERVAL, _PROBE_INTERVAL)
        until = sent + timeout + _GRACE
        is_overdue = False
        now = sent
        while waiting:
            message = await session.receive(min(wait, until - now))
            now = time.monotonic()
            if message is not None:
                self._take(message, waiting, refusals)
                node.lateness.on_answer(now)
                continue
            if now >= until:
                raise _SilenceError(f"did not respond within {timeout:.1f} s")
            if patience and now >= sent + patience and not is_overdue:
                is_overdue = True
                node.lateness.on_overdue(sent, now, patience)
            silence = session.silence(now)
            if silence is None:
                await session.probe(now, until - now)
            elif silence >= self._grown(max(_STALL_TIMEOUT, session.handshake), node):
                node.lateness.on_refusal(now)
                # In other modes, another node usually cannot settle a write without this one.
                if len(route.nodes) > 1 and (self._is_strong or not self._is_write):
                    raise _SilenceError("has stopped responding")
            elif patience and silence >= patience and self._is_first_attempt:
                is_movable = not self._is_write and not for_leader
                if is_movable and route.has_prompt_replica(node, now):
                    raise _SilenceError("is late")
            if now >= sent + 3 * wait:
                wait = _PROBE_INTERVAL
        if latency is not None and self._is_first_attempt and not refusals:
            latency.sample(now - sent)

    def _take(
        self, message: kv_pb2.SessionResponse, waiting: set[int], refusals: list[kv_pb2.Response]
    ) -> None:
        last = None
        for response in message.responses:
            index = response.id
            if index == PROBE_ID:
                continue
            if index not in waiting:
                raise ConnectionError("the node has answered a request that was not sent")
            if response.HasField(self._kind):
                self._outcomes[index] = last = response
                self._open.remove(index)
            else:
                refusals.append(response)
            waiting.remove(index)
        if last is not None:
            self._learn(getattr(last, self._kind))

    def _learn(self, result: Any) -> None:
        """Notes the keyspace's mode, and the version of a write."""
        if self._kind in _STRONG_KINDS:
            self._nodes.note_strong(self._keyspace)
            self._anchoring.follow(result.version)
            return
        if self._is_write:
            self._anchoring.follow(result.timestamp)
            actor = result.actor
        elif self._kind == "get" and result.versions:
            actor = result.versions[0].actor
        else:
            return
        if actor == _STRONG_ACTOR:
            self._nodes.note_strong(self._keyspace)
        elif self._is_strong:
            self._nodes.strong_keyspaces.discard(self._keyspace)

    def _on_refusals(
        self,
        node: Node,
        session: Session,
        refusals: list[kv_pb2.Response],
        *,
        has_progressed: bool = False,
    ) -> _Next:
        """Ends the requests that no retry can help, and decides where the others go."""
        steps = set()
        is_unresolved = False
        stale_version = None
        for response in refusals:
            index = response.id
            refusal = response.error
            error = from_response(refusal, str(node.address), is_write=self._is_write)
            self._outcomes[index] = self._nodes.dialer.advise(error)
            if not isinstance(error, UnavailableError | IndeterminateError):
                self._open.remove(index)
                continue
            self._failures[node] = error
            if isinstance(error, IndeterminateError):
                is_unresolved = is_unresolved or index in self._doubts
                self._note_doubt(index, session, error)
                steps.add(_Next.OTHER_NODE)
            elif refusal.HasField("anchor_version") and index not in self._doubts:
                stale_version = max(stale_version or 0, refusal.anchor_version)
            elif isinstance(error, RateLimitedError):
                self._retry_after = max(self._retry_after, error.retry_after)
            elif refusal.cause == kv_pb2.CAUSE_DISK_FULL or refusal.kind == refusal.DATA_LOSS:
                steps.add(_Next.OTHER_NODE_ONCE)
            elif refusal.kind == refusal.REJECTED:
                node.lateness.on_refusal(time.monotonic())
                steps.add(_Next.OTHER_NODE)
            # A session has room for only so many large requests at a time.
            elif not (has_progressed and refusal.kind == refusal.OVERLOADED):
                steps.add(_Next.OTHER_NODE)
        if stale_version is not None:
            self._anchoring.renew(stale_version)
        if is_unresolved and not self._is_strong:
            self._unresolved += 1
        if self._retry_after:
            self._retry_after += self._next_backoff()
        if _Next.OTHER_NODE in steps:
            return _Next.OTHER_NODE
        return _Next.OTHER_NODE_ONCE if steps else _Next.SAME_NODE

    def _on_unreachable(self, node: Node, failure: OSError) -> _Next:
        """Handles a failure before which nothing was sent."""
        error = self._nodes.dialer.explain(node.address, failure)
        if not isinstance(error, UnavailableError):
            self._end_all(error)
            return _Next.OTHER_NODE_ONCE
        self._failures[node] = error
        node.lateness.on_refusal(time.monotonic())
        self._nodes.refresh_soon()
        if isinstance(failure, TimeoutError):
            self._note_silence(node)
        # For a client that has never reached its cluster, a TLS failure is a wrong setting.
        is_tls = isinstance(failure, TlsExpectedError | ssl.SSLError)
        if is_tls and not self._nodes.dialer.has_reached_cluster:
            return _Next.OTHER_NODE_ONCE
        return _Next.OTHER_NODE

    def _on_broken(
        self, node: Node, pool: Pool, session: Session, waiting: set[int], failure: OSError
    ) -> _Next:
        """Handles a failure after which the requests in `waiting` may have reached the node."""
        if isinstance(failure, _SilenceError):
            error: Error = UnavailableError(f"{node.address} {failure}")
        else:
            error = self._nodes.dialer.explain(node.address, failure)
        self._failures[node] = error
        # A node that shuts down, or no longer accepts the token, first answers all that it has
        # admitted. So the other requests have not run, and never will.
        graceful = (Code.OK, Code.UNAUTHENTICATED)
        if not (isinstance(failure, EndedError) and failure.code in graceful):
            self._doubt(waiting, session, str(error))
        if isinstance(failure, TimeoutError):
            self._note_silence(node)
            if session.silence(time.monotonic()) is None:
                session.close()
            else:
                pool.keep_silent(session)
            return _Next.OTHER_NODE
        session.close()
        pool.discard_idle()
        # If only the connection has failed, this node alone can still start a write that it has
        # not received, unless the keyspace is strong. A dead node refuses at once.
        if not self._has_reconnected:
            self._has_reconnected = True
            return _Next.SAME_NODE
        node.lateness.on_refusal(time.monotonic())
        return _Next.OTHER_NODE

    def _end_all(self, error: RejectedError) -> None:
        for index in self._open:
            self._outcomes[index] = error
        self._open.clear()

    def _doubt(self, indexes: set[int], session: Session, why: str) -> None:
        if self._is_write:
            for index in indexes:
                error = IndeterminateError(f"{why}. Read the key before you write it again")
                self._note_doubt(index, session, error)

    def _note_doubt(self, index: int, session: Session, error: IndeterminateError) -> None:
        # Only the process that got the first such attempt may start the write for a retry.
        if index not in self._doubts:
            self._operations[index].attempt.first_asked = session.process
            self._doubts[index] = error

    def _note_silence(self, node: Node) -> None:
        self._silences = self._silences or {}
        self._silences[node] = self._silences.get(node, 0) + 1

    def _grown(self, seconds: float, node: Node) -> float:
        return seconds * (1 << self._silences.get(node, 0)) if self._silences else seconds
