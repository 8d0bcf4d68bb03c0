"""Kvorum from Python. See README.md for how to run it."""

import os

import grpc
from kvorum.v1 import kv_pb2, kv_pb2_grpc

channel = grpc.insecure_channel(os.environ.get("KVORUM_ENDPOINT", "127.0.0.1:7400"))
kv = kv_pb2_grpc.KvStub(channel)

kv.Put(kv_pb2.PutRequest(key=b"user:1", value=b"Ada"))
found = kv.Get(kv_pb2.GetRequest(key=b"user:1"))
print("get:", found.versions[0].value.decode())

# A missing key gives a response without versions, not an error.
print("absent:", not kv.Get(kv_pb2.GetRequest(key=b"user:2")).versions)

# Scan a prefix, page by page. Keys are ordered only within a partition.
kv.Put(kv_pb2.PutRequest(key=b"user:3", value=b"Grace"))
pages = kv.Scan(kv_pb2.ScanRequest(prefix=b"user:"))
rows = {row.key.decode(): row.versions[0].value.decode() for page in pages for row in page.rows}
print("scan:", sorted(rows.items()))

# With the causal context of a read, a write replaces the versions that the read returned,
# regardless of clock skew.
kv.Put(kv_pb2.PutRequest(key=b"user:1", value=b"Ada Lovelace", context=found.context))
print("replaced:", kv.Get(kv_pb2.GetRequest(key=b"user:1")).versions[0].value.decode())

# An error reports whether the write may have taken effect: `rejected` (definitely not) or
# `indeterminate`.
try:
    kv.Put(kv_pb2.PutRequest(keyspace="nowhere", key=b"user:1", value=b"Ada"))
except grpc.RpcError as error:
    outcome = dict(error.trailing_metadata())["kvorum-outcome"]
    print("error:", error.code().name, outcome, "-", error.details())
