"""The results so far: their file, from which a comparison resumes, and their tables."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Self

from measure import FAILED_US, FAULTS, LOADS, Round, Tail

SYNC_TITLES = {
    "batch": "Both sync before they acknowledge",
    "group": "Both sync before they acknowledge, Cassandra in groups of 1 ms",
    "periodic": "Cassandra syncs every 10 s, which is its default",
}

type ByStore[T] = dict[str, T]


@dataclass
class Results:
    """Rows are named `SYNC/ROW`, such as `batch/put`."""

    settings: dict[str, int | str]
    loads: dict[str, list[ByStore[Round]]] = field(default_factory=dict)
    faults: dict[str, ByStore[Tail]] = field(default_factory=dict)

    @classmethod
    def read(cls, file: Path, settings: dict[str, int | str]) -> Self:
        if not file.exists():
            return cls(settings)
        results = cls(**json.loads(file.read_text()))
        if results.settings != settings:
            raise SystemExit(
                f"{file} was measured with {results.settings}, not with {settings}; "
                "choose another directory for the results"
            )
        return results

    def write(self, file: Path) -> None:
        unfinished = file.with_suffix(".tmp")
        unfinished.write_text(json.dumps(asdict(self), indent=1))
        unfinished.replace(file)

    def has(self, name: str) -> bool:
        return name in self.loads or name in self.faults

    def markdown(self) -> str:
        sections = []
        for sync, title in SYNC_TITLES.items():
            if tables := self.load_table(sync) + self.fault_table(sync):
                sections.append(f"## {title}\n\nPairs are Kvorum / Cassandra.\n{tables}")
        return "\n".join(sections)

    def load_table(self, sync: str) -> str:
        rows = []
        for name, load in LOADS.items():
            rounds = sorted(self.loads.get(f"{sync}/{name}", []), key=ratio)
            if not rounds:
                continue
            median = rounds[len(rounds) // 2]
            pair = [median["Kvorum"], median["Cassandra"]]
            is_client_bound = any(side["is_client_bound"] for side in pair)
            rows.append(
                [
                    load.title + (" (kvbench was CPU-bound)" if is_client_bound else ""),
                    f"{ratio(median):.1f} ({ratio(rounds[0]):.1f} to {ratio(rounds[-1]):.1f})",
                    " / ".join(f"{side['rate']:,.0f}" for side in pair),
                    " / ".join(f"{side['error_share']:.2%}" for side in pair),
                    " / ".join(f"{side['cpu_us']:,.0f}" for side in pair),
                    " / ".join(f"{side['written_bytes']:,.0f}" for side in pair),
                    " / ".join(f"{side['stored_bytes'] / 1e6:,.0f}" for side in pair),
                    " / ".join(f"{side['resident_bytes'] / 1e6:,.0f}" for side in pair),
                ]
            )
        header = ["", "ratio", "ops/s", "failed", "CPU, µs per op", "bytes written per op"]
        return table([*header, "on disk, MB", "memory, MB"], rows)

    def fault_table(self, sync: str) -> str:
        rows = []
        for name, title in FAULTS.items():
            if tails := self.faults.get(f"{sync}/{name}"):
                pair = [tails["Kvorum"], tails["Cassandra"]]
                rows.append(
                    [
                        title,
                        f"{pair[0]['rate']:,}",
                        " / ".join(milliseconds(side["p99_us"]) for side in pair),
                        " / ".join(f"{failed_share(side):.2%}" for side in pair),
                        " / ".join(f"{side['failed_reads']:,}" for side in pair),
                    ]
                )
        return table(["one node is", "offered ops/s", "p99, ms", "failed", "failed reads"], rows)


def ratio(pair: ByStore[Round]) -> float:
    return pair["Kvorum"]["rate"] / pair["Cassandra"]["rate"]


def failed_share(tail: Tail) -> float:
    """All failures of the run, as a share of the requests that were due during the fault."""
    return tail["failed"] / (tail["rate"] * tail["fault_s"])


def milliseconds(latency_us: float) -> str:
    return "failed" if latency_us >= FAILED_US else f"{latency_us / 1000:,.1f}"


def table(header: list[str], rows: list[list[str]]) -> str:
    if not rows:
        return ""
    lines = [f"| {' | '.join(row)} |" for row in [header, *rows]]
    lines.insert(1, "|---" * len(header) + "|")
    return "\n" + "\n".join(lines) + "\n"
