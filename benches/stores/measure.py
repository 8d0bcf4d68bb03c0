"""The rows of the comparison, and how kvbench measures one of them on one cluster."""

import json
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypedDict

from clusters import ENVIRONMENT, Cassandra, Cluster

# The node that is disturbed.
VICTIM = 3
# The seconds of an open loop before its fault, and after it.
MARGIN_S = 5
# So many that the requests that wait for a frozen node hold up no others.
OPEN_LOOP_CLIENTS = 8192
# The latency that kvbench reports for a percentile that falls among the failures.
FAILED_US = 3.6e9


@dataclass(frozen=True)
class Load:
    """A row with a closed loop."""

    title: str
    workload: str
    clients: int = 64
    is_large: bool = False


LOADS = {
    "put": Load("put", "put"),
    "a": Load("workload a", "a"),
    "b": Load("workload b", "b"),
    "c": Load("workload c (get)", "c"),
    "d": Load("workload d", "d"),
    "f": Load("workload f", "f"),
    "a-512": Load("workload a, 512 clients", "a", clients=512),
    "put-1": Load("put, one client", "put", clients=1),
    "get-1": Load("get, one client", "c", clients=1),
    "put-9kB": Load("put of 9 kB", "put", is_large=True),
}
# The rows with an open loop, and their titles.
FAULTS = {
    "quiet": "no fault",
    "gray": "gray: stopped for 50 ms in every 100",
    "frozen": "frozen",
    "killed": "killed",
    "restarted": "restarted",
}


class Round(TypedDict):
    """One closed loop. CPU time and written bytes are those of all nodes, for each operation."""

    rate: float
    error_share: float
    cpu_us: float
    written_bytes: float
    resident_bytes: int
    stored_bytes: int
    is_client_bound: bool


class Tail(TypedDict):
    """One open loop with a fault."""

    rate: int
    fault_s: int
    p99_us: float
    failed: int
    failed_reads: int
    p99_us_by_second: list[tuple[float, float]]


@dataclass(frozen=True)
class Kvbench:
    program: Path
    directory: Path
    records: int

    def load(self, cluster: Cluster) -> None:
        with self.running(["load", *cluster.kvbench_flags(), *self.data(), "--timeout=30s"]):
            pass

    def closed_loop(self, cluster: Cluster, load: Load, seconds: int) -> Round:
        flags = [f"--workload={load.workload}", f"--clients={load.clients}", "--warm-up=0s"]
        flags += [*self.data(is_large=load.is_large), f"--duration={seconds}s"]
        before = cluster.usage()
        with self.running(self.run_flags(cluster, flags)):
            pass
        after = cluster.usage()
        report = self.report()
        return Round(
            rate=report["throughput"],
            error_share=report["error_share"],
            cpu_us=(after.cpu_s - before.cpu_s) * 1e6 / report["ops"],
            written_bytes=(after.written_bytes - before.written_bytes) / report["ops"],
            resident_bytes=cluster.resident_bytes(),
            stored_bytes=cluster.stored_bytes(),
            is_client_bound=report["generator"]["limit"] == "busy",
        )

    def open_loop(self, cluster: Cluster, fault: str, rate: int, fault_s: int) -> Tail:
        """Leaves the victim dead after the fault `killed`, and perhaps starting after a restart."""
        log = self.directory / "run.hlog"
        warm_up_s = 2
        start_at = int(time.time()) + 5
        flags = ["--workload=a", f"--rate={rate}", f"--clients={OPEN_LOOP_CLIENTS}", *self.data()]
        flags += [f"--start-at={start_at}", f"--warm-up={warm_up_s}s", f"--hdr-log={log}"]
        flags += [f"--duration={fault_s + 2 * MARGIN_S}s"]
        if isinstance(cluster, Cassandra):
            # Only here, because in a closed loop it would multiply the load.
            flags += ["--speculate=20ms"]
        # Exit code 1 means that most operations have failed, which is a result too.
        with self.running(self.run_flags(cluster, flags), exit_codes=(0, 1)):
            # A little late, so that the interval before the fault has surely ended.
            sleep_until(start_at + warm_up_s + MARGIN_S + 0.05)
            disturb(cluster, fault, time.time() + fault_s)
        report = self.report()
        return Tail(
            rate=rate,
            fault_s=fault_s,
            # The requests that have waited for the victim end just after the fault.
            p99_us=self.p99_us(log, range(MARGIN_S, MARGIN_S + fault_s + 1)),
            failed=report["errors"],
            failed_reads=report["counts"].get("read", {}).get("errors", 0),
            p99_us_by_second=[(second["at"], second["p99"]) for second in report["intervals"]],
        )

    def p99_us(self, log: Path, seconds: range) -> float:
        """The exact percentile of those intervals of a log that start in these seconds."""

        def is_kept(line: str) -> bool:
            if line.startswith("Tag="):
                return round(float(line.split(",")[1])) in seconds
            return line.startswith("#")

        part = self.directory / "part.hlog"
        part.write_text("".join(filter(is_kept, log.read_text().splitlines(keepends=True))))
        with self.running(["merge", str(part), f"--report={self.report_file()}"]):
            pass
        return float(self.report()["overall_latency_us"]["p99"])

    def data(self, *, is_large: bool = False) -> list[str]:
        if is_large:
            return [f"--records={self.records // 5}", "--value-size=9000", "--key-prefix=large:"]
        return [f"--records={self.records}", "--value-size=100"]

    def run_flags(self, cluster: Cluster, flags: list[str]) -> list[str]:
        # --force omits the reads that look for an application's keys, which would count as CPU.
        common = ["run", "--force", f"--report={self.report_file()}"]
        return [*common, *cluster.kvbench_flags(), *flags]

    def report_file(self) -> Path:
        return self.directory / "report.json"

    def report(self) -> dict[str, Any]:
        report: dict[str, Any] = json.loads(self.report_file().read_text())
        return report

    @contextmanager
    def running(self, arguments: list[str], exit_codes: tuple[int, ...] = (0,)) -> Iterator[None]:
        """Runs kvbench during the block, and then waits for it."""
        output = self.directory / "kvbench.log"
        with output.open("wb") as log:
            command = [str(self.program), *arguments]
            process = subprocess.Popen(command, stdout=log, stderr=log, env=ENVIRONMENT)
        try:
            yield
            if process.wait() not in exit_codes:
                raise SystemExit(f"{' '.join(command)} has failed:\n{output.read_text()}")
        finally:
            process.kill()
            process.wait()


def disturb(cluster: Cluster, fault: str, until: float) -> None:
    victim = cluster.processes[VICTIM]
    match fault:
        case "gray":
            while time.time() < until:
                victim.send_signal(signal.SIGSTOP)
                time.sleep(0.05)
                victim.send_signal(signal.SIGCONT)
                time.sleep(0.05)
        case "frozen":
            victim.send_signal(signal.SIGSTOP)
            sleep_until(until)
            victim.send_signal(signal.SIGCONT)
        case "killed":
            victim.kill()
            victim.wait()
        case "restarted":
            victim.terminate()
            victim.wait()
            cluster.start(VICTIM)


def sleep_until(unix_time: float) -> None:
    time.sleep(max(0, unix_time - time.time()))
