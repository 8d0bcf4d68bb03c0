"""The nodes of a client, and the order in which a request tries them."""

import asyncio
import os
import random
import time
import weakref
from dataclasses import dataclass

from google.protobuf.message import DecodeError

from ._dialer import Address, Dialer
from ._io import Io
from ._lateness import Latency
from ._placement import Placements
from ._pool import Node, Pool
from ._proto import topology_pb2

_REFRESH_INTERVAL = 30.0
_MIN_REFRESH_INTERVAL = 1.0
_LEADER_GRACE = 2.0
"""A leader keeps its requests until it has been late for this long. Any other node would forward
them to it, unless it has handed over by then."""

type _Pools = dict[asyncio.AbstractEventLoop | None, dict[Node, Pool]]


@dataclass(frozen=True)
class Route:
    """The nodes for a request, in their usual order."""

    nodes: list[Node]
    replicas: int
    """So many of the first nodes can serve it without forwarding."""

    def in_order(self, now: float, *, for_leader: bool) -> list[Node]:
        """Prompt replicas, late ones, other nodes, and then those that serve nothing."""
        if not self.nodes[0].lateness.is_late(now):
            return self.nodes.copy()
        grace = _LEADER_GRACE if for_leader else 0

        def rank(index: int) -> int:
            lateness = self.nodes[index].lateness
            if lateness.is_refusing(now):
                return 3
            if index >= self.replicas:
                return 2
            late_for = lateness.late_for(now)
            return 0 if late_for is None or late_for < grace else 1

        return [self.nodes[index] for index in sorted(range(len(self.nodes)), key=rank)]

    def has_prompt_replica(self, other_than: Node, now: float) -> bool:
        replicas = self.nodes[: self.replicas]
        return any(node is not other_than and not node.lateness.is_late(now) for node in replicas)


@dataclass(frozen=True)
class _Table:
    placements: Placements
    routes: list[Route]
    """By partition."""
    members: dict[Address, Node]


class Nodes:
    def __init__(self, endpoints: list[Address], dialer: Dialer, *, discover: bool) -> None:
        self.dialer = dialer
        self.newest_version = 0
        """The highest version that the anchor of a write should follow."""
        self.strong_keyspaces: set[str] = set()
        """The keyspaces whose responses have shown that they are strong."""
        self.reads = Latency()
        self.writes = Latency()
        self.last_responder: Node | None = None
        self.refresh_at = 0.0 if discover else float("inf")
        """When the topology is due, which the next call then fetches from `last_responder`."""

        self._discover = discover
        self._refreshed_at = 0.0
        self._endpoints = [Node(address) for address in endpoints]
        self._unrouted = Route(self._endpoints, len(endpoints))
        self._table: _Table | None = None
        self._process_id: int | None = None
        self._pools: _Pools = {}
        self._close = weakref.finalize(self, _close_all, self._pools)
        self._close.atexit = False
        self.is_closed = False

    def route(self, keyspace: str, key: bytes | None) -> Route:
        if self.is_closed:
            raise RuntimeError("the client is closed")
        if self._process_id != os.getpid():
            self._start_in_process()
        table = self._table
        if table is None or key is None:
            return self._unrouted
        return table.routes[table.placements.partition_of(keyspace, key)]

    def has_groups(self, keyspace: str) -> bool:
        return self._table is not None and self._table.placements.has_groups(keyspace)

    def pool(self, io: Io, node: Node) -> Pool:
        loop = io.loop()
        pools = self._pools.get(loop)
        if pools is None:
            for other in self._pools.copy():
                if other is not None and other.is_closed():
                    _close_pools(self._pools.pop(other, {}))
            pools = self._pools.setdefault(loop, {})
        return pools.get(node) or pools.setdefault(node, Pool(io, self.dialer, node))

    def note_strong(self, keyspace: str) -> None:
        if keyspace not in self.strong_keyspaces:
            self.strong_keyspaces.add(keyspace)
            # The keyspace may be newer than the topology.
            self.refresh_soon()

    def refresh_soon(self) -> None:
        if self._discover:
            self.refresh_at = min(self.refresh_at, self._refreshed_at + _MIN_REFRESH_INTERVAL)

    async def refresh(self, io: Io, seconds: float) -> None:
        """Fetches the topology. If that fails, the previous one stays in use."""
        now = time.monotonic()
        node = self.last_responder
        if node is None or node.lateness.is_late(now):
            return
        self._refreshed_at = now
        self.refresh_at = now + _REFRESH_INTERVAL
        deadline = now + seconds
        try:
            stream = await self.dialer.open_grpc(io, node.address, "Admin/Topology", b"", deadline)
            try:
                message = await stream.receive(deadline - time.monotonic())
            finally:
                stream.link.close()
            if message is not None:
                self.install(topology_pb2.Topology.FromString(message))
        except TimeoutError:
            node.lateness.on_overdue(now, time.monotonic(), seconds)
            self.refresh_soon()
        except OSError, DecodeError:
            # Requests report their own errors. A proxy may not pass this call at all.
            pass

    def install(self, topology: topology_pb2.Topology) -> None:
        members = self._usable_members(topology)
        if not members or not 0 < topology.partitions == len(topology.rows):
            return
        everyone = list(dict.fromkeys([*self._endpoints, *members.values()]))
        routes = []
        for row in [*topology.rows, *topology.pool_rows]:
            up = [index for index in row.nodes if index in members and topology.nodes[index].up]
            replicas = list(dict.fromkeys(members[index] for index in up))
            others = [node for node in everyone if node not in replicas]
            routes.append(Route(replicas + others, len(replicas or others)))
        by_address = {node.address: node for node in everyone}
        self._table = _Table(Placements(topology), routes, by_address)
        self._unrouted = Route(everyone, len(everyone))
        for pools in list(self._pools.values()):
            for node in pools.copy().keys() - everyone:
                if pool := pools.pop(node, None):
                    pool.close()

    def close(self) -> None:
        self.is_closed = True
        self._close()

    def _usable_members(self, topology: topology_pb2.Topology) -> dict[int, Node]:
        """The members in the data centres of the endpoints, by their index in the topology.

        Elsewhere, `local_quorum` would mean other replicas. If no endpoint is a member's advertised
        address, the client is behind a proxy or a forwarded port, and uses no member directly.
        """
        endpoints = {node.peer: node for node in self._endpoints if node.peer is not None}
        endpoints |= {node.address: node for node in self._endpoints}
        addresses = {}
        for index, member in enumerate(topology.nodes):
            try:
                address = Address.parse(member.client)
                self.dialer.check_address(address)
            except ValueError:
                continue
            addresses[index] = address
        centres = {topology.nodes[index].dc for index in addresses if addresses[index] in endpoints}
        known = (self._table.members if self._table else {}) | endpoints
        return {
            index: known.get(address) or Node(address)
            for index, address in addresses.items()
            if topology.nodes[index].dc in centres
        }

    def _start_in_process(self) -> None:
        """Runs before the first request, and again after a fork."""
        # Two processes must never use one connection. The inherited pools are gone before any
        # thread sees the new process id.
        if self._process_id is not None:
            _close_all(self._pools)
        # Clients spread over the endpoints, even if they were created before a fork.
        first = random.randrange(len(self._endpoints))
        self._endpoints = self._endpoints[first:] + self._endpoints[:first]
        self._unrouted = Route(self._endpoints, len(self._endpoints))
        self._process_id = os.getpid()


def _close_all(by_loop: _Pools) -> None:
    for loop in by_loop.copy():
        _close_pools(by_loop.pop(loop, {}))


def _close_pools(pools: dict[Node, Pool]) -> None:
    for pool in list(pools.values()):
        pool.close()
