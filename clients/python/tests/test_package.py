"""What the package ships."""

import subprocess
import sys
from pathlib import Path

import pytest

import kvorum
from kvorum._lateness import Latency, Lateness
from kvorum._proto import topology_pb2

PROTO = Path(__file__).parents[3] / "crates/wire/proto"


def test_the_blocking_classes_have_all_calls():
    def public(cls):
        return {name for name in dir(cls) if not name.startswith("_")}

    for name in ["Client", "Listing", "Lock", "Watch"]:
        assert public(getattr(kvorum, name)) >= public(getattr(kvorum, f"Async{name}"))


def test_the_messages_are_current_and_hide_no_stubs_of_the_user(tmp_path):
    """After a change to kv.proto, run `clients/python/generate`."""
    protoc = [sys.executable, "-m", "grpc_tools.protoc", f"-I{PROTO}", f"--python_out={tmp_path}"]
    subprocess.run([*protoc, "kvorum/v1/kv.proto"], check=True)
    program = """
from kvorum._proto import kv_pb2 as shipped
from kvorum.v1 import kv_pb2 as current
assert shipped.DESCRIPTOR.serialized_pb == current.DESCRIPTOR.serialized_pb
"""
    (tmp_path / "program.py").write_text(program)
    subprocess.run([sys.executable, tmp_path / "program.py"], check=True)


def test_only_a_bulk_client_marks_its_sessions():
    mark = ("kvorum-priority", "bulk")
    assert mark in kvorum.Client(bulk=True)._inner._nodes.dialer.headers().items()
    assert mark not in kvorum.Client()._inner._nodes.dialer.headers().items()


def test_a_url_and_the_environment_configure_a_client(monkeypatch):
    monkeypatch.setenv("KVORUM_ENDPOINT", "localhost:1,[::1]")
    monkeypatch.setenv("KVORUM_TOKEN", "kvt_1")
    url = "kvorum://app:kvt_1@localhost:1,[::1]/carts?timeout=2"
    for client in [
        kvorum.Client.from_url(url)._inner,
        kvorum.AsyncClient.from_env("carts", timeout=2),
    ]:
        assert [str(node.address) for node in client._nodes._endpoints] == [
            "localhost:1",
            "[::1]:7400",
        ]
        assert (client._keyspace, client._timeout) == ("carts", 2)
        assert client._nodes.dialer.headers() == {"authorization": "Bearer kvt_1"}
    for wrong in ["redis://secret@a", "kvorum://secret@localhost?timeuot=1", "kvorum://secret@a b"]:
        with pytest.raises(ValueError) as raised:
            kvorum.Client.from_url(wrong)
        assert "secret" not in str(raised.value)


def test_a_client_uses_the_members_in_its_data_centre_that_may_get_its_token():
    members = [
        ("localhost:1", "rome"),
        ("localhost:2", "oslo"),
        ("localhost:3", "rome"),
        ("db.example:4", "rome"),
    ]
    topology = topology_pb2.Topology(
        partitions=1,
        nodes=[{"client": address, "dc": dc, "up": True} for address, dc in members],
        rows=[{"nodes": [1, 3, 2]}],
    )
    # Port 9 stands for a proxy.
    for endpoint, ports in [("localhost:1", [3, 1]), ("localhost:9", [9])]:
        nodes = kvorum.AsyncClient(endpoint, token="kvt_1")._nodes
        nodes.install(topology)
        route = nodes.route("default", b"k")
        assert [node.address.port for node in route.in_order(1, for_leader=False)] == ports

    nodes = kvorum.AsyncClient("localhost:1,localhost:2")._nodes
    nodes.install(topology)
    route = nodes.route("default", b"k")
    first, second = route.nodes[:2]
    first.lateness.on_overdue(1, 1.005, 0.005)
    assert route.in_order(2, for_leader=False)[0] is second
    assert route.in_order(2, for_leader=True)[0] is first
    assert route.in_order(4, for_leader=True)[0] is second


def test_a_keyspace_with_its_own_replication_is_routed_to_its_pool():
    topology = topology_pb2.Topology(
        partitions=1,
        nodes=[{"client": f"localhost:{port}", "up": True} for port in [1, 2, 3]],
        rows=[{"nodes": [0]}],
        pools={"ledger": 2},
        pool_rows=[{"nodes": [1]}, {"nodes": [2]}],
    )
    nodes = kvorum.AsyncClient("localhost:1")._nodes
    nodes.install(topology)
    assert nodes.route("default", b"k").nodes[0].address.port == 1
    assert nodes.route("ledger", b"k").nodes[0].address.port == 3


def test_lateness_follows_the_examples_of_the_rust_rule():
    latency = Latency()
    for took in [0.003, 0.003, 0.9, 0.003]:
        latency.sample(took)
    assert latency.patience == pytest.approx(0.012)
    node = Lateness()
    node.on_overdue(0.1, 0.105, 0.005)
    assert node.is_late(0.106)
    node.on_answer(0.107)
    assert not node.is_late(0.107)
    node.on_overdue(0.2, 0.205, 0.005)
    node.on_answer(0.25)
    assert node.is_late(1.2) and not node.is_late(1.251)


def test_a_malformed_token_is_not_quoted():
    with pytest.raises(ValueError, match="token") as raised:
        kvorum.Client("127.0.0.1:1", token="top\nsecret")
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize("client_class", [kvorum.Client, kvorum.AsyncClient])
def test_without_tls_a_token_goes_only_to_loopback(client_class: type) -> None:
    """A client connects with its first request, so nothing is sent here."""
    client_class("127.0.0.1:1,localhost,[::1]:1,[::ffff:127.0.0.1]", token="kvt_1")
    for remote in ["192.0.2.1", "[2001:db8::1]:1", "localhost.example", "127.0.0.1,db1.example"]:
        with pytest.raises(ValueError, match="token_without_tls"):
            client_class(remote, token="kvt_1")
        with pytest.raises(ValueError, match="cluster key"):
            client_class(remote, token="kvk_1", token_without_tls=True)
        client_class(remote)
        client_class(remote, token="kvt_1", tls=True)
        client_class(remote, token="kvt_1", token_without_tls=True)
