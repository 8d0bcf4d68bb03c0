"""Starts the servers on free local ports, and reads their CPU time."""

import resource
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

HOST = "127.0.0.1"
START_SECONDS = 60


@dataclass(frozen=True)
class Server:
    name: str
    pid: int
    port: int

    def cpu_seconds(self) -> float:
        # Linux's id for the CPU clock of a process, as `clock_getcpuclockid` computes it.
        return time.clock_gettime((~self.pid << 3) | 2)

    def wait_until_idle(self) -> None:
        """Waits for up to three seconds, until the server uses less than a tenth of a core."""
        for _ in range(100):
            before = self.cpu_seconds()
            time.sleep(0.03)
            if self.cpu_seconds() - before < 0.003:
                return

    def wait_for_flush(self) -> None:
        """Waits until the latest writes are stored as older ones are."""


@dataclass(frozen=True)
class Node(Server):
    """A Kvorum node. `port` is the client port, for gRPC and HTTP."""

    redis_port: int
    memcached_port: int
    programs: Path

    def wait_for_flush(self) -> None:
        # A journal flushes at the end of the first whole second with few writes.
        time.sleep(2.2)

    def kvctl(self, *words: str) -> None:
        command = [str(self.programs / "kvctl"), "-e", f"{HOST}:{self.port}", *words]
        subprocess.run(command, check=True, capture_output=True)


@contextmanager
def kvorum(programs: Path, folder: Path) -> Iterator[Node]:
    # The scenarios with many clients need more files than the usual soft limit.
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    flags = ["--listen", "--peer-listen", "--http-listen", "--redis-listen", "--memcached-listen"]
    ports = free_ports(len(flags))
    client, peer, _, redis, memcached = ports
    command = [str(programs / "kvnode"), "run", "--name=n1", f"--data-dir={folder / 'n1'}"]
    command += [f"{flag}={HOST}:{port}" for flag, port in zip(flags, ports, strict=True)]
    command += [f"--seeds={HOST}:{peer}", "--initial-nodes=1", "--replication=1"]
    command += ["--durability=never", "--shards=1", "--memory=1GiB"]
    with (folder / "kvnode.log").open("wb") as log, running(command, log.fileno()) as process:
        node = Node("Kvorum", process.pid, client, redis, memcached, programs)
        wait_until_ready(process, lambda: node.kvctl("health"))
        yield node


@contextmanager
def valkey(program: str, folder: Path) -> Iterator[Server]:
    [port] = free_ports(1)
    command = [program, "--bind", HOST, "--port", str(port), "--save", "", "--dir", str(folder)]
    with listening("Valkey", command, port) as server:
        yield server


@contextmanager
def memcached(program: str) -> Iterator[Server]:
    [port] = free_ports(1)
    command = [program, "-l", HOST, "-p", str(port), "-t", "1", "-m", "1024", "-I", "4m"]
    # It refuses to start as root without `-u`, and otherwise ignores that.
    with listening("memcached", [*command, "-u", "nobody"], port) as server:
        yield server


@contextmanager
def listening(name: str, command: Sequence[str], port: int) -> Iterator[Server]:
    with running(command, subprocess.DEVNULL) as process:
        wait_until_ready(process, lambda: socket.create_connection((HOST, port)).close())
        yield Server(name, process.pid, port)


@contextmanager
def running(command: Sequence[str], output: int) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            yield process
        finally:
            process.kill()


def wait_until_ready(process: subprocess.Popen[bytes], probe: Callable[[], None]) -> None:
    deadline = time.monotonic() + START_SECONDS
    while process.poll() is None and time.monotonic() < deadline:
        try:
            return probe()
        except ConnectionError, subprocess.CalledProcessError:
            time.sleep(0.1)
    raise SystemExit(f"this server has not started; run it to see why: {process.args!r}")


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server((HOST, 0))) for _ in range(count)]
        return [listener.getsockname()[1] for listener in listeners]
