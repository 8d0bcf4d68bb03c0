"""Chooses the anchor of a write. In a strong keyspace, only a retry with the first attempt's anchor
can run in its place."""

from ._nodes import Nodes
from ._session import VERSIONS_PER_SECOND, Session

_MAX_RENEWALS = 3
_MAX_LEAD = 20 * VERSIONS_PER_SECOND
"""After a restart, versions run ahead of the clock. Every partition accepts this much."""


class Anchoring:
    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._offered_version = 0
        self._renewals: list[int] = []
        """The versions that nodes have named in place of stale anchors."""

    def choose(self, session: Session, now: float) -> tuple[int, int] | None:
        """The epoch and the version for a first attempt."""
        offered = session.anchor(now)
        if offered is None or len(self._renewals) > _MAX_RENEWALS:
            return None
        epoch, self._offered_version = offered
        if self._renewals:
            return epoch, self._renewals[-1]
        if self._is_slightly_ahead(self._nodes.newest_version):
            return epoch, self._nodes.newest_version
        return offered

    def renew(self, version: int) -> None:
        """A node has refused the anchor as stale, and named this version."""
        self._renewals.append(version)
        self.follow(version)

    def follow(self, version: int) -> None:
        """Lets the client's next anchors follow the version of a write."""
        if self._is_slightly_ahead(version):
            self._nodes.newest_version = max(self._nodes.newest_version, version)

    def _is_slightly_ahead(self, version: int) -> bool:
        return 0 < version - self._offered_version <= _MAX_LEAD
