#!/usr/bin/env python3
"""Measures what three local nodes read for restarts, outages and replacements."""

import argparse
import contextlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections import Counter
from http.client import HTTPConnection, HTTPException
from pathlib import Path

HOST = "127.0.0.1"
KEYSPACE = "bench"
MB = 1_000_000
VALUE_BYTES = 1000
CHANGED_KEYS = 1000
# Longer than a round of anti-entropy with its rechecks.
QUIET_S = 9
# The counters that are summed over a node's successive processes, besides its reads.
COUNTERS = {
    "verified": "kvorum_verify_bytes_total",
    "compacted": "kvorum_lsm_level_read_bytes_total",
    "stored": "kvorum_lsm_user_bytes_total",
    "fetched": "kvorum_repair_keys_total",
}
PENDING = "kvorum_in_doubt kvorum_hints kvorum_repair_waiting kvorum_verify_partitions_due".split()
# No setting of the user's may change a measurement.
VARIABLES = {name: text for name, text in os.environ.items() if not name.startswith("KVORUM_")}


class Node:
    """A node that keeps its ports and its counters across restarts."""

    def __init__(self, name, programs, directory, addresses):
        self.name = name
        self.client, self.peer, self.http = addresses
        self.data = directory / name
        self.log = directory / f"{name}.log"
        self.command = [programs / "kvnode", "run", "--name", name, "--data-dir", self.data]
        self.command += ["--listen", self.client, "--peer-listen", self.peer]
        self.command += ["--http-listen", self.http, "--memory", "64MiB", "--gc-grace", "10s"]
        self.has_hints = True
        self.process = None
        self.earlier = Counter()

    def start(self):
        command = self.command + ([] if self.has_hints else ["--hint-bytes", "0"])
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=VARIABLES)

    def stop(self, how=signal.SIGTERM):
        counts = self.counts()
        # A parent inherits the counters of a child that it reaps, so the shutdown counts too.
        before = read_bytes("self")
        self.process.send_signal(how)
        self.process.wait(120)
        counts["read"] = max(counts["read"], self.earlier["read"] + read_bytes("self") - before)
        self.earlier = counts
        self.process = None

    def discard(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def metrics(self):
        """Each metric, summed over its series. Empty while the port is closed."""
        if self.process.poll() is not None:
            sys.exit(f"{self.name} has exited:\n{self.log.read_text()[-2000:]}")
        sums = Counter()
        with contextlib.suppress(OSError, HTTPException):
            with contextlib.closing(HTTPConnection(self.http, timeout=30)) as connection:
                connection.request("GET", "/metrics")
                text = connection.getresponse().read().decode()
            for name, value in re.findall(r"^(kvorum_\w+).* (\S+)$", text, re.MULTILINE):
                sums[name] += float(value)
        return sums

    def counts(self):
        if not self.process:
            return self.earlier
        metrics = self.metrics()
        counts = {name: metrics[metric] for name, metric in COUNTERS.items()}
        return self.earlier + Counter(counts, read=read_bytes(self.process.pid))

    def is_in_sync(self):
        metrics = self.metrics()
        agrees = metrics["kvorum_partitions_in_step"] == metrics["kvorum_partitions_shared"] > 0
        return agrees and not any(metrics[name] for name in PENDING)


class Bench:
    """A cluster, and the programs that drive it."""

    def __init__(self, args, nodes):
        self.args = args
        self.nodes = nodes
        self.keys = args.records

    def run(self, program, *arguments, text="", check=True):
        endpoints = ",".join(node.client for node in self.nodes if node.process)
        command = list(map(str, [self.args.programs / program, *arguments, "-e", endpoints]))
        result = subprocess.run(command, input=text, capture_output=True, text=True, env=VARIABLES)
        if check and result.returncode != 0:
            sys.exit(f"{' '.join(command)} failed:\n{result.stdout}{result.stderr}")
        return result

    def request(self, *command, text=""):
        return self.run(*command, "-k", KEYSPACE, "--timeout", "60s", text=text).stdout

    def write(self):
        """Writes new keys, and returns one of them."""
        keys = [f"new{self.keys + number}" for number in range(CHANGED_KEYS)]
        lines = (f"{key}\t{os.urandom(VALUE_BYTES // 2).hex()}\n" for key in keys)
        self.request("kvctl", "import", "-", text="".join(lines))
        self.keys += len(keys)
        return keys[0]

    def counts(self):
        return [node.counts() for node in self.nodes]

    def since(self, before):
        return [now - then for now, then in zip(self.counts(), before)]

    def wait_until(self, what, condition, interval_s=0.5):
        deadline = time.monotonic() + self.args.timeout
        while not condition():
            if time.monotonic() > deadline:
                status = self.run("kvctl", "status", check=False)
                sys.exit(f"timed out waiting until {what}:\n{status.stdout}{status.stderr}")
            time.sleep(interval_s)

    def is_in_sync(self):
        in_sync = [node.is_in_sync() for node in self.nodes]
        return all(in_sync) and self.run("kvctl", "health", check=False).returncode == 0

    def settle(self):
        """Waits until the reads have ended, and returns the time at which they did."""
        before = self.counts()
        busy_at = time.monotonic()
        can_sync = all(node.process for node in self.nodes)

        def is_quiet():
            nonlocal before, busy_at
            read = sum(counts["read"] for counts in self.since(before))
            if read > MB or can_sync and not self.is_in_sync():
                before = self.counts()
                busy_at = time.monotonic()
            return time.monotonic() - busy_at >= QUIET_S

        self.wait_until("the nodes are in sync and read no more", is_quiet)
        return busy_at

    @contextlib.contextmanager
    def measure(self, job, watch_s=None):
        before = self.counts()
        started = time.monotonic()
        yield
        self.report(job, self.settle() - started, before)
        if watch_s:
            time.sleep(watch_s)
            self.report(f"{job}, watched", time.monotonic() - started, before)

    def report(self, job, seconds, before):
        counts = self.since(before)
        total = sum(counts, Counter())
        sizes = [node["read"] for node in counts]
        sizes += [total["read"], total["verified"], total["compacted"]]
        print_row(job, f"{seconds:.0f}", *(f"{size / MB:.1f}" for size in sizes))


def restart(bench, job="restart", how=signal.SIGTERM):
    with bench.measure(job, bench.args.watch):
        bench.nodes[2].stop(how)
        bench.nodes[2].start()


def outage(bench, job="outage", has_hints=True):
    if bench.nodes[0].has_hints != has_hints:
        for node in bench.nodes[:2]:
            node.stop()
            node.has_hints = has_hints
            node.start()
            bench.wait_until(f"{node.name} is back", bench.is_in_sync)
        bench.settle()
    with bench.measure(job):
        bench.nodes[2].stop()
        bench.write()
        bench.nodes[2].start()


def leader(bench):
    key = bench.write()
    bench.settle()
    why = json.loads(bench.request("kvctl", "why", key, "-o", "json"))
    writers = {version["node"] for replica in why["replicas"] for version in replica["versions"]}
    node = next(node for node in bench.nodes if node.name in writers)
    with bench.measure("leader"):
        node.stop()
        bench.request("kvctl", "get", bench.write())
    node.start()
    bench.settle()


def expiring(bench):
    # The first round also compacts the tables that the load has left in level 0.
    for job in ["expiring", "expiring again"]:
        with bench.measure(job):
            bench.run("kvctl", "keyspace", "alter", KEYSPACE, "--ttl", "2s")
            load = "--workload put --value-size 20 --rate 1500 --duration 45s".split()
            bench.request("kvbench", "run", "--records", CHANGED_KEYS, *load)
            bench.run("kvctl", "keyspace", "alter", KEYSPACE, "--no-ttl")


def wipe(node):
    node.stop(signal.SIGKILL)
    shutil.rmtree(node.data)
    node.start()


def replace(bench):
    with bench.measure("replace"):
        wipe(bench.nodes[2])


def resume(bench):
    *sources, receiver = bench.nodes
    before = receiver.counts()

    def wait_for_share(share):
        goal = before["stored"] + share * bench.keys * VALUE_BYTES
        bench.wait_until("the stream advances", lambda: receiver.counts()["stored"] >= goal, 0.05)

    def crash(node):
        if (receiver.counts() - before)["fetched"] >= bench.keys:
            print(f"the stream may have ended before {node.name} was killed", file=sys.stderr)
        node.stop(signal.SIGKILL)
        node.start()

    with bench.measure("resume"):
        wipe(receiver)
        wait_for_share(1 / 3)
        # The count of fetched keys lags by a second, and ends with its process.
        for source in sources:
            source.process.send_signal(signal.SIGSTOP)
        time.sleep(1.5)
        crash(receiver)
        for source in sources:
            source.process.send_signal(signal.SIGCONT)
        wait_for_share(1 / 2)
        halfway = {source: source.counts() for source in sources}
        wait_for_share(2 / 3)
        crash(max(sources, key=lambda source: (source.counts() - halfway[source])["read"]))
    again = max(0, (receiver.counts() - before)["fetched"] - bench.keys)
    print_row(f"resume: {again * VALUE_BYTES / MB:.0f} MB sent again", *[""] * 7)


JOBS = {
    "restart": restart,
    "outage": outage,
    "outage-no-hints": lambda bench: outage(bench, "outage-no-hints", has_hints=False),
    "leader": leader,
    "expiring": expiring,
    "kill": lambda bench: restart(bench, "kill", signal.SIGKILL),
    "replace": replace,
    "resume": resume,
}


def main():
    args = parse_arguments()
    # Unwinds the stack, which kills the nodes and removes their data.
    for number in [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]:
        signal.signal(number, lambda *_: sys.exit("interrupted"))
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=args.dir)))
        bench = Bench(args, start_cluster(stack, args, directory))
        bench.wait_until("the cluster has formed", bench.is_in_sync)
        bench.run("kvctl", "keyspace", "create", KEYSPACE, "--mode", args.mode)
        print(f"{args.mode}, {args.records * VALUE_BYTES / MB:.0f} MB per node; MB read:\n")
        print_row("job", "seconds", "n1", "n2", "n3", "total", "verification", "compaction")
        print_row(*["---"] * 8)
        with bench.measure("load"):
            sizes = ["--records", args.records, "--value-size", VALUE_BYTES]
            bench.request("kvbench", "load", *sizes)
        for job in args.jobs:
            JOBS[job](bench)


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("programs", type=Path, help="the directory that holds kvnode, kvctl and kvbench")
    add("jobs", nargs="*", default=[], help=f"any of {', '.join(JOBS)} (default: all)")
    add("--mode", choices=["lww", "causal", "strong"], default="lww", help="default: lww")
    add("--records", type=positive, default=500_000, help="of 1,000 bytes (default: 500000)")
    add("--partitions", type=positive, help="default: that of kvnode")
    add("--verify-rate", metavar="SIZE", help="default: that of kvnode")
    add("--watch", type=duration, help="keep counting after restart and kill, such as 20m")
    add("--timeout", type=duration, default="15m", help="of each wait (default: 15m)")
    add("--dir", help="where the data is kept meanwhile (default: the temporary directory)")
    args = parser.parse_intermixed_args()
    possible = [job for job in JOBS if job != "leader" or args.mode == "strong"]
    args.jobs = args.jobs or possible
    for job in args.jobs:
        if job not in possible:
            parser.error(f"--mode {args.mode} has no job {job}; choose from {', '.join(possible)}")
    args.programs = args.programs.resolve()
    for program in ["kvnode", "kvctl", "kvbench"]:
        if not shutil.which(program, path=args.programs):
            sys.exit(f"there is no {program} in {args.programs}; run `cargo build --release`")
    return args


def positive(text):
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def duration(text):
    if not re.fullmatch(r"\d+[smh]", text):
        raise argparse.ArgumentTypeError("must be a duration, such as 90s or 20m")
    return int(text[:-1]) * {"s": 1, "m": 60, "h": 3600}[text[-1]]


def start_cluster(stack, args, directory):
    free = free_addresses()
    nodes = []
    for name in ["n1", "n2", "n3"]:
        node = Node(name, args.programs, directory, [next(free) for _ in range(3)])
        if nodes:
            node.command += ["--seeds", nodes[0].peer]
        else:
            node.command += ["--initial-nodes", "3"]
            node.command += ["--partitions", str(args.partitions)] if args.partitions else []
        node.command += ["--verify-rate", args.verify_rate] if args.verify_rate else []
        stack.callback(node.discard)
        node.start()
        nodes.append(node)
    return nodes


def free_addresses():
    """Below the ephemeral ports, so that no connection takes one while its node is down."""
    for port in range(30_000 + os.getpid() % 250 * 10, 32_768):
        with contextlib.suppress(OSError):
            socket.create_server((HOST, port)).close()
            yield f"{HOST}:{port}"


def read_bytes(pid):
    """`rchar`, which includes reads from the page cache; see proc(5)."""
    return int(Path(f"/proc/{pid}/io").read_text().split()[1])


def print_row(*cells):
    print(f"| {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
