#!/usr/bin/env python3
"""Compares three nodes of Kvorum with three of Cassandra 5, both driven by kvbench.

Each row is saved when it is complete, and a later run measures only the missing ones.
"""

import argparse
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

import chart
from clusters import Cassandra, Cluster, Installation, Kvorum, wait_for
from measure import FAULTS, LOADS, VICTIM, Kvbench, Round, Tail
from results import SYNC_TITLES, Results

# Large values come last, because compactions follow them.
ROWS = [*(name for name in LOADS if name != "put-9kB"), *FAULTS, "put-9kB"]
# The rate beside a fault, as a share of Cassandra's peak. Two nodes can still serve it.
OFFERED_SHARE = 0.3
# A restart lasts this many times as long as other faults, because a JVM starts slowly.
RESTART_FACTOR = 4
# The nodes of both stores together count as idle below this share of a core.
IDLE_CORES = 0.15


@dataclass(frozen=True)
class Stage:
    """Both clusters, running side by side."""

    arguments: argparse.Namespace
    kvbench: Kvbench
    kvorum: Kvorum
    cassandra: Cassandra

    def clusters(self) -> list[Cluster]:
        return [self.kvorum, self.cassandra]

    def warm_up(self, cluster: Cluster, jvm_seconds: int) -> None:
        """A JVM needs minutes to compile its hot code. The printed rates show if it is done."""
        seconds = jvm_seconds if cluster is self.cassandra else min(jvm_seconds, 5)
        rates = []
        for start in range(0, seconds, 20):
            part = self.kvbench.closed_loop(cluster, LOADS["a"], min(20, seconds - start))
            rates.append(f"{part['rate']:,.0f}")
        print(f"{cluster.name} warmed up at {'; '.join(rates)} ops/s", flush=True)

    def settle(self) -> None:
        """Keeps one store's compactions and hints out of the other's measurement."""

        def is_idle() -> bool:
            before = sum(cluster.usage().cpu_s for cluster in self.clusters())
            time.sleep(1)
            return sum(cluster.usage().cpu_s for cluster in self.clusters()) - before < IDLE_CORES

        if not wait_for(is_idle, self.arguments.settle):
            print("warning: the nodes are still busy; measuring anyway", flush=True)

    def closed_loop(self, cluster: Cluster, row: str) -> Round:
        self.settle()
        return self.kvbench.closed_loop(cluster, LOADS[row], self.arguments.seconds)

    def rounds(self, row: str) -> list[dict[str, Round]]:
        """The stores alternate, so that a change in the machine's speed hits both."""
        return [
            {cluster.name: self.closed_loop(cluster, row) for cluster in self.clusters()}
            for _ in range(self.arguments.rounds)
        ]

    def offered_rate(self) -> int:
        peaks = [
            self.closed_loop(self.cassandra, "a")["rate"] for _ in range(self.arguments.rounds)
        ]
        return max(1, round(OFFERED_SHARE * statistics.median(peaks)))

    def tail(self, cluster: Cluster, fault: str, rate: int) -> Tail:
        self.settle()
        seconds = self.arguments.fault_seconds * (RESTART_FACTOR if fault == "restarted" else 1)
        tail = self.kvbench.open_loop(cluster, fault, rate, seconds)
        if fault == "killed":
            cluster.start(VICTIM)
        cluster.wait_until_ready()
        if fault in ("killed", "restarted"):
            self.warm_up(cluster, max(1, self.arguments.warm_up // 3))
        elif fault != "quiet":
            # Cassandra delivers its hints every ten seconds.
            time.sleep(min(self.arguments.settle, 12))
        return tail


def measure(stage: Stage, sync: str, rows: list[str], results: Results) -> None:
    for cluster in stage.clusters():
        stage.kvbench.load(cluster)
        stage.warm_up(cluster, stage.arguments.warm_up)
    # All faults have the same rate, also after the comparison has been resumed.
    earlier = (tails for name, tails in results.faults.items() if name.startswith(f"{sync}/"))
    rate = next((tails["Kvorum"]["rate"] for tails in earlier), 0)
    for row in rows:
        name = f"{sync}/{row}"
        print(f"measuring {name}", flush=True)
        if row in LOADS:
            results.loads[name] = stage.rounds(row)
        else:
            rate = rate or stage.offered_rate()
            tails = {cluster.name: stage.tail(cluster, row, rate) for cluster in stage.clusters()}
            results.faults[name] = tails
        save(results, stage.arguments.results)


def save(results: Results, directory: Path) -> None:
    results.write(directory / "results.json")
    (directory / "results.md").write_text(results.markdown())
    for name, tails in results.faults.items():
        sync, fault = name.split("/")
        if fault != "quiet":
            (directory / f"{sync}-{fault}.svg").write_text(chart.svg(f"is {fault}", tails))


def wanted_rows(arguments: argparse.Namespace, sync: str, results: Results) -> list[str]:
    """By default, faults are measured only where both stores are equally durable."""
    chosen = arguments.rows or (ROWS if sync == "batch" else LOADS)
    rows = [row for row in ROWS if row in chosen]
    return [row for row in rows if arguments.again or not results.has(f"{sync}/{row}")]


def check_kvbench(program: Path, port: int) -> None:
    """Fails before the nodes start. The invalid keyspace keeps kvbench from connecting."""
    command = [str(program), "load", "--target=cassandra", "--records=1", "--keyspace=?"]
    command += ["-e", f"127.0.0.1:{port}"]
    refusal = subprocess.run(command, capture_output=True, text=True, check=False).stderr
    if "the name of a Cassandra keyspace" not in refusal:
        raise SystemExit(f"{program} cannot measure Cassandra:\n{refusal}")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("programs", type=Path, help="the directory of kvnode, kvctl and kvbench")
    add("results", type=Path, help="the directory for the tables, the charts and the raw figures")
    add("--kvbench", type=Path, help="a kvbench with the feature cassandra, if it is elsewhere")
    add("--rows", nargs="+", choices=ROWS, metavar="ROW", help=f"some of: {' '.join(ROWS)}")
    add("--again", action="store_true", help="also measure rows that have a result")
    add(
        "--sync",
        nargs="+",
        choices=SYNC_TITLES,
        default=["batch", "periodic"],
        help="Cassandra's commitlog_sync (batch periodic)",
    )
    add("--cassandra", type=Path, help="where to keep its download (RESULTS/cassandra)")
    add("--java", type=Path, help="the program of Java 17 (searched)")
    add("--dir", type=Path, help="where to put the nodes' data; not in memory (RESULTS)")
    add("--base-port", type=int, default=17000, help="the first of 100 free ports (17000)")
    add("--memory", type=int, default=1280, help="MiB for each node (1280)")
    add("--records", type=int, default=100_000, help="records of 100 bytes (100000)")
    add("--rounds", type=int, default=3, help="alternating rounds of a closed loop (3)")
    add("--seconds", type=int, default=6, help="length of a closed loop (6)")
    add("--fault-seconds", type=int, default=10, help="length of a fault (10)")
    add("--warm-up", type=int, default=180, help="seconds of load for new JVMs (180)")
    add("--settle", type=int, default=30, help="longest wait for idle nodes, in seconds (30)")
    return parser.parse_args()


def main() -> None:
    arguments = parse_arguments()
    # Leaving by an exception stops the nodes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    program = arguments.kvbench or arguments.programs / "kvbench"
    check_kvbench(program, arguments.base_port)
    arguments.results.mkdir(parents=True, exist_ok=True)
    download = arguments.cassandra or arguments.results / "cassandra"
    installation = Installation.fetch(download.resolve(), arguments.java)
    names = ["memory", "records", "rounds", "seconds", "fault_seconds", "warm_up"]
    settings = {name: getattr(arguments, name) for name in names}
    settings["cassandra"] = installation.version()
    results = Results.read(arguments.results / "results.json", settings)
    for sync in arguments.sync:
        rows = wanted_rows(arguments, sync, results)
        if not rows:
            continue
        print(f"starting the nodes for {sync}: {' '.join(rows)}", flush=True)
        with tempfile.TemporaryDirectory(dir=arguments.dir or arguments.results) as temporary:
            data = Path(temporary).resolve()
            port, memory = arguments.base_port, arguments.memory
            with (
                Kvorum(data, port, memory, arguments.programs) as kvorum,
                Cassandra(data, port + 50, memory, installation, sync) as cassandra,
            ):
                kvbench = Kvbench(program, data, arguments.records)
                measure(Stage(arguments, kvbench, kvorum, cassandra), sync, rows, results)
    save(results, arguments.results)
    print(results.markdown())


if __name__ == "__main__":
    main()
