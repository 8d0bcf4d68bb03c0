#!/usr/bin/env python3
"""Counts the acknowledged jobs that Kvorum and Valkey lose when the primary is cut off."""

import argparse
import contextlib
import itertools
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from redis import Redis, RedisError, Sentinel

# These exist only in this script's private network. Each also names its host's namespace.
HOSTS = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
CLIENT = "10.0.0.100"
MASTER = "mymaster"
JOBS_PER_S = 100
WARM_UP_S = 5
# Sentinel takes over ten seconds to demote a primary that has returned.
HEALED_S = 20
SYSTEMS = ["kvorum", "valkey-default", "valkey-safest"]
SAFEST_SERVER = """appendonly yes
appendfsync always
min-replicas-to-write 1
min-replicas-max-lag 2
"""
SAFEST_SENTINEL = f"""sentinel down-after-milliseconds {MASTER} 1000
sentinel failover-timeout {MASTER} 3000
"""


def ip(arguments):
    subprocess.run(["ip", *arguments.split()], check=True)


def create_network():
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    ip("link add switch up type bridge")
    ip(f"address add {CLIENT}/24 dev switch")
    for number, host in enumerate(HOSTS):
        ip(f"netns add {host}")
        ip(f"link add port{number} up master switch type veth peer name eth0 netns {host}")
        ip(f"-n {host} address add {host}/24 dev eth0")
        ip(f"-n {host} link set eth0 up")
        ip(f"-n {host} link set lo up")


@contextlib.contextmanager
def cut_off(primary):
    """Drops packets silently, by sending them to a MAC address that no host has."""
    links = [link for link in itertools.permutations(HOSTS, 2) if primary in link]
    for source, target in links:
        ip(f"-n {source} neighbour replace {target} dev eth0 lladdr 02:00:00:00:00:00")
    yield
    for source, target in links:
        ip(f"-n {source} neighbour delete {target} dev eth0")


def configure(args, system, host, directory):
    """Writes the configuration files of one host, and returns the commands to run there."""
    if system == "kvorum":
        seeds = ",".join(f"{seed}:7401" for seed in HOSTS)
        flags = f"""--name n{host[-1]} --data-dir data --seeds {seeds} --listen {host}:7400
            --peer-listen {host}:7401 --redis-listen {host}:6379 --open
            --redis-sentinel-listen {host}:26379"""
        return [[args.programs.resolve() / "kvnode", "run", *flags.split()]]
    server = "protected-mode no\n"
    sentinel = f"sentinel monitor {MASTER} {HOSTS[0]} 6379 2\n"
    if host != HOSTS[0]:
        server += f"replicaof {HOSTS[0]} 6379\n"
    if system == "valkey-safest":
        server += SAFEST_SERVER
        sentinel += SAFEST_SENTINEL
    (directory / "server.conf").write_text(server)
    (directory / "sentinel.conf").write_text(sentinel)
    return [["valkey-server", "server.conf"], ["valkey-server", "sentinel.conf", "--sentinel"]]


def agreed_primary(system):
    """Waits until all Sentinels know each other, and name one primary with its live replicas."""
    # Kvorum's Sentinels list no replicas.
    expected_links = [] if system == "kvorum" else ["ok", "ok"]

    def view(host):
        with Redis(host, 26379, retry=None) as sentinel:
            master = sentinel.sentinel_master(MASTER)
            replicas = sentinel.sentinel_slaves(MASTER)
        links = [replica["master-link-status"] for replica in replicas]
        return master["num-other-sentinels"] == 2 and links == expected_links and master["ip"]

    for _ in range(600):
        with contextlib.suppress(RedisError):
            views = {view(host) for host in HOSTS}
            if len(views) == 1 and all(views):
                return views.pop()
        time.sleep(0.2)
    sys.exit("the Sentinels do not agree on a primary and its replicas")


class Producer:
    def __init__(self, system, primary, timeout):
        # Valkey's Sentinel beside the old primary keeps naming it, and redis-py would stay there.
        sentinels = [(host, 26379) for host in HOSTS if host != primary]
        self.client = Sentinel(sentinels, socket_timeout=timeout).master_for(MASTER)
        self.waits = system == "valkey-safest"
        self.jobs = itertools.count()
        # The time of the acknowledgement, by job.
        self.acknowledged = {}

    def push_for(self, seconds):
        end = time.monotonic() + seconds
        while (started := time.monotonic()) < end:
            job = next(self.jobs)
            try:
                self.client.lpush("jobs", job)
                if self.waits:
                    # WAITAOF alone sometimes takes a second. Neither replies short of its goal.
                    self.client.wait(1, 0)
                    self.client.waitaof(1, 1, 0)
                self.acknowledged[job] = time.monotonic()
            except RedisError:
                # The next connection asks the Sentinels again.
                self.client.connection_pool.disconnect()
            time.sleep(max(0, started + 1 / JOBS_PER_S - time.monotonic()))


def measure(args, system, stack):
    """Returns the numbers of acknowledged and of lost jobs, and the longest pause in seconds."""
    for host in HOSTS:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=args.dir)))
        for command in configure(args, system, host, directory):
            process = subprocess.Popen(
                ["ip", "netns", "exec", host, *command],
                cwd=directory, stdout=args.log, stderr=args.log,
            )
            stack.enter_context(process)
            stack.callback(process.kill)
    # Kvorum has no leader for a database until the first write has created it.
    Producer(system, agreed_primary(system), args.timeout).push_for(WARM_UP_S)
    primary = agreed_primary(system)
    Redis(primary).delete("jobs")
    producer = Producer(system, primary, args.timeout)
    producer.push_for(WARM_UP_S)
    with cut_off(primary):
        producer.push_for(args.seconds)
    producer.push_for(HEALED_S)
    times = [*producer.acknowledged.values(), time.monotonic()]
    pause = max(later - earlier for earlier, later in itertools.pairwise(times))
    stored = {int(job) for job in Redis(agreed_primary(system)).lrange("jobs", 0, -1)}
    return len(producer.acknowledged), len(producer.acknowledged.keys() - stored), round(pause, 1)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with kvnode")
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS)
    parser.add_argument("--rounds", type=int, default=3, help="runs of each system (3)")
    parser.add_argument("--seconds", type=float, default=45, help="length of the partition (45)")
    parser.add_argument("--timeout", type=float, default=0.5, help="the client's, in seconds (0.5)")
    parser.add_argument("--dir", help="where the servers keep their data")
    parser.add_argument("--log", type=argparse.FileType("a"), default=os.devnull,
                        help="a file for the servers' output")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if not args.isolated:
        for program in [args.programs / "kvnode", "valkey-server"]:
            subprocess.run([program, "--version"], check=True)
        # The servers and the network end with the first process of these namespaces.
        unshare = "unshare --map-root-user --net --mount --pid --mount-proc --kill-child".split()
        variables = {key: os.environ[key] for key in os.environ if not key.startswith("KVORUM_")}
        os.execvpe("unshare", [*unshare, sys.executable, *sys.argv, "--isolated"], variables)

    create_network()
    print("\n| system | acknowledged jobs | of those, lost | longest pause, s |\n|---|---|---|---|")
    for system in args.systems:
        rounds = []
        for _ in range(args.rounds):
            with contextlib.ExitStack() as stack:
                rounds.append(measure(args, system, stack))
        cells = [f"{median(column):g} ({min(column)} to {max(column)})" for column in zip(*rounds)]
        print("|", " | ".join([system, *cells]), "|", flush=True)


if __name__ == "__main__":
    main()
