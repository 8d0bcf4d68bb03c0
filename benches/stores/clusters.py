"""Three nodes of Kvorum, and three of Cassandra, as processes on this machine's loopback."""

import json
import os
import re
import shutil
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Self, override

NODES = (1, 2, 3)
START_TIMEOUT_S = 600
# Settings of the user's shell must not reach the nodes or kvbench.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("KVORUM_")}

# The JDK's packages that Cassandra reaches into, by module.
OPENED_PACKAGES = {
    "java.base": """java.io java.lang java.lang.module java.lang.ref java.lang.reflect java.math
        java.net java.nio java.util java.util.concurrent java.util.concurrent.atomic sun.nio.ch
        jdk.internal.loader jdk.internal.math jdk.internal.misc jdk.internal.module
        jdk.internal.ref jdk.internal.reflect jdk.internal.util jdk.internal.util.jar""",
    "java.management": "com.sun.jmx.remote.security",
    "java.management.rmi": "com.sun.jmx.remote.internal.rmi",
    "java.rmi": "sun.rmi.registry sun.rmi.server",
    "java.sql": "java.sql",
    "jdk.management": "com.sun.management.internal",
}


@dataclass(frozen=True)
class Usage:
    """What the nodes of a cluster have used since they started."""

    cpu_s: float
    written_bytes: int


class Cluster(ABC):
    """Starts its nodes in a `with` block, and kills them at its end."""

    name: str

    def __init__(self, directory: Path, port: int, memory_mib: int) -> None:
        self.directory = directory / self.name
        self.port = port
        self.memory_mib = memory_mib
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    @abstractmethod
    def kvbench_flags(self) -> list[str]:
        """The flags that point kvbench at the cluster."""

    @abstractmethod
    def command(self, node: int) -> list[str]:
        """Prepares a node's directory, and returns the command that runs the node."""

    @abstractmethod
    def is_ready(self) -> bool:
        """Whether every node serves clients, and sees the others."""

    def __enter__(self) -> Self:
        try:
            for node in NODES:
                self.start(node)
            self.wait_until_ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()

    def home(self, node: int) -> Path:
        return self.directory / f"n{node}"

    def log(self, node: int) -> Path:
        return self.directory / f"n{node}.log"

    def start(self, node: int) -> None:
        self.directory.mkdir(exist_ok=True)
        with self.log(node).open("wb") as log:
            self.processes[node] = subprocess.Popen(
                self.command(node), stdout=log, stderr=log, env=ENVIRONMENT
            )

    def wait_until_ready(self) -> None:
        def is_ready() -> bool:
            for node, process in self.processes.items():
                if process.poll() is not None:
                    log = self.log(node).read_text(errors="replace")[-2000:]
                    raise SystemExit(f"node {node} of {self.name} has exited:\n{log}")
            return self.is_ready()

        if not wait_for(is_ready, START_TIMEOUT_S):
            raise SystemExit(f"{self.name} is not ready after {START_TIMEOUT_S} s")

    def usage(self) -> Usage:
        ticks = 0
        for process in self.processes.values():
            fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
            user_time, system_time = fields[11:13]
            ticks += int(user_time) + int(system_time)
        return Usage(ticks / os.sysconf("SC_CLK_TCK"), self.device_bytes())

    def device_bytes(self) -> int:
        """What has been written to the device of the nodes' data, by any process.

        A process's own `write_bytes` counts a whole folio of the page cache for each small write
        after a sync, which can be thirty times what reaches the device.
        """
        device = self.directory.stat().st_dev
        counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
        sectors = counters.read_text().split()[6]
        return 512 * int(sectors)

    def resident_bytes(self) -> int:
        """Without mapped files, which are page cache for one store as for the other."""
        return 1024 * self.sum_of("status", "RssAnon")

    def stored_bytes(self) -> int:
        # `du` complains of files that a compaction removes meanwhile, but still has a total.
        output = subprocess.run(["du", "-sk", self.directory], capture_output=True, check=False)
        return 1024 * int(output.stdout.split()[0])

    def sum_of(self, file: str, field: str) -> int:
        """Adds up a field of a file in /proc over the nodes."""
        total = 0
        for process in self.processes.values():
            for line in Path(f"/proc/{process.pid}/{file}").read_text().splitlines():
                if line.startswith(f"{field}:"):
                    total += int(line.split()[1])
        return total


class Kvorum(Cluster):
    """With its defaults, which sync a write on a quorum before they acknowledge it."""

    name = "Kvorum"

    def __init__(self, directory: Path, port: int, memory_mib: int, programs: Path) -> None:
        super().__init__(directory, port, memory_mib)
        self.programs = programs

    def address(self, node: int, offset: int = 0) -> str:
        return f"127.0.0.1:{self.port + 10 * node + offset}"

    @override
    def kvbench_flags(self) -> list[str]:
        return ["-e", ",".join(self.address(node) for node in NODES)]

    @override
    def command(self, node: int) -> list[str]:
        return [
            str(self.programs / "kvnode"),
            "run",
            f"--name=n{node}",
            f"--data-dir={self.home(node)}",
            f"--memory={self.memory_mib}MiB",
            f"--listen={self.address(node)}",
            f"--peer-listen={self.address(node, 1)}",
            f"--http-listen={self.address(node, 2)}",
            f"--seeds={','.join(self.address(seed, 1) for seed in NODES)}",
            f"--initial-nodes={len(NODES)}",
        ]

    @override
    def is_ready(self) -> bool:
        for node in NODES:
            command = [str(self.programs / "kvctl"), "-e", self.address(node), "health"]
            health = subprocess.run(command, capture_output=True, env=ENVIRONMENT, check=False)
            if health.returncode != 0:
                return False
        return True


@dataclass(frozen=True)
class Installation:
    """Cassandra's jars, and a Java that runs them."""

    java: Path
    jars: Path

    @classmethod
    def fetch(cls, directory: Path, java: Path | None) -> Self:
        """Downloads Cassandra into `directory`, unless it is there."""
        installation = cls(java or find_java(), directory / "jars")
        marker = directory / "downloaded-pom.xml"
        pom = Path(__file__).with_name("pom.xml")
        if not marker.exists() or marker.read_text() != pom.read_text():
            print(f"downloading Cassandra into {directory}", flush=True)
            shutil.rmtree(installation.jars, ignore_errors=True)
            command = ["mvn", "--quiet", "--batch-mode", f"--file={pom}"]
            command += ["dependency:copy-dependencies", "-DincludeScope=runtime"]
            command += [f"-DoutputDirectory={installation.jars}"]
            subprocess.run([*command, f"-DmarkersDirectory={installation.jars}"], check=True)
            marker.write_text(pom.read_text())
        return installation

    def version(self) -> str:
        return next(self.jars.glob("cassandra-all-*.jar")).stem.removeprefix("cassandra-all-")


class Cassandra(Cluster):
    """With the engine's settings from `cassandra_latest.yaml`, which it recommends to new users."""

    name = "Cassandra"

    def __init__(
        self, directory: Path, port: int, memory_mib: int, installation: Installation, sync: str
    ) -> None:
        super().__init__(directory, port, memory_mib)
        self.installation = installation
        self.sync = sync

    @override
    def kvbench_flags(self) -> list[str]:
        endpoints = ",".join(f"127.0.0.{node}:{self.port}" for node in NODES)
        return ["--target=cassandra", "-e", endpoints]

    @override
    def command(self, node: int) -> list[str]:
        home = self.home(node)
        (home / "triggers").mkdir(parents=True, exist_ok=True)
        # JSON is a subset of YAML.
        (home / "cassandra.yaml").write_text(json.dumps(self.settings(node), indent=2))
        properties = {
            "cassandra.config": (home / "cassandra.yaml").as_uri(),
            "cassandra.storagedir": home,
            "cassandra.triggers_dir": home / "triggers",
            "cassandra-foreground": "yes",
            # These two only shorten the start.
            "cassandra.ring_delay_ms": 1000,
            "cassandra.skip_wait_for_gossip_to_settle": 0,
            "io.netty.tryReflectionSetAccessible": "true",
            "java.net.preferIPv4Stack": "true",
            "logback.configurationFile": Path(__file__).with_name("logback.xml").resolve(),
        }
        # The memtables take the last fifth of the memory, outside the heap.
        heap = f"{self.memory_mib * 4 // 5}m"
        command = [str(self.installation.java), f"-Xms{heap}", f"-Xmx{heap}", "-XX:+AlwaysPreTouch"]
        command += ["-XX:+UseG1GC", "-XX:MaxTenuringThreshold=2", "-XX:+PerfDisableSharedMem"]
        command += [f"-javaagent:{next(self.installation.jars.glob('jamm-*.jar'))}"]
        for module, packages in OPENED_PACKAGES.items():
            command += [f"--add-opens={module}/{name}=ALL-UNNAMED" for name in packages.split()]
        command += [f"-D{name}={value}" for name, value in properties.items()]
        command += ["-cp", f"{self.installation.jars}/*"]
        return [*command, "org.apache.cassandra.service.CassandraDaemon"]

    def settings(self, node: int) -> dict[str, object]:
        peer_port = self.port + 1
        seeds = {"seeds": ",".join(f"127.0.0.{seed}:{peer_port}" for seed in NODES)}
        topology = {
            "cluster_name": "comparison",
            "listen_address": f"127.0.0.{node}",
            "rpc_address": f"127.0.0.{node}",
            "native_transport_port": self.port,
            "storage_port": peer_port,
            "seed_provider": [
                {
                    "class_name": "org.apache.cassandra.locator.SimpleSeedProvider",
                    "parameters": [seeds],
                }
            ],
            "endpoint_snitch": "SimpleSnitch",
            "partitioner": "org.apache.cassandra.dht.Murmur3Partitioner",
            # Fixed, even tokens let all nodes start at once.
            "num_tokens": 1,
            "initial_token": str((node - 2) * (2**64 // len(NODES))),
            "auto_bootstrap": False,
            # The default provider is not on Maven Central, and only matters with TLS.
            "crypto_provider": [{"class_name": "org.apache.cassandra.security.JREProvider"}],
        }
        engine = {
            "storage_compatibility_mode": "NONE",
            "commitlog_disk_access_mode": "auto",
            "memtable_allocation_type": "offheap_objects",
            "memtable": {"configurations": {"default": {"class_name": "TrieMemtable"}}},
            "sstable": {"selected_format": "bti"},
            "key_cache_size": "0MiB",
            "default_compaction": {
                "class_name": "UnifiedCompactionStrategy",
                "parameters": {"scaling_parameters": "T4"},
            },
            "trickle_fsync": True,
        }
        durability = {
            "batch": {},
            "group": {"commitlog_sync_group_window": "1ms"},
            "periodic": {"commitlog_sync_period": "10000ms"},
        }
        return topology | engine | {"commitlog_sync": self.sync} | durability[self.sync]

    @override
    def is_ready(self) -> bool:
        for node in NODES:
            log = self.log(node).read_text(errors="replace")
            peers = set(re.findall(r"(\S+) is now UP", log))
            if "Startup complete" not in log or len(peers) < len(NODES) - 1:
                return False
        return True


def find_java() -> Path:
    """Cassandra 5.0 does not start on a Java newer than 17."""
    candidates = sorted(Path("/usr/lib/jvm").glob("*/bin/java"))
    if on_path := shutil.which("java"):
        candidates.insert(0, Path(on_path))
    for java in candidates:
        printed = subprocess.run([java, "-version"], capture_output=True, text=True, check=False)
        if re.search(r'version "17[."]', printed.stderr):
            return java
    raise SystemExit("Cassandra 5.0 needs Java 17; install it, or name its program with --java")


def wait_for(condition: Callable[[], bool], seconds: float) -> bool:
    """Returns whether the condition was met in time."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.5)
    return True
