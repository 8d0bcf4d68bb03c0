#!/usr/bin/env python3
"""Measures Kvorum's Redis port beside a replicated Valkey, both with valkey-benchmark."""

import argparse
import contextlib
import csv
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import median

HOST = "127.0.0.1"
SET = ["set", "key:__rand_int__", "__data__"]
INCR = ["incr", "counter:__rand_int__"]
GET = ["get", "key:__rand_int__"]
WAIT = [";", "wait", "1", "0"]
TIMEOUT_S = 120


@dataclass(frozen=True)
class Row:
    command: list
    connections: int
    pipeline: int
    target: float

    @property
    def name(self):
        pipelines = f", pipelines of {self.pipeline}" if self.pipeline > 1 else ""
        return f"{self.command[0].upper()}, {self.connections} connections{pipelines}"


ROWS = [
    Row(SET, 64, 1, 1.0),
    Row(INCR, 64, 1, 1.0),
    Row(SET, 16, 16, 1.0),
    Row(INCR, 16, 16, 1.0),
    Row(GET, 64, 1, 0.6),
]


@dataclass(frozen=True)
class Store:
    name: str
    # The ports that share the connections.
    ports: list
    pids: list
    # Whether a write is replicated only when a WAIT has followed it.
    needs_wait: bool


@dataclass(frozen=True)
class Sample:
    per_second: float
    # The CPU time of all servers per operation.
    cpu_us: float


def main():
    args = parse_arguments()
    rows = [row for row in ROWS if re.search(args.rows, row.name, re.IGNORECASE)]
    if not rows:
        sys.exit(f"no row matches {args.rows}; the rows are: {[row.name for row in ROWS]}")
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=args.dir)))
        stores = [start_kvorum(stack, args, directory), start_valkey(stack, args, directory)]
        for store in stores:
            load(args, store)
        samples = {(row.name, store.name): [] for row in rows for store in stores}
        for number in range(args.rounds):
            for row in rows:
                for store in stores[:: -1 if number % 2 else 1]:
                    settle(stores)
                    sample = measure(args, store, row)
                    samples[row.name, store.name].append(sample)
                    progress = f"{row.name}: {store.name} {sample.per_second:,.0f}/s"
                    print(f"round {number + 1}: {progress}", file=sys.stderr)
    print_table(rows, samples)


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("programs", type=Path, help="the directory that holds kvnode")
    add("--valkey", metavar="DIR", help="the directory of Valkey's programs (default: the PATH)")
    add("--rounds", type=positive, default=5, help="default: 5")
    add("--seconds", type=positive, default=5, help="length of one measurement (default: 5)")
    add("--keys", type=positive, default=100_000, help="default: 100000")
    add("--value-size", type=positive, default=100, help="in bytes (default: 100)")
    add("--rows", default="", metavar="REGEX", help="only the rows whose names match")
    add("--spread", action="store_true", help="connect to all three nodes instead of one")
    add("--dir", help="where the data is kept meanwhile (default: the temporary directory)")
    args = parser.parse_args()
    args.kvnode = find("kvnode", args.programs, "build it with `cargo build --release`")
    args.server, args.cli, args.benchmark = (
        find(f"valkey-{name}", args.valkey, "install Valkey 9.1 or later, or pass --valkey")
        for name in ["server", "cli", "benchmark"]
    )
    return args


def positive(text):
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def find(program, directory, remedy):
    path = shutil.which(program, path=directory)
    return path or sys.exit(f"there is no {program} in {directory or 'the PATH'}; {remedy}")


def start_kvorum(stack, args, directory):
    """Starts three nodes with their default settings."""
    ports, pids, seed = [free_port() for _ in range(3)], [], f"{HOST}:{free_port()}"
    for number, port in enumerate(ports, 1):
        command = [args.kvnode, "run", "--name", f"n{number}", "--log", "warn"]
        command += ["--data-dir", directory / f"n{number}", "--redis-listen", f"{HOST}:{port}"]
        command += ["--listen", f"{HOST}:0", "--http-listen", f"{HOST}:0"]
        if number == 1:
            command += ["--peer-listen", seed, "--initial-nodes", 3]
        else:
            command += ["--peer-listen", f"{HOST}:0", "--seeds", seed]
        pids.append(spawn(stack, command))
    for port in ports:
        wait_until("Kvorum accepts writes", lambda: ask(args, port, "set", "ready", 1) == "OK")
    return Store("Kvorum", ports if args.spread else ports[:1], pids, needs_wait=False)


def start_valkey(stack, args, directory):
    """Starts a primary and two replicas that all sync every write."""
    ports, pids = [free_port() for _ in range(3)], []
    for port in ports:
        data = directory / f"valkey-{port}"
        data.mkdir()
        command = [args.server, "--bind", HOST, "--port", port, "--dir", data, "--save", ""]
        command += ["--appendonly", "yes", "--appendfsync", "always"]
        command += ["--repl-diskless-sync-delay", 0]
        command += ["--replicaof", HOST, ports[0]] if pids else []
        pids.append(spawn(stack, command))
    wait_until(
        "Valkey has two replicas",
        lambda: ask(args, ports[0], "info", "replication").count("state=online") == 2,
    )
    return Store("Valkey", ports[:1], pids, needs_wait=True)


def load(args, store):
    """Writes every key once, so that reads and increments find their keys."""
    for command in [SET, INCR]:
        options = ["-c", 16, "-P", 16, "-n", args.keys, "--sequential"]
        run_clients(args, [(store.ports[0], options)], command)


def measure(args, store, row):
    command, pipeline, useful = row.command, row.pipeline, 1
    if store.needs_wait and command != GET:
        # One WAIT ends each pipeline, and valkey-benchmark counts it as a request.
        command, pipeline, useful = [pipeline, *command, *WAIT], 1, pipeline / (pipeline + 1)
    clients = []
    for index, port in enumerate(store.ports):
        connections = len(range(index, row.connections, len(store.ports)))
        clients.append((port, ["-c", connections, "-P", pipeline, "--duration", args.seconds]))
    before = cpu_seconds(store.pids)
    per_second = run_clients(args, clients, command) * useful
    return Sample(per_second, (cpu_seconds(store.pids) - before) * 1e6 / per_second / args.seconds)


def run_clients(args, clients, command):
    """Runs a valkey-benchmark for each port and its options. Returns the requests per second."""
    with contextlib.ExitStack() as stack:
        running = []
        for port, options in clients:
            line = [args.benchmark, "-h", HOST, "-p", port, "-r", args.keys, "-d", args.value_size]
            line += [*options, "--csv", "--", *command]
            pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
            running.append(stack.enter_context(subprocess.Popen(map(str, line), **pipes)))
            stack.callback(running[-1].kill)
        total = 0
        for client in running:
            output, errors = client.communicate()
            # It exits at the first error reply, so no failed command is ever counted.
            if client.returncode != 0:
                sys.exit(f"valkey-benchmark failed on {command}: {errors.strip()}")
            (result,) = csv.DictReader(output.splitlines())
            total += float(result["rps"])
        return total


def settle(stores):
    """Waits up to half a minute for compactions and log rewrites to finish."""
    pids = [pid for store in stores for pid in store.pids]
    for _ in range(60):
        before = cpu_seconds(pids)
        time.sleep(0.5)
        if cpu_seconds(pids) - before < 0.1:
            return


def print_table(rows, samples):
    print("| | Kvorum ops/s | Valkey ops/s | ratio | range | target | server CPU, µs/op |")
    print("|---|---|---|---|---|---|---|")
    for row in rows:
        both = [samples[row.name, "Kvorum"], samples[row.name, "Valkey"]]
        ratios = [ours.per_second / theirs.per_second for ours, theirs in zip(*both)]
        cells = [row.name]
        cells += [f"{median(sample.per_second for sample in store):,.0f}" for store in both]
        cells += [f"{median(ratios):.2f}", f"{min(ratios):.2f}-{max(ratios):.2f}", str(row.target)]
        cells += [" / ".join(f"{median(sample.cpu_us for sample in store):.1f}" for store in both)]
        print(f"| {' | '.join(cells)} |")


def spawn(stack, command):
    """Starts a server that is killed when the stack unwinds. Returns its process id."""
    variables = {name: it for name, it in os.environ.items() if not name.startswith("KVORUM_")}
    server = subprocess.Popen(map(str, command), stdout=subprocess.DEVNULL, env=variables)
    stack.enter_context(server)
    stack.callback(server.kill)
    return server.pid


def ask(args, port, *command):
    line = [args.cli, "-h", HOST, "-p", port, *command]
    reply = subprocess.run(map(str, line), capture_output=True, text=True, timeout=TIMEOUT_S)
    return reply.stdout.strip()


def wait_until(what, condition):
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timed out after {TIMEOUT_S} s waiting until {what}")
        time.sleep(0.2)


def cpu_seconds(pids):
    """The user and system time of the processes and their finished children; see proc(5)."""
    stats = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in pids)
    return sum(int(ticks) for stat in stats for ticks in stat[11:15]) / os.sysconf("SC_CLK_TCK")


def free_port():
    with socket.create_server((HOST, 0)) as listener:
        return listener.getsockname()[1]


if __name__ == "__main__":
    main()
