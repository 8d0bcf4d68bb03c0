"""Logs in to a cluster that requires TLS, as a user with a rate limit who may write `default`."""

import os
import sys

import kvorum
import pytest

endpoint = os.environ["KVORUM_ENDPOINT"]
ca, token, cert, key = sys.argv[1:]

for credentials in [{"token": token}, {"tls_cert": cert, "tls_key": key}]:
    with kvorum.Client(endpoint, tls_ca=ca, timeout=40, **credentials) as client:
        client.put_many((str(number), "v") for number in range(30))
        assert client.get("29") == b"v"
        with pytest.raises(kvorum.PermissionDeniedError):
            client.in_keyspace("other").put("k", "v")

for credentials in [{"tls_ca": ca}, {"tls_ca": ca, "token": "wrong"}, {"token": token}]:
    with pytest.raises(kvorum.UnauthenticatedError) as raised:
        kvorum.Client(endpoint, timeout=40, **credentials).put("k", "v")
    assert "--" not in str(raised.value), "the advice names an option of kvctl"

# The node's certificate is from no public CA, and no retry changes that.
with pytest.raises(kvorum.UnavailableError, match="tls_ca"):
    kvorum.Client(endpoint, tls=True, token=token, timeout=86_400).put("k", "v")
