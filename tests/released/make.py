"""Writes the samples COMMIT-keyed and COMMIT-sled with the programs of a release.

Usage: make.py PROGRAMS_DIRECTORY COMMIT
"""

import secrets
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

PROGRAMS = Path(sys.argv[1])
COMMIT = sys.argv[2]
REDIS_OFFSET = 3


class Cluster:
    """Three nodes in a temporary directory, and the folder of their sample."""

    def __init__(self, name: str, first_port: int) -> None:
        self.sample = Path(__file__).parent / f"{COMMIT}-{name}"
        self.sample.mkdir()
        self.work = Path(tempfile.mkdtemp())
        self.first_port = first_port
        self.nodes: list[subprocess.Popen[bytes]] = []

    def start(self, *flags: str) -> None:
        for index in range(3):
            port = self.first_port + 10 * index
            name = f"n{index + 1}"
            command = [str(PROGRAMS / "kvnode"), "run", "--name", name, *flags]
            command += ["--data-dir", str(self.work / name), "--memory", "64MiB"]
            for offset, flag in enumerate(["listen", "peer-listen", "http-listen", "redis-listen"]):
                command += [f"--{flag}", f"127.0.0.1:{port + offset}"]
            if index == 0:
                command += ["--initial-nodes", "3", "--partitions", "16"]
            else:
                command += ["--seeds", f"127.0.0.1:{self.first_port + 1}"]
            self.nodes.append(subprocess.Popen(command, stderr=subprocess.DEVNULL))
        self.wait_for("health", "healthy")
        self.wait_for("cluster show -o json", '"protocol":15')

    def command(self, line: str) -> list[str]:
        endpoint = f"127.0.0.1:{self.first_port}"
        return [str(PROGRAMS / "kvctl"), "-e", endpoint, "--timeout", "60s", *line.split()]

    def kvctl(self, line: str, stdin: str = "") -> str:
        return subprocess.check_output(self.command(line), input=stdin, text=True)

    def wait_for(self, line: str, text: str) -> None:
        for _ in range(120):
            result = subprocess.run(self.command(line), capture_output=True, text=True, check=False)
            if result.returncode == 0 and text in result.stdout.replace(" ", ""):
                return
            time.sleep(1)
        raise TimeoutError(line)

    def redis(self, *commands: str) -> None:
        with socket.create_connection(("127.0.0.1", self.first_port + REDIS_OFFSET)) as stream:
            replies = stream.makefile()
            for command in commands:
                stream.sendall(f"{command}\r\n".encode())
                reply = replies.readline()
                assert reply[0] in "+:", f"{command}: {reply}"

    def fill(self, keyspace: str, prefix: str, count: int) -> None:
        lines = "".join(f"{prefix}{number}\tvalue{number}\n" for number in range(1, count + 1))
        self.kvctl(f"-k {keyspace} import - --format tsv", lines)

    def miss_writes(self, keyspaces: list[str]) -> None:
        """Kills n3, which then misses writes and deletes."""
        for keyspace in keyspaces:
            self.fill(keyspace, "kept", 100)
            self.fill(keyspace, "deleted", 10)
        self.wait_for("hints", "nopendinghints")
        self.nodes[2].kill()
        for keyspace in keyspaces:
            self.fill(keyspace, "missed", 10)
            self.kvctl(f"-k {keyspace} del --prefix deleted --yes")

    def pack(self, archive: str, *names: str) -> None:
        tar = ["tar", "--sparse", "--owner=0", "--group=0", "-czf", str(self.sample / archive)]
        subprocess.check_call([*tar, "-C", str(self.work), *names])

    def record(self, keyspaces: list[str]) -> None:
        for keyspace in keyspaces:
            export = self.kvctl(f"-k {keyspace} export --format jsonl")
            (self.sample / f"{keyspace}.jsonl").write_text(export)
        self.nodes[0].terminate()
        self.nodes[0].wait()
        self.kill()
        self.pack("cluster.tar.gz", "n1", "n2", "n3")

    def kill(self) -> None:
        for node in self.nodes:
            node.kill()
            node.wait()


def write_keyed(cluster: Cluster) -> None:
    for name in ["cluster.key", "backup.key"]:
        (cluster.sample / name).touch(0o600)
        (cluster.sample / name).write_text(secrets.token_hex(32) + "\n")
    cluster.start("--cluster-key-file", str(cluster.sample / "cluster.key"))
    cluster.kvctl("keyspace create ledger --mode strong --placement range --split-at kept5")
    cluster.kvctl("keyspace split ledger m")
    cache = "--mode strong --placement single --max-size 10000000 --eviction lru"
    cluster.kvctl(f"keyspace create db0 {cache}")
    cluster.redis("HSET hash field value", "SET expiring value PXAT 7258118400000")
    keyspaces = ["default", "ledger", "db0"]
    cluster.miss_writes(keyspaces)
    backup_key = cluster.sample / "backup.key"
    cluster.kvctl(f"backup create {cluster.work / 'backup'} --key-file {backup_key}")
    cluster.pack("backup.tar.gz", "backup")
    cluster.record(keyspaces)


def write_sled(cluster: Cluster) -> None:
    cluster.start("--engine", "sled")
    cluster.kvctl("keyspace create carts --mode causal")
    cluster.kvctl("-k carts put cart gears")
    cluster.kvctl("-k carts put cart paper")
    cluster.kvctl("keyspace create bank --mode strong")
    cluster.redis("HSET hash field value", "RPUSH list a b c")
    keyspaces = ["default", "carts", "bank", "db0"]
    cluster.miss_writes(keyspaces)
    cluster.record(keyspaces)


for name, first_port, write in [("keyed", 19750, write_keyed), ("sled", 19850, write_sled)]:
    cluster = Cluster(name, first_port)
    try:
        write(cluster)
    finally:
        cluster.kill()
