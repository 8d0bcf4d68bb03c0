"""Lost requests, lost responses and dead nodes, through proxies in front of the cluster."""

import contextlib
import random
import socket
import threading

import pytest

import kvorum

MARK = b"marked-key"


class Proxy:
    """Passes bytes on, until a request has the `MARK`. Then `fault` happens, and the proxy dies."""

    def __init__(self, target, fault):
        self._target = target.rsplit(":", 1)
        self._fault = fault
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
            if self.has_failed:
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
                    self.has_failed = True
                    self._fault(self, lambda: sink.sendall(data))
                else:
                    sink.sendall(data)


@pytest.fixture(autouse=True)
def start_with_the_first_endpoint(monkeypatch):
    monkeypatch.setattr(random, "randrange", lambda _: 0)


@pytest.fixture
def faults(strong):
    def lose_response(proxy, deliver):
        with strong.watch(key=MARK) as watch:
            deliver()
            next(watch)
        proxy.cut()

    return {
        "lost request": lambda proxy, _: proxy.cut(),
        "lost response": lose_response,
        "silence": lambda _, deliver: deliver(),
    }


@pytest.mark.parametrize("fault", ["lost request", "lost response", "silence"])
def test_an_increment_takes_effect_once(endpoints, strong_keyspace, faults, fault):
    proxy = Proxy(endpoints[0], faults[fault])
    with kvorum.Client([proxy.endpoint, endpoints[1]], strong_keyspace, timeout=16) as client:
        count = 0
        # On a slow machine, the client may have moved on before the proxy has connected.
        while not proxy.has_failed:
            client._inner._nodes.leave(endpoints[1])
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
            client.get_many(map(str, range(1000)))
        assert "not tried" in str(raised.value.results[-1])


def test_a_watch_moves_on_without_a_gap_or_a_repeat(endpoints, strong, strong_keyspace, faults):
    proxy = Proxy(endpoints[0], faults["lost request"])
    client = kvorum.Client([proxy.endpoint, endpoints[1]], strong_keyspace, timeout=60)
    with client, client.watch() as watch:
        for key in [b"before", MARK, b"after"]:
            strong.put(key, "v")
            assert next(watch).key == key
    assert proxy.has_failed
