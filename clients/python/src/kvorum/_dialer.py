"""Opens connections with a client's credentials, and only to one cluster."""

import ipaddress
import os
import re
import ssl
import time
from collections.abc import Iterable
from dataclasses import dataclass

from ._errors import (
    Error,
    PermissionDeniedError,
    RejectedError,
    UnauthenticatedError,
    UnavailableError,
    from_status,
)
from ._framing import Framing, GrpcFraming, RawFraming, TlsExpectedError
from ._io import Io
from ._stream import EndedError, Stream

File = str | os.PathLike[str]

_CLUSTER_HEADER = "kvorum-cluster"
_CLUSTER_KEY_PREFIX = "kvk_"
_ENDPOINT = re.compile(r"(?P<host>[\w.-]+|\[[0-9a-fA-F:.]+\])(:(?P<port>\d{1,5}))?")
_TLS_REMEDY = "pass `tls_ca`, or `tls=True` for a certificate from a public CA"


@dataclass(frozen=True)
class Address:
    host: str
    port: int

    @classmethod
    def parse(cls, endpoint: str) -> Address:
        match = _ENDPOINT.fullmatch(endpoint.strip())
        if match is None or int(match["port"] or 0) > 65_535:
            raise ValueError(
                "an endpoint must be HOST:PORT; for a URL, use `from_url`"
                if "/" in endpoint or "@" in endpoint
                else f"{endpoint!r} is no endpoint; use HOST:PORT"
            )
        return cls(match["host"].strip("[]"), int(match["port"] or 7400))

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def is_loopback(self) -> bool:
        """Other names do not count even if they resolve to loopback, because that can change."""
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return self.host.lower() == "localhost"


def parse_endpoints(endpoints: str | Iterable[str]) -> list[Address]:
    texts = endpoints.split(",") if isinstance(endpoints, str) else endpoints
    addresses = list(dict.fromkeys(Address.parse(text) for text in texts))
    if not addresses:
        raise ValueError("a client needs at least one endpoint, such as 127.0.0.1:7400")
    return addresses


class Tls:
    """A client's certificates. Their files are read at once, so that a mistake shows early."""

    def __init__(self, ca: File | None, cert: File | None, key: File | None) -> None:
        if key and not cert:
            raise ValueError("`tls_key` needs its certificate in `tls_cert`")
        self.has_certificate = bool(cert)
        self._ca = ca and os.path.abspath(ca)
        self._cert = cert and os.path.abspath(cert)
        self._key = key and os.path.abspath(key)
        self._load()

    def context(self, *, for_grpc: bool) -> ssl.SSLContext:
        # If gevent has patched `ssl` since, the old contexts would make sockets that block it.
        if type(self._raw) is not ssl.SSLContext:
            self._load()
        return self._grpc if for_grpc else self._raw

    def _load(self) -> None:
        grpc = self._new_context()
        grpc.set_alpn_protocols(["h2"])
        self._grpc = grpc
        self._raw = self._new_context()

    def _new_context(self) -> ssl.SSLContext:
        # `create_default_context` also refuses a private CA that lacks optional extensions, which
        # the nodes and the other clients accept. This one checks the chain and the name as well.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if self._ca:
            context.load_verify_locations(self._ca)
        else:
            context.load_default_certs()
        if self._cert:
            context.load_cert_chain(self._cert, self._key or None)
        return context


class Dialer:
    def __init__(
        self, tls: Tls | None, token: str | None, *, token_without_tls: bool, bulk: bool
    ) -> None:
        self.is_bulk = bulk
        self._tls = tls
        self._token = token if token is None else token.strip()
        self._token_without_tls = token_without_tls
        self._headers: dict[str, str] = {}
        if bulk:
            self._headers["kvorum-priority"] = "bulk"
        if self._token is not None:
            if not re.fullmatch(r"[!-~]+", self._token):
                raise ValueError("`token` is empty or malformed; pass the whole token of a user")
            self._headers["authorization"] = f"Bearer {self._token}"

    @property
    def has_reached_cluster(self) -> bool:
        return _CLUSTER_HEADER in self._headers

    def headers(self) -> dict[str, str]:
        return self._headers.copy()

    def check_address(self, address: Address) -> None:
        """Raises `ValueError` if a connection would show the token to the network."""
        if self._token is None or self._tls is not None or address.is_loopback:
            return
        # No option covers the cluster key's token: it has all rights and cannot be revoked.
        if self._token.startswith(_CLUSTER_KEY_PREFIX):
            raise ValueError(
                f"the cluster key's token is not sent to {address} without TLS; pass `tls_ca`"
            )
        if not self._token_without_tls:
            raise ValueError(
                f"the token is not sent to {address} without TLS; pass `tls_ca`, or "
                "`token_without_tls=True` to let the network read it"
            )

    async def open_raw(self, io: Io, address: Address, deadline: float) -> Stream | None:
        """Opens a session on the raw TCP transport. Returns None if the endpoint lacks that."""
        framing = RawFraming(self.headers())
        stream = await self._connect(io, address, framing, deadline)
        try:
            await self._open(stream, deadline)
        except TlsExpectedError:
            raise
        except ConnectionError:
            if framing.has_preface:
                raise
            return None
        return stream

    async def open_grpc(
        self, io: Io, address: Address, method: str, request: bytes | None, deadline: float
    ) -> Stream:
        url = f"{'https' if self._tls else 'http'}://{address}/kvorum.v1.{method}"
        stream = await self._connect(
            io, address, GrpcFraming(url, self.headers(), request), deadline
        )
        await self._open(stream, deadline)
        return stream

    def explain(self, address: Address, failure: OSError) -> RejectedError:
        """The error for a call that has failed, if it was a read or has not been sent."""
        if isinstance(failure, TlsExpectedError):
            return UnavailableError(f"{address} speaks TLS and this client does not; {_TLS_REMEDY}")
        if isinstance(failure, ssl.SSLCertVerificationError):
            return UnavailableError(
                f"the certificate of {address} is not trusted ({failure.verify_message}); pass its "
                "CA in `tls_ca`, and use a host name that it has"
            )
        if isinstance(failure, ssl.SSLError):
            return UnavailableError(
                f"TLS with {address} has failed ({failure}); does it serve TLS?"
            )
        if isinstance(failure, TimeoutError):
            return UnavailableError(f"{address} did not respond in time")
        if not isinstance(failure, EndedError):
            return UnavailableError(f"{address}: {failure}")
        return self.advise(from_status(failure.code, f"{address}: {failure}"))

    def advise[E: Error](self, error: E) -> E:
        """Replaces a node's advice on credentials, which names the options of `kvctl`."""
        if not isinstance(error, UnauthenticatedError | PermissionDeniedError):
            return error
        has_certificate = self._tls is not None and self._tls.has_certificate
        remedies = []
        if self._token is None and not has_certificate:
            remedies.append("pass `token` or `tls_cert`")
        if self._tls is None and isinstance(error, UnauthenticatedError):
            remedies.append("pass `tls_ca` if the cluster requires TLS")
        if remedies:
            facts, _, _ = str(error).partition("; ")
            error.args = (f"{facts}; {', and '.join(remedies)}",)
        return error

    async def _connect(self, io: Io, address: Address, framing: Framing, deadline: float) -> Stream:
        tls = self._tls.context(for_grpc=isinstance(framing, GrpcFraming)) if self._tls else None
        link = await io.connect(address.host, address.port, tls, deadline - time.monotonic())
        return Stream(link, framing)

    async def _open(self, stream: Stream, deadline: float) -> None:
        try:
            await stream.flush(deadline - time.monotonic())
            cluster = (await stream.accepted(deadline)).get(_CLUSTER_HEADER, "")
            # A reused address can lead to another cluster, which must not get this client's writes.
            if not cluster or self._headers.setdefault(_CLUSTER_HEADER, cluster) != cluster:
                raise ConnectionError("the node is not ready, or is in another cluster")
        except BaseException:
            stream.link.close()
            raise
