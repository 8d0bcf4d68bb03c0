"""What the package ships."""

import subprocess
import sys
from pathlib import Path

import pytest

import kvorum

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
    assert mark in kvorum.Client(bulk=True)._inner._nodes.dialer.headers()
    assert mark not in kvorum.Client()._inner._nodes.dialer.headers()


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
