"""The tests need a cluster of their own, with `KVORUM_ENDPOINT` set, and `kvctl` on the path."""

import os
import secrets
import subprocess

import pytest

import kvorum

TIMEOUT = 60


@pytest.fixture(scope="session")
def endpoints():
    return os.environ["KVORUM_ENDPOINT"].split(",")


@pytest.fixture(scope="session")
def kvctl(endpoints):
    def run(*arguments):
        command = ["kvctl", "-e", endpoints[0], "--timeout", f"{TIMEOUT}s", *arguments]
        without_contexts = {**os.environ, "XDG_CONFIG_HOME": os.devnull}
        return subprocess.run(
            command, check=True, stdout=subprocess.PIPE, text=True, env=without_contexts
        ).stdout

    return run


@pytest.fixture
def create_keyspace(kvctl):
    def create(flags=""):
        name = f"py-{secrets.token_hex(4)}"
        kvctl("keyspace", "create", name, *flags.split())
        return name

    return create


@pytest.fixture
def client(endpoints):
    with kvorum.Client(endpoints, timeout=TIMEOUT) as client:
        yield client


@pytest.fixture
def strong_keyspace(create_keyspace):
    return create_keyspace("--mode strong --placement single --max-pair 1MiB")


@pytest.fixture
def strong(client, strong_keyspace):
    return client.in_keyspace(strong_keyspace)
