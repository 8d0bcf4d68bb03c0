"""Lost requests, lost responses and dead nodes, through proxies in front of the cluster."""

import asyncio
import contextlib
import functools
import random
import socket
import threading

import pytest

import kvorum
from kvorum._lateness import Lateness

MARK = b"marked-key"


class Proxy:
    """Passes bytes on, except those with the `MARK`, which it hands to `fault`."""

    def __init__(self, target, fault=None, *, only_grpc=False):
        self._only_grpc = only_grpc
        self._target = target.rsplit(":", 1)
        self.fault = fault
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets = []
        self.has_failed = False
        self.endpoint = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self):
        self.has_failed = True
        for end in self._sockets:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def _accept(self):
        while True:
            near, _ = self._listener.accept()
            if self.has_failed or self._only_grpc and near.recv(1, socket.MSG_PEEK) != b"P":
                near.close()
                continue
            far = socket.create_connection(self._target)
            self._sockets += [near, far]
            for ends in [(near, far), (far, near)]:
                threading.Thread(target=self._copy, args=ends, daemon=True).start()

    def _copy(self, source, sink):
        with contextlib.suppress(OSError):
            while (data := source.recv(1 << 16)) and not self.has_failed:
                if MARK in data:
                    self.fault(self, functools.partial(sink.sendall, data))
                else:
                    sink.sendall(data)


@pytest.fixture(autouse=True)
def start_with_the_first_endpoint(monkeypatch):
    monkeypatch.setattr(random, "randrange", lambda _: 0)


@pytest.fixture
def faults(strong):
    def fall_silent(proxy, deliver):
        proxy.has_failed = True
        deliver()

    def lose_response(proxy, deliver):
        proxy.has_failed = True
        with strong.watch(key=MARK) as watch:
            deliver()
            next(watch)
        proxy.cut()

    return {
        "lost request": lambda proxy, _: proxy.cut(),
        "lost response": lose_response,
        "silence": fall_silent,
    }


@pytest.mark.parametrize("fault", ["lost request", "lost response", "silence"])
def test_an_increment_takes_effect_once(endpoints, strong_keyspace, faults, fault):
    proxy = Proxy(endpoints[0], faults[fault])
    both = [proxy.endpoint, endpoints[1]]
    with kvorum.Client(both, strong_keyspace, timeout=60, discover=False) as client:
        count = 0
        # On a slow machine, the client may have moved on before the proxy has connected.
        while not proxy.has_failed:
            client._inner._nodes._endpoints[0].lateness = Lateness()
            count += 1
            assert client.incr(MARK) == count
        assert int(client.get(MARK)) == count


def test_only_a_write_that_was_sent_is_indeterminate(endpoints, strong_keyspace, faults):
    proxy = Proxy(endpoints[0], faults["lost request"])
    with kvorum.Client(proxy.endpoint, strong_keyspace, timeout=1) as client:
        client.get("k", timeout=60)
        with pytest.raises(kvorum.IndeterminateError, match=proxy.endpoint):
            client.incr(MARK, timeout=3)
        with pytest.raises(kvorum.UnavailableError, match=proxy.endpoint):
            client.incr("k")
        with pytest.raises(kvorum.UnavailableError):
            client.watch()
        with pytest.raises(kvorum.BatchError) as raised:
            client.get_many(map(str, range(1001)))
        assert "not tried" in str(raised.value.results[-1])


def test_a_watch_moves_on_without_a_gap_or_a_repeat(endpoints, strong, strong_keyspace, faults):
    proxy = Proxy(endpoints[0], faults["lost request"])
    client = kvorum.Client([proxy.endpoint, endpoints[1]], strong_keyspace, timeout=60)
    # On a slow machine, the client may have moved on before the proxy has connected.
    while not proxy.has_failed:
        with client.watch() as watch:
            for key in [b"before", MARK, b"after"]:
                strong.put(key, "v")
                assert next(watch).key == key


def test_a_put_that_no_node_can_finish_fails_without_waiting_for_its_timeout(endpoints, faults):
    proxy = Proxy(endpoints[0], faults["lost request"])
    client = kvorum.Client([proxy.endpoint, endpoints[1]], timeout=86_400, discover=False)
    with pytest.raises(kvorum.IndeterminateError):
        while not proxy.has_failed:
            client._inner._nodes._endpoints[0].lateness = Lateness()
            client.put(MARK, "v")


def test_a_proxy_that_passes_only_grpc_carries_large_messages(endpoints, strong_keyspace):
    proxy = Proxy(endpoints[0], only_grpc=True)
    with kvorum.Client(proxy.endpoint, strong_keyspace, timeout=60) as client:
        pairs = {"a": b"a" * 900_000, "b": b"b" * 900_000}
        client.put_many(pairs)
        assert client.get_many(pairs) == list(pairs.values())
        assert len(client._inner._nodes.route(strong_keyspace, b"a").nodes) == 1


def test_a_cancelled_acquisition_that_arrives_late_takes_no_lock(
    endpoints, strong, strong_keyspace
):
    late = []

    def hold_back(proxy, deliver):
        late.append(deliver)
        proxy.fault = lambda _, deliver: deliver()

    async def main():
        async with kvorum.AsyncClient(proxy.endpoint, strong_keyspace, timeout=600) as client:
            task = asyncio.create_task(client.lock(MARK, ttl=600).acquire())
            while not late:
                await asyncio.sleep(0.01)
            # Some frameworks cancel a task again at each of its waits.
            while not task.done():
                task.cancel()
                await asyncio.sleep(0)

    proxy = Proxy(endpoints[0], hold_back)
    with strong.watch(key=MARK) as watch:
        asyncio.run(main())
        # The write is decided, so its late copy can no longer take the lock.
        assert [next(watch).type, next(watch).type] == ["put", "delete"]
    late[0]()
    assert strong.get(MARK) is None
