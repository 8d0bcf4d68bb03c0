#!/usr/bin/env python3
"""Writes a sample backup, and what it must restore to, into an empty directory.

Usage: make.py PROGRAMS DIRECTORY. Start from a copy of it for the sample of a later format.
"""

import json
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

YEAR_2200_MS = 7_258_118_400_000
KEYSPACES = {
    "sessions": ["--ttl", "36500d", "--strict", "-r", "all", "-w", "one", "--max-pair", "64KiB"],
    "carts": ["--mode", "causal"],
    "db0": ["--mode", "strong", "--max-pair", "1MiB"],
}


def pair(key, value, **fields):
    return {"key": key, "value": value, "expires_at": None, **fields}


def siblings(key, *values):
    return {"key": key, "values": [{"value": it, "expires_at": at} for it, at in values]}


# For each backup and keyspace: the entries to import, and the keys to delete before that.
ROUNDS = [
    {
        "default": (
            [pair(f"user:{n}", f"name {n}") for n in range(30)]
            + [pair("empty", ""), pair("gruß", "привет"), pair("long", "ab" * 2000)]
            + [pair("AP8K", "/wD+", key_encoding="base64", encoding="base64")],
            [],
        ),
        "sessions": (
            [pair(f"s{n}", f"token {n}", expires_at=YEAR_2200_MS + n) for n in range(10)]
            + [pair("forever", "despite the default TTL")],
            [],
        ),
        "carts": (
            [siblings(f"cart:{n}", (f"item {n}", None)) for n in range(10)]
            + [siblings("shared", ("milk", None), ("bread", YEAR_2200_MS), ("eggs", None))],
            [],
        ),
        "db0": (
            [pair(f"counter:{n}", str(n)) for n in range(10)]
            + [pair("hash", {"name": "Ada", "town": "London"}, type="hash")]
            + [pair("list", ["b", "a", "b"], type="list", expires_at=YEAR_2200_MS)]
            + [pair("set", ["/w==", "YQ=="], type="set", encoding="base64")]
            + [pair("zset", {"ada": "1.5", "bob": "inf"}, type="zset")],
            [],
        ),
    },
    {
        "default": ([pair("user:1", "changed"), pair("user:30", "new")], ["user:2", "user:3"]),
        "sessions": ([pair("s1", "token 1", expires_at=YEAR_2200_MS + 1000)], ["s2"]),
        "carts": ([siblings("cart:1", ("a sibling", None))], ["cart:2"]),
        "db0": ([pair("counter:1", ["now a list"], type="list")], ["counter:2"]),
    },
    {
        "default": ([pair("user:2", "back again")], ["user:1", "user:4"]),
        "carts": ([siblings("cart:1", ("resolved", None))], ["cart:1"]),
        "db0": ([pair("hash", {"name": "Ada"}, type="hash")], ["counter:1"]),
    },
]


def main():
    programs, sample = map(Path, sys.argv[1:])
    (sample / "expected").mkdir(parents=True)
    (sample / "sample.key").write_text("this key protects nothing but a sample backup\n")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        endpoint = f"127.0.0.1:{listener.getsockname()[1]}"

    def kvctl(*arguments, **options):
        command = [programs / "kvctl", "-e", endpoint, "--timeout", "30s", *arguments]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, **options).stdout

    with tempfile.TemporaryDirectory() as data:
        command = [programs / "kvnode", "run", "--name", "n1", "--data-dir", data, "--log", "warn"]
        command += ["--initial-nodes", "1", "--partitions", "2", "--listen", endpoint]
        command += ["--peer-listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0"]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as node:
            try:
                if not any(line.startswith(b"ready ") for line in node.stdout):
                    sys.exit("the node did not start")
                make(kvctl, sample)
            finally:
                node.kill()


def make(kvctl, sample):
    expected = sample / "expected"
    for name, flags in KEYSPACES.items():
        kvctl("keyspace", "create", name, *flags)
    token = kvctl("user", "create", "shop", "--write", "carts", "--read", "db*")
    (expected / "shop.token").write_bytes(token)
    for number, changes in enumerate(ROUNDS, 1):
        for keyspace, (entries, deleted) in changes.items():
            for key in deleted:
                kvctl("-k", keyspace, "del", key)
            lines = "".join(json.dumps(entry) + "\n" for entry in entries)
            kvctl("-k", keyspace, "import", "-", "--format", "jsonl", input=lines.encode())
        kvctl("backup", "create", sample / "plain")
        kvctl("backup", "create", sample / "encrypted", "--key-file", sample / "sample.key")
        for keyspace in ["default", *KEYSPACES]:
            export = kvctl("-k", keyspace, "export", "--format", "jsonl")
            (expected / f"{number}-{keyspace}.jsonl").write_bytes(export)
    (expected / "keyspaces.json").write_bytes(kvctl("keyspace", "list", "-o", "json"))


if __name__ == "__main__":
    main()
