"""Draws each store's p99 over time, through a fault, as SVG."""

import math
from html import escape

from measure import FAILED_US, MARGIN_S, Tail

WIDTH, HEIGHT = 720, 300
LEFT, RIGHT, TOP, BOTTOM = 80, 700, 50, 270
COLOURS = {"Kvorum": "#1769aa", "Cassandra": "#c2500a"}


def svg(title: str, tails: dict[str, Tail]) -> str:
    """The axis is logarithmic. Seconds in which over 1% failed are at its top."""
    points = [point for tail in tails.values() for point in tail["p99_us_by_second"]]
    latencies = [latency for _, latency in points if 0 < latency < FAILED_US] or [1000]
    lowest = math.floor(math.log10(min(latencies)))
    highest = max(lowest + 1, math.ceil(math.log10(max(latencies))))
    has_failures = any(latency >= FAILED_US for _, latency in points)
    decades = highest - lowest + (0.5 if has_failures else 0)
    first = next(iter(tails.values()))
    end_s = first["fault_s"] + 2 * MARGIN_S

    def x(seconds: float) -> float:
        return round(LEFT + (RIGHT - LEFT) * min(seconds / end_s, 1), 1)

    def y(latency_us: float) -> float:
        return round(
            BOTTOM - (BOTTOM - TOP) * min((math.log10(latency_us) - lowest) / decades, 1), 1
        )

    heading = escape(f"p99 of each second at {first['rate']:,} requests a second; one node {title}")
    fault_start, fault_end = x(MARGIN_S), x(MARGIN_S + first["fault_s"])
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" role="img" '
        'font-family="sans-serif" font-size="12">',
        f"<title>{heading}</title>",
        f'<rect width="{WIDTH}" height="{HEIGHT}" fill="white"/>',
        f'<text x="{LEFT}" y="20" font-weight="bold">{heading}</text>',
        f'<rect x="{fault_start}" y="{TOP}" width="{fault_end - fault_start:.1f}" '
        f'height="{BOTTOM - TOP}" fill="#f6e3e1"/>',
    ]
    ticks = {10.0**power: f"{10.0**power / 1000:,g} ms" for power in range(lowest, highest + 1)}
    if has_failures:
        ticks[FAILED_US] = "failed"
    for latency, label in ticks.items():
        parts.append(f'<path d="M{LEFT} {y(latency)}H{RIGHT}" stroke="#ccc"/>')
        parts.append(
            f'<text x="{LEFT - 6}" y="{y(latency) + 4:.1f}" text-anchor="end">{label}</text>'
        )
    for second in range(0, end_s + 1, 5):
        parts.append(
            f'<text x="{x(second)}" y="{BOTTOM + 18}" text-anchor="middle">{second} s</text>'
        )
    for index, (store, tail) in enumerate(tails.items()):
        # A second in which nothing ended has no latency.
        seconds = [(at, latency) for at, latency in tail["p99_us_by_second"] if latency > 0]
        line = " ".join(f"{x(at)},{y(latency)}" for at, latency in seconds)
        colour = COLOURS[store]
        parts.append(f'<polyline points="{line}" fill="none" stroke="{colour}" stroke-width="2"/>')
        parts.append(f'<text x="{LEFT + 80 * index}" y="38" fill="{colour}">{store}</text>')
    return "\n".join([*parts, "</svg>\n"])
