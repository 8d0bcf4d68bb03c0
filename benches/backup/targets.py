#!/usr/bin/env python3
"""Measures backup and restore against their targets, on three local nodes."""

import argparse
import base64
import contextlib
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import mean, median

HOST = "127.0.0.1"
TIMEOUT_S = 120
MIB = 1 << 20
INCREMENTS = 20
CHANGED_SHARE = 0.01
# The latency that kvbench reports for a failed operation.
FAILED_US = 3_600_000_000
PARTS = ["increments", "latency", "restore"]
# No setting of the user's may change a measurement.
VARIABLES = {name: it for name, it in os.environ.items() if not name.startswith("KVORUM_")}


@dataclass(frozen=True)
class Finished:
    seconds: float
    output: dict


class Bench:
    """A cluster, the programs that drive it, and the results so far."""

    def __init__(self, args, directory, endpoints, pids):
        self.args, self.directory, self.endpoints, self.pids = args, directory, endpoints, pids
        self.random = random.Random(1)
        # The highest resident size in bytes, by command.
        self.peaks = {}
        # The cells of the table: measurement, result, range and target.
        self.rows = []

    def command(self, program, *arguments):
        return [str(it) for it in [self.args.programs / program, *arguments, "-e", self.endpoints]]

    def kvctl(self, *arguments):
        """Runs kvctl to its end, and notes its peak memory."""
        command = self.command("kvctl", *arguments, "-o", "json", "--timeout", "30s")
        with tempfile.TemporaryFile() as output, contextlib.ExitStack() as stack:
            started = time.monotonic()
            process = spawn(stack, command, stdout=output)
            # The peak that wait4 reports would include this script's size before the exec.
            peak = 0
            while process.poll() is None:
                peak = peak_bytes(process.pid) or peak
                time.sleep(0.005)
            seconds = time.monotonic() - started
            if process.returncode != 0:
                sys.exit(f"{' '.join(command)} ended with {process.returncode}")
            name = " ".join(arguments[: 2 if arguments[0] == "backup" else 1])
            self.peaks[name] = max(peak, self.peaks.get(name, 0))
            output.seek(0)
            return Finished(seconds, json.load(output))

    def kvbench(self, *arguments):
        """Runs workload a, and returns its report."""
        report = self.directory / "report.json"
        arguments += ("--records", self.args.keys, "--value-size", self.args.value_size)
        # The records have imported values, which kvbench would take for another program's.
        arguments += ("--distribution", "uniform", "--force", "--report", report)
        run(self.command("kvbench", "run", "--workload", "a", *arguments))
        return json.loads(report.read_text())

    def write(self, numbers):
        """Gives these keys of kvbench random values. Its own values would compress."""
        path = self.directory / "pairs.jsonl"
        with path.open("w") as file:
            for number in numbers:
                value = base64.b64encode(self.random.randbytes(self.args.value_size)).decode()
                pair = {"key": f"user{number:012}", "value": value, "encoding": "base64"}
                print(json.dumps(pair), file=file)
        self.kvctl("import", path)

    def settle(self):
        """Waits up to three seconds for compactions to finish."""
        for _ in range(15):
            before = cpu_seconds(self.pids)
            time.sleep(0.2)
            if cpu_seconds(self.pids) - before < 0.05:
                return

    def report(self, name, samples, style, target="", average=median):
        extremes = f"{style.format(min(samples))} to {style.format(max(samples))}"
        row = [name, style.format(average(samples)), extremes if len(samples) > 1 else "", target]
        print(f"{name}: {row[1]}", file=sys.stderr)
        self.rows.append(row)


def main():
    args = parse_arguments()
    # Unwinds the stack, which stops the nodes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=args.dir)))
        bench = Bench(args, directory, *start_cluster(stack, args, directory))
        bench.write(range(args.keys))
        measure_full_backups(bench)
        for part, measure in zip(PARTS, [measure_increments, measure_latency, measure_restore]):
            if part in args.parts:
                measure(bench)
    for name in ["backup create", "backup verify", "restore"]:
        if name in bench.peaks:
            bench.report(f"peak RSS of `{name}`", [bench.peaks[name] / MIB], "{:.0f} MiB", "< 256")
    print("| | result | range | target |\n|---|---|---|---|")
    for row in bench.rows:
        print(f"| {' | '.join(row)} |")


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("programs", type=Path, help="the directory that holds kvnode, kvctl and kvbench")
    add("--keys", type=positive, default=200_000, help="default: 200000")
    add("--value-size", type=positive, default=100, help="in bytes (default: 100)")
    add("--partitions", type=positive, help="default: that of kvnode")
    add("--rounds", type=positive, default=3, help="default: 3")
    add("--seconds", type=positive, default=5, help="length of one latency run (default: 5)")
    add("--rates", nargs="+", default=["default"], metavar="RATE", help="such as default 4MiB")
    add("--load", type=positive, metavar="OPS", help="per second (default: a third of capacity)")
    add("--parts", nargs="+", choices=PARTS, default=PARTS, help="default: all")
    add("--dir", help="where the data is kept meanwhile (default: the temporary directory)")
    args = parser.parse_args()
    args.programs = args.programs.resolve()
    for program in ["kvnode", "kvctl", "kvbench"]:
        if not shutil.which(program, path=args.programs):
            sys.exit(f"there is no {program} in {args.programs}; run `cargo build --release`")
    return args


def positive(text):
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def start_cluster(stack, args, directory):
    """Starts three nodes with their default settings. Returns their endpoints and process ids."""
    endpoints, pids, seed = [f"{HOST}:{free_port()}" for _ in range(3)], [], f"{HOST}:{free_port()}"
    for number, endpoint in enumerate(endpoints, 1):
        command = [args.programs / "kvnode", "run", "--name", f"n{number}", "--log", "error"]
        command += ["--data-dir", directory / f"n{number}", "--listen", endpoint]
        command += ["--http-listen", f"{HOST}:0"]
        if number == 1:
            command += ["--peer-listen", seed, "--initial-nodes", 3]
            command += ["--partitions", args.partitions] if args.partitions else []
        else:
            command += ["--peer-listen", f"{HOST}:0", "--seeds", seed]
        pids.append(spawn(stack, command).pid)
    deadline = time.monotonic() + TIMEOUT_S
    for endpoint in endpoints:
        health = [args.programs / "kvctl", "health", "-e", endpoint]
        while subprocess.run(health, capture_output=True, env=VARIABLES).returncode != 0:
            if time.monotonic() > deadline:
                sys.exit(f"the node at {endpoint} is not healthy after {TIMEOUT_S} s")
            time.sleep(0.2)
    return ",".join(endpoints), pids


def measure_full_backups(bench):
    """Leaves one full backup in `backups`."""
    location, runs = bench.directory / "backups", []
    for _ in range(bench.args.rounds):
        shutil.rmtree(location, ignore_errors=True)
        bench.settle()
        runs.append(bench.kvctl("backup", "create", location, "--rate", "unlimited"))
    speeds = [it.output["bytes"] / MIB / it.seconds for it in runs]
    bench.report("full backup, unlimited", speeds, "{:.1f} MiB/s")
    bench.report("the same in keys", [bench.args.keys / it.seconds for it in runs], "{:,.0f}/s")
    bench.report("size of a full backup", [size_bytes(location) / MIB], "{:.1f} MiB")


def measure_increments(bench):
    args, location = bench.args, bench.directory / "backups"
    full, shares, seconds = size_bytes(location), [], []
    changed = max(1, round(args.keys * CHANGED_SHARE))
    for _ in range(INCREMENTS):
        bench.write(bench.random.sample(range(args.keys), changed))
        before = size_bytes(location)
        created = bench.kvctl("backup", "create", location, "--rate", "unlimited")
        if (created.output["keys"], created.output["changed"]) != (args.keys, changed):
            sys.exit(f"{changed} of {args.keys} keys changed, but the backup is {created.output}")
        shares.append((size_bytes(location) - before) / full)
        seconds.append(created.seconds)
    name = f"bytes of an increment, mean of {INCREMENTS}, relative to a full backup"
    bench.report(name, shares, "{:.1%}", "≤ 5%", average=mean)
    bench.report("time of an increment, unlimited", seconds, "{:.2f} s")
    bench.kvctl("backup", "verify", location)


def measure_latency(bench):
    args = bench.args
    bench.settle()
    load = args.load or max(1, round(bench.kvbench("--duration", "3s")["throughput"] / 3))
    rates = [None, *args.rates]
    p99_ms = {rate: [] for rate in rates}
    for number in range(args.rounds):
        for rate in rates[:: -1 if number % 2 else 1]:
            bench.settle()
            with backups_running(bench, rate) if rate else contextlib.nullcontext():
                duration = f"{args.seconds}s"
                report = bench.kvbench("--rate", load, "--clients", 256, "--duration", duration)
            p99_us = report["overall_latency_us"]["p99"]
            p99_ms[rate].append(p99_us / 1000 if p99_us < FAILED_US else float("inf"))
    bench.report(f"p99 at {load:,} ops/s, no backup", p99_ms[None], "{:.1f} ms")
    for rate in args.rates:
        bench.report(f"p99 during full backups, rate {rate}", p99_ms[rate], "{:.1f} ms")
        ratios = [during / alone for during, alone in zip(p99_ms[rate], p99_ms[None])]
        bench.report("the same, relative", ratios, "{:.2f}", "≤ 2" if rate == "default" else "")


@contextlib.contextmanager
def backups_running(bench, rate):
    """Runs one full backup after the other, so that there is one during the whole block."""
    location = bench.directory / "background"
    flags = [] if rate == "default" else ["--rate", rate]
    command = bench.command("kvctl", "backup", "create", location, "--full", *flags, "-o", "json")
    loop = ["sh", "-c", 'while "$@"; do :; done', "sh", *command]
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, location, ignore_errors=True)
        shell = spawn(stack, loop)
        yield
        if shell.poll() is not None:
            sys.exit(f"{' '.join(command)} failed")


def measure_restore(bench):
    """Restores the newest backup, and imports the same pairs, each into an empty keyspace."""
    location, dump = bench.directory / "backups", bench.directory / "dump.jsonl"
    bench.kvctl("backup", "export", location, dump)
    commands = {
        "restore": ["restore", location, "-k", "default", "--into", "copy"],
        "import": ["import", dump, "-k", "copy"],
    }
    seconds = {name: [] for name in commands}
    for number in range(bench.args.rounds):
        for name in list(commands)[:: -1 if number % 2 else 1]:
            bench.kvctl("keyspace", "create", "copy")
            bench.settle()
            seconds[name].append(bench.kvctl(*commands[name]).seconds)
            bench.kvctl("keyspace", "drop", "copy", "--yes")
    for name in commands:
        bench.report(f"time of `{name}`", seconds[name], "{:.1f} s")
    ratios = [ours / theirs for ours, theirs in zip(seconds["restore"], seconds["import"])]
    bench.report("`restore` relative to `import`", ratios, "{:.2f}", "≤ 1")


def run(command):
    result = subprocess.run(command, capture_output=True, text=True, env=VARIABLES)
    if result.returncode != 0:
        sys.exit(f"{' '.join(command)} failed:\n{result.stdout}{result.stderr}")


def spawn(stack, command, stdout=subprocess.DEVNULL):
    """Starts a process that is killed, with its children, when the stack unwinds."""
    options = {"stdin": subprocess.DEVNULL, "stdout": stdout, "start_new_session": True}
    process = stack.enter_context(subprocess.Popen(map(str, command), env=VARIABLES, **options))
    stack.callback(lambda: process.poll() is None and os.killpg(process.pid, signal.SIGKILL))
    return process


def size_bytes(directory):
    return sum(path.stat().st_size for path in directory.rglob("*") if path.is_file())


def peak_bytes(pid):
    """The peak resident size of a child so far, or None once it has exited."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next((int(line.split()[1]) * 1024 for line in lines if line.startswith("VmHWM:")), None)


def cpu_seconds(pids):
    """The user and system time of the processes; see proc(5)."""
    stats = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in pids)
    return sum(int(ticks) for stat in stats for ticks in stat[11:13]) / os.sysconf("SC_CLK_TCK")


def free_port():
    with socket.create_server((HOST, 0)) as listener:
        return listener.getsockname()[1]


if __name__ == "__main__":
    main()
