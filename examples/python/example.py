"""Kvorum from Python. See README.md for how to run it."""

import os
import secrets
import time

import grpc
from kvorum.v1 import admin_pb2, admin_pb2_grpc, kv_pb2, kv_pb2_grpc

channel = grpc.insecure_channel(os.environ.get("KVORUM_ENDPOINT", "127.0.0.1:7400"))
kv = kv_pb2_grpc.KvStub(channel)

kv.Put(kv_pb2.PutRequest(key=b"user:1", value=b"Ada"))
found = kv.Get(kv_pb2.GetRequest(key=b"user:1"))
print("get:", found.versions[0].value.decode())

# A missing key gives a response without versions, not an error.
print("absent:", not kv.Get(kv_pb2.GetRequest(key=b"user:2")).versions)

# Scan a prefix, page by page. Keys are ordered only within a partition.
kv.Put(kv_pb2.PutRequest(key=b"user:3", value=b"Grace"))
pages = kv.Scan(kv_pb2.ScanRequest(prefix=b"user:", any_placement=True))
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

# Compare-and-set and counters need a strong keyspace. Creating it again with the same settings is
# harmless.
bank = admin_pb2.Keyspace(name="py-bank", mode="strong")
admin_pb2_grpc.AdminStub(channel).CreateKeyspace(admin_pb2.CreateKeyspaceRequest(keyspace=bank))
strong = kv_pb2_grpc.StrongStub(channel)


def withdraw(account, amount):
    """Stores the new balance only if nobody has changed it since it was read."""
    while True:
        read = kv.Get(kv_pb2.GetRequest(keyspace="py-bank", key=account)).versions[0]
        rest = int(read.value) - amount
        if rest < 0:
            return False
        request = kv_pb2.CompareAndSetRequest(
            keyspace="py-bank", key=account, if_version=read.timestamp, set=b"%d" % rest
        )
        # A failed comparison is a normal response.
        if strong.CompareAndSet(request).applied:
            return True


kv.Put(kv_pb2.PutRequest(keyspace="py-bank", key=b"ada", value=b"100"))
print("withdrawals:", withdraw(b"ada", 80), withdraw(b"ada", 80))

# A request with an attempt id can be sent again if its response is lost. It takes effect once, and
# the retry returns the first result.
attempt = kv_pb2.Attempt(id=secrets.randbits(64))
deposit = kv_pb2.IncrementRequest(keyspace="py-bank", key=b"ada", amount=5, attempt=attempt)
started = time.monotonic()
print("deposit:", strong.Increment(deposit).value)
deposit.attempt.retried_after_ms = int((time.monotonic() - started) * 1000)
print("retried:", strong.Increment(deposit).value)

# With placement `tag`, the keys that share a {tag} can be read in order: here, the newest two.
orders = admin_pb2.Keyspace(name="py-orders", placement="tag")
admin_pb2_grpc.AdminStub(channel).CreateKeyspace(admin_pb2.CreateKeyspaceRequest(keyspace=orders))
for number, item in enumerate([b"ink", b"paper", b"gears"]):
    kv.Put(kv_pb2.PutRequest(keyspace="py-orders", key=b"{ada}/%06d" % number, value=item))
pages = kv.Range(kv_pb2.RangeRequest(keyspace="py-orders", prefix=b"{ada}/", reverse=True, limit=2))
print("range:", [row.versions[0].value.decode() for page in pages for row in page.rows])

# A strong keyspace with placement `single` or `tag` has transactions and watches.
ledger = admin_pb2.Keyspace(name="py-ledger", mode="strong", placement="single")
admin_pb2_grpc.AdminStub(channel).CreateKeyspace(admin_pb2.CreateKeyspaceRequest(keyspace=ledger))
for account in [b"ada", b"bob"]:
    kv.Put(kv_pb2.PutRequest(keyspace="py-ledger", key=account, value=b"100"))

# The first response has no events, and means that the watch sees all later changes.
watch = strong.Watch(kv_pb2.WatchRequest(keyspace="py-ledger"))
next(watch)

transfer = kv_pb2.TransactRequest(keyspace="py-ledger")
transfer.conditions.add(key=b"ada", at_least=80)
transfer.then.add(key=b"ada", increment=-80)
transfer.then.add(key=b"bob", increment=80)
print("transfers:", strong.Transact(transfer).succeeded, strong.Transact(transfer).succeeded)

# Heartbeats have no events either. After a failure, watch again with the last response's `cursor`.
events = next(response.events for response in watch if response.events)
print("watch:", [(event.key.decode(), int(event.value.value)) for event in events])
watch.cancel()
