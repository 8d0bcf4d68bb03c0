"""Kvorum from Python, with TLS and a token. See README.md for how to run it."""

import os
import sys
from pathlib import Path

import grpc
from kvorum.v1 import kv_pb2, kv_pb2_grpc

# Without KVORUM_TLS_CA, gRPC trusts the public CAs.
ca_file = os.environ.get("KVORUM_TLS_CA")
tls = grpc.ssl_channel_credentials(Path(ca_file).read_bytes() if ca_file else None)

# Every call then carries `authorization: Bearer TOKEN`.
token = grpc.access_token_call_credentials(os.environ["KVORUM_TOKEN"].strip())

endpoint = os.environ.get("KVORUM_ENDPOINT", "127.0.0.1:7400")
channel = grpc.secure_channel(endpoint, grpc.composite_channel_credentials(tls, token))
kv = kv_pb2_grpc.KvStub(channel)

try:
    kv.Put(kv_pb2.PutRequest(key=b"user:1", value=b"Ada"), timeout=5)
    found = kv.Get(kv_pb2.GetRequest(key=b"user:1"), timeout=5)
    print("get:", found.versions[0].value.decode())
except grpc.RpcError as error:
    # UNAUTHENTICATED means a wrong token, and PERMISSION_DENIED a missing right. Retrying does not
    # help with either.
    sys.exit(f"{error.code().name}: {error.details()}")
