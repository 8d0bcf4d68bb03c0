"""Opens connections with a client's credentials, and only to one cluster."""

import ipaddress
import os
import re
from collections.abc import Iterable
from pathlib import Path

import grpc

File = str | os.PathLike[str]

_CLUSTER_HEADER = "kvorum-cluster"
_CLUSTER_KEY_PREFIX = "kvk_"
_ENDPOINT = re.compile(r"(?P<host>[\w.-]+|\[[0-9a-fA-F:.]+\])(:(?P<port>\d{1,5}))?")
_OPTIONS = [
    # A key with many siblings can be this large.
    ("grpc.max_receive_message_length", 16 << 20),
    # A shared connection would keep its backoff after the node has returned.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_retries", 0),
    ("grpc.enable_http_proxy", 0),
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.http2.ping_timeout_ms", 10_000),
    ("grpc.http2.max_pings_without_data", 0),
]


def parse_endpoints(endpoints: str | Iterable[str]) -> list[str]:
    parsed = []
    for endpoint in endpoints.split(",") if isinstance(endpoints, str) else endpoints:
        match = _ENDPOINT.fullmatch(endpoint.strip())
        if match is None:
            raise ValueError(f"{endpoint!r} is no endpoint; use HOST:PORT, and `tls=True` for TLS")
        parsed.append(f"{match['host']}:{match['port'] or 7400}")
    if not parsed:
        raise ValueError("a client needs at least one endpoint, such as 127.0.0.1:7400")
    return parsed


def tls_credentials(
    ca: File | None, cert: File | None, key: File | None
) -> grpc.ChannelCredentials:
    if key and not cert:
        raise ValueError("`tls_key` needs its certificate in `tls_cert`")
    return grpc.ssl_channel_credentials(
        root_certificates=Path(ca).read_bytes() if ca else None,
        private_key=Path(key or cert).read_bytes() if cert else None,
        certificate_chain=Path(cert).read_bytes() if cert else None,
    )


def check_unencrypted_token(token: str, endpoints: list[str], *, is_allowed: bool) -> None:
    """Raises `ValueError` if connections without TLS would show the token to the network."""
    for endpoint in endpoints:
        if _is_loopback(endpoint.rsplit(":", 1)[0]):
            continue
        # No option covers the cluster key's token: it has all rights and cannot be revoked.
        if token.strip().startswith(_CLUSTER_KEY_PREFIX):
            raise ValueError(
                f"the cluster key's token is not sent to {endpoint} without TLS; pass `tls_ca`"
            )
        if not is_allowed:
            raise ValueError(
                f"the token is not sent to {endpoint} without TLS; pass `tls_ca`, or "
                "`token_without_tls=True` to let the network read it"
            )


def _is_loopback(host: str) -> bool:
    """Other names do not count even if they resolve to loopback, because that can change."""
    try:
        address = ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        return host.lower() == "localhost"
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped:
        return address.ipv4_mapped.is_loopback
    return address.is_loopback


class Dialer:
    def __init__(
        self, tls: grpc.ChannelCredentials | None, token: str | None, *, bulk: bool
    ) -> None:
        self._tls = tls
        self._headers: dict[str, str] = {}
        if bulk:
            self._headers["kvorum-priority"] = "bulk"
        if token is not None:
            # gRPC's own error would quote the token.
            if not re.fullmatch(r"[!-~]+", token.strip()):
                raise ValueError(
                    "the token is empty or malformed; use one from `kvctl user create`"
                )
            self._headers["authorization"] = f"Bearer {token.strip()}"

    def connect(self, endpoint: str) -> grpc.Channel:
        if self._tls is None:
            return grpc.insecure_channel(endpoint, _OPTIONS)
        return grpc.secure_channel(endpoint, self._tls, _OPTIONS)

    def headers(self) -> tuple[tuple[str, str], ...]:
        return tuple(self._headers.copy().items())

    def accepts(self, response_headers: dict[str, str]) -> bool:
        """Whether a node is ready, and belongs to the first cluster that has responded.

        A reused address can lead to another cluster, which must not get this client's writes.
        """
        cluster = response_headers.get(_CLUSTER_HEADER)
        if cluster is None:
            return True
        return cluster != "" and self._headers.setdefault(_CLUSTER_HEADER, cluster) == cluster
