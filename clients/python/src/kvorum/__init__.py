"""The client of Kvorum, a replicated key-value store. Start with `Client` or `AsyncClient`."""

import pkgutil

from ._blocking import Client, Listing, Lock, Transaction, Watch
from ._client import AsyncClient
from ._errors import (
    BatchError,
    ContendedError,
    CursorExpiredError,
    Error,
    IndeterminateError,
    InvalidRequestError,
    KeyspaceFullError,
    LockLostError,
    PermissionDeniedError,
    PreconditionError,
    RateLimitedError,
    RejectedError,
    SiblingsError,
    UnauthenticatedError,
    UnavailableError,
)
from ._listing import AsyncListing
from ._lock import AsyncLock
from ._results import Compared, Entry, Event, Transacted, Value
from ._transaction import AsyncTransaction, If, Step
from ._watch import AsyncWatch

# Programs that have generated their own gRPC stubs import them as `kvorum.v1`.
__path__ = pkgutil.extend_path(__path__, __name__)

__all__ = [
    "AsyncClient",
    "AsyncListing",
    "AsyncLock",
    "AsyncTransaction",
    "AsyncWatch",
    "BatchError",
    "Client",
    "Compared",
    "ContendedError",
    "CursorExpiredError",
    "Entry",
    "Error",
    "Event",
    "If",
    "IndeterminateError",
    "InvalidRequestError",
    "KeyspaceFullError",
    "Listing",
    "Lock",
    "LockLostError",
    "PermissionDeniedError",
    "PreconditionError",
    "RateLimitedError",
    "RejectedError",
    "SiblingsError",
    "Step",
    "Transacted",
    "Transaction",
    "UnauthenticatedError",
    "UnavailableError",
    "Value",
    "Watch",
]
