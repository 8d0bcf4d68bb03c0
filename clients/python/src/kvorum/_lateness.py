"""The rule for leaving a late node. It is that of `Latency` and `Lateness` in `kvorum-quorum`.

Lateness decides only where a request goes, and never what it returns. So threads share these
objects without a lock: a lost update does no harm.
"""

_PATIENCE_MEDIANS = 4
_MIN_PATIENCE = 0.005
_FIRST_PATIENCE = 0.2
_LEAST_STEP = 0.000_01
_SILENCE_LASTS = 10.0
"""A node that has not answered since it failed is tried again after this time."""
_TOLERATED_SHARE = 0.1
"""A healthy node keeps requests overdue for less than this share of the time."""
_TOLERATED_EXCESS = 4
"""It may exceed that share by this many times the patience, so that a short pause is forgiven."""
_SHORTEST_HOLD = 1.0
_LONGEST_HOLD = 8.0


class Latency:
    """An estimate of the median response time of one kind of request, over all nodes."""

    def __init__(self) -> None:
        self.patience = _FIRST_PATIENCE
        """The time after which a response is overdue."""
        self._median: float | None = None

    def sample(self, took: float) -> None:
        median = took if self._median is None else self._median
        # A step down undoes a step up, so the estimate rests where both are equally frequent.
        median = min(max(took, median - median / 9), median + max(median / 8, _LEAST_STEP))
        self._median = median
        self.patience = max(_PATIENCE_MEDIANS * median, _MIN_PATIENCE)


class Lateness:
    """Whether new requests should avoid one node. Every verdict expires.

    A node is late from an overdue response until it answers anything. If it keeps requests overdue
    for more than a tenth of the time, or turns one away, it stays late for at least a second.
    """

    def __init__(self) -> None:
        self._silent_until = 0.0
        self._held_until = 0.0
        self._late_since = 0.0
        self._has_refused = False
        self._overdue_patience: float | None = None
        self._excess = 0.0
        """The overdue time beyond the tolerated share, as of `_counted_until`."""
        self._counted_until = 0.0
        self._hold = 0.0

    def on_overdue(self, sent: float, now: float, patience: float) -> None:
        self._fall_silent(now)
        self._overdue_patience = patience
        self._count_overdue_time(sent, now, patience)

    def on_refusal(self, now: float) -> None:
        """The node has turned a request away, or is unreachable."""
        self._fall_silent(now)
        self._has_refused = True
        self._held_until = max(self._held_until, now + _SHORTEST_HOLD)

    def on_answer(self, now: float) -> None:
        patience = self._overdue_patience
        self._overdue_patience = None
        if patience is not None and now < self._silent_until:
            self._count_overdue_time(self._counted_until, now, patience)
        self._silent_until = 0.0

    def is_late(self, now: float) -> bool:
        return now < self._silent_until or now < self._held_until

    def is_refusing(self, now: float) -> bool:
        """Whether the node is late because it serves nothing, and is not merely slow."""
        return self._has_refused and self.is_late(now)

    def late_for(self, now: float) -> float | None:
        return now - self._late_since if self.is_late(now) else None

    def _fall_silent(self, now: float) -> None:
        if not self.is_late(now):
            self._late_since = now
            self._has_refused = False
        self._silent_until = now + _SILENCE_LASTS

    def _count_overdue_time(self, since: float, now: float, patience: float) -> None:
        # Requests that wait together count once, so the verdict does not depend on the load.
        since = max(since, self._counted_until)
        forgiven = (since - self._counted_until) * _TOLERATED_SHARE
        self._excess = max(self._excess - forgiven, 0) + max(now - since, 0)
        self._counted_until = max(now, since)
        if self._excess <= patience * _TOLERATED_EXCESS:
            return
        self._excess = 0.0
        if now >= self._held_until:
            is_relapse = now < self._held_until + self._hold
            self._hold = min(2 * self._hold, _LONGEST_HOLD) if is_relapse else _SHORTEST_HOLD
        self._held_until = now + max(self._hold, _SHORTEST_HOLD)
