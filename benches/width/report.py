"""Prints the rows, the worst gap first, and a summary."""

import statistics
from collections.abc import Sequence

from measure import MAX_GROWTH, Plan, Row

WIDE_GAP = 50


def table(rows: Sequence[Row], plan: Plan) -> str:
    sizes = f"{plan.small:>10}{plan.large:>10}"
    lines = [
        f"{'':7}{'Kvorum, µs':>20}{'':12}{'peer, µs':>20}",
        f"{'gap':>7}{sizes}{'grows':>7} {'job':>4}{sizes}  feature",
    ]
    for row in sorted((row for row in rows if not row.error), key=lambda row: -row.gap):
        kvorum, peer = (
            "".join(f"{side[n] * 1e6:10.1f}" for n in (plan.small, plan.large))
            for side in (row.kvorum, row.peer)
        )
        growth = f"{row.growth:7.1f}{'!' if row.outgrows_job else ' '}"
        lines.append(f"{row.gap:7.1f}{kvorum}{growth}{row.job.value:>4}{peer}  {row.name}")
    return "\n".join(lines)


def summary(rows: Sequence[Row]) -> str:
    gaps_by_interface: dict[str, list[float]] = {}
    for row in rows:
        if not row.error:
            gaps_by_interface.setdefault(row.name.partition(",")[0], []).append(row.gap)
    lines = [
        f"{name}: {len(gaps)} features, with a median gap of {statistics.median(gaps):.1f}; "
        f"{sum(gap > WIDE_GAP for gap in gaps)} are beyond {WIDE_GAP}"
        for name, gaps in gaps_by_interface.items()
    ]
    for row in rows:
        if row.error:
            lines.append(f"failed: {row.name} ({row.error})")
        elif row.outgrows_job:
            lines.append(f"grows too fast: {row.name} ({row.growth:.1f} times)")
    if not any(row.error or row.outgrows_job for row in rows):
        lines.append(f"No cost grows over {MAX_GROWTH} times as fast as its job.")
    return "\n".join(lines)
