"""The settings of application servers: forks, gevent, several event loops, and the exit."""

import asyncio
import subprocess
import sys

import pytest

import kvorum

START = """
import asyncio, atexit, os, sys, threading
import kvorum
client = kvorum.Client(sys.argv[1], sys.argv[2], timeout=60)
"""

FORK = """
watch = client.watch(key="n")
shared = kvorum.AsyncClient(sys.argv[1], sys.argv[2], timeout=60)
assert [client.incr("n"), asyncio.run(shared.incr("n"))] == [1, 2]
assert threading.active_count() == 1
children = []
for _ in range(3):
    if (child := os.fork()) == 0:
        for _ in range(10):
            client.put(str(os.getpid()), str(os.getpid()))
            assert client.get(str(os.getpid())) == b"%d" % os.getpid()
        asyncio.run(shared.incr("n"))
        assert next(watch).value == b"1"
        client.close()
        sys.exit()
    children.append(child)
assert [os.waitpid(child, 0)[1] for child in children] == [0, 0, 0]
assert client.incr("n") == 6
assert [int(next(watch).value) for _ in range(6)] == [1, 2, 3, 4, 5, 6]
print("done")
"""

GEVENT = """
import gevent.monkey
gevent.monkey.patch_all()
watch = client.watch(key="n")
watcher = gevent.spawn(lambda: [int(next(watch).value) for _ in range(40)])
gevent.joinall([gevent.spawn(client.incr, "n") for _ in range(40)], raise_error=True)
assert watcher.get() == list(range(1, 41))

def hold():
    with client.lock("lock", ttl=600):
        gevent.sleep(600)

holder = gevent.spawn(hold)
while not client.exists("lock"):
    pass
holder.kill()
assert not client.exists("lock")
print("done")
"""

EXIT = """
@atexit.register
def write():
    with client.lock("lock", ttl=600):
        client.put_many({"a": "do", "b": "ne"})
    print(b"".join(client.get_many(["a", "b"])).decode())
"""


@pytest.mark.parametrize("program", [FORK, GEVENT, EXIT], ids=["fork", "gevent", "exit"])
def test_a_client_keeps_working(endpoints, strong_keyspace, program):
    command = [sys.executable, "-c", START + program, ",".join(endpoints), strong_keyspace]
    ended = subprocess.run(command, capture_output=True, text=True)
    assert (ended.returncode, ended.stdout) == (0, "done\n"), ended.stderr
    assert "Traceback" not in ended.stderr


def test_a_client_serves_one_event_loop_after_another(endpoints, strong_keyspace):
    client = kvorum.AsyncClient(endpoints, strong_keyspace, timeout=60)
    assert [asyncio.run(client.incr("n")) for _ in range(3)] == [1, 2, 3]
    assert len(client._nodes._pools) == 1
