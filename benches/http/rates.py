#!/usr/bin/env python3
"""Compares HTTP gets and puts, sent by wrk, with those of the Rust client, sent by kvbench.

Both use 64 connections to the same three nodes, and 100,000 values of 100 bytes.
"""

import argparse
import json
import re
import subprocess
import tempfile
from pathlib import Path

RECORDS = ["--records=100000", "--value-size=100"]
CONNECTIONS_BY_NODE = [22, 21, 21]
SCRIPT = """
local requests = {}
function init(arguments)
    math.randomseed(os.time() + wrk.port)
    local body = arguments[1] == "PUT" and string.rep("v", 100) or nil
    for key in io.lines("keys") do
        requests[#requests + 1] = wrk.format(arguments[1], "/v1/kv/default/" .. key, nil, body)
    end
end
function request() return requests[math.random(#requests)] end
"""


def output(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def http_rate(endpoints, workload, seconds, directory):
    clients = []
    for endpoint, connections in zip(endpoints, CONNECTIONS_BY_NODE, strict=True):
        command = ["wrk", "-t1", f"-c{connections}", f"-d{seconds}", "-sscript.lua"]
        command += [f"http://{endpoint}", workload.upper()]
        clients.append(subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True))
    reports = "".join(client.communicate()[0] for client in clients)
    rates = re.findall(r"Requests/sec: +([\d.]+)", reports)
    if len(rates) < len(clients) or "Non-2xx" in reports or "errors" in reports:
        raise SystemExit(f"some requests have failed:\n{reports}")
    return sum(map(float, rates))


def native_rate(endpoints, workload, seconds, programs, report):
    command = [programs / "kvbench", "run", "-e", ",".join(endpoints), *RECORDS]
    command += [f"--report={report}"]
    command += [f"--workload={workload}", f"--duration={seconds}s", "--warm-up=200ms"]
    output(*command, "--distribution=uniform", "--clients=64", "--own-connections")
    return json.loads(report.read_text())["throughput"]


def measure(arguments, endpoints, directory):
    output(arguments.programs / "kvbench", "load", "-e", endpoints[0], *RECORDS)
    keys = output(arguments.programs / "kvctl", "-e", endpoints[0], "scan", "--keys-only")
    (directory / "keys").write_text(keys)
    (directory / "script.lua").write_text(SCRIPT)
    for workload in ["get", "put"]:
        rounds = []
        for _ in range(arguments.rounds):
            http = http_rate(endpoints, workload, arguments.seconds, directory)
            report = directory / f"{workload}-{len(rounds)}.json"
            native = native_rate(endpoints, workload, arguments.seconds, arguments.programs, report)
            rounds.append((http / native, http, native))
        rounds.sort()
        ratio, http, native = rounds[len(rounds) // 2]
        extremes = f"{rounds[0][0]:.2f} to {rounds[-1][0]:.2f}"
        print(f"{workload}: {ratio:.2f} ({extremes}), {http:,.0f} / {native:,.0f} ops/s")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory of kvnode, kvctl and kvbench")
    parser.add_argument("--rounds", type=int, default=3, help="alternating rounds (3)")
    parser.add_argument("--seconds", type=int, default=5, help="length of a measurement (5)")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        command = [arguments.programs / "kvnode", "dev", "--base-port=0", f"--dir={directory}/dev"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as cluster:
            try:
                endpoints = []
                for line in cluster.stdout:
                    endpoints += re.findall(r" client +(\S+)", line)
                    if line.startswith("cluster ready"):
                        return measure(arguments, endpoints, Path(directory))
                raise SystemExit("the cluster has not started")
            finally:
                cluster.terminate()


if __name__ == "__main__":
    main()
