"""The exceptions. A failed request is either rejected or indeterminate."""

from typing import TYPE_CHECKING

from ._framing import Code
from ._proto import kv_pb2

if TYPE_CHECKING:
    from ._results import Entry


class Error(Exception):
    """The base of this package's exceptions."""


class IndeterminateError(Error):
    """The write may or may not have been applied. Read the key before you write it again."""


class RejectedError(Error):
    """The request has certainly changed nothing."""


class UnavailableError(RejectedError):
    """Until the timeout, the nodes were unreachable, too few or too busy."""


class RateLimitedError(UnavailableError):
    """The user has used up a rate limit."""

    retry_after: float = 0
    """The seconds to wait."""


class KeyspaceFullError(RejectedError):
    """The keyspace has reached its size limit. Delete keys, or raise the limit."""


class InvalidRequestError(RejectedError):
    """The request exceeds a limit, or names a keyspace that does not exist."""


class PreconditionError(RejectedError):
    """The key's value, or the keyspace's mode or placement, does not allow the request."""


class UnauthenticatedError(RejectedError):
    """The cluster needs TLS or a valid token."""


class PermissionDeniedError(RejectedError):
    """The user lacks a right."""


class ContendedError(RejectedError):
    """Other clients kept changing the keys, or kept the lock, for too long."""


class CursorExpiredError(RejectedError):
    """The changes after a watch's cursor are gone. List the keys again, and watch from there."""


class SiblingsError(RejectedError):
    """The key has concurrent values. Merge them, and put the result with their context."""

    entry: Entry


class BatchError(Error):
    """Some keys of a batch have failed. The others have been read or written."""

    results: list[object]
    """For each key, in order: its result, or its `RejectedError` or `IndeterminateError`."""


class LockLostError(Error):
    """A lock has expired while it was in use, so another client may have held it too."""


def from_response(error: kv_pb2.Error, endpoint: str, *, is_write: bool) -> Error:
    message = f"{endpoint}: {error.message}"
    if error.denial == error.UNAUTHENTICATED:
        return UnauthenticatedError(message)
    if error.denial == error.PERMISSION_DENIED:
        return PermissionDeniedError(message)
    if error.kind == error.INVALID:
        return InvalidRequestError(message)
    if error.kind == error.PRECONDITION:
        return PreconditionError(message)
    if error.cause == kv_pb2.CAUSE_KEYSPACE_FULL and error.kind == error.OVERLOADED:
        return KeyspaceFullError(message)
    if error.retry_after_ms:
        limited = RateLimitedError(message)
        limited.retry_after = error.retry_after_ms / 1000
        return limited
    # Only these two kinds prove that a write was not applied. A later version may add others.
    if is_write and error.kind not in (error.REJECTED, error.OVERLOADED):
        return IndeterminateError(message)
    return UnavailableError(message)


_BY_STATUS: dict[int, type[RejectedError]] = {
    Code.UNAUTHENTICATED: UnauthenticatedError,
    Code.PERMISSION_DENIED: PermissionDeniedError,
    Code.INVALID_ARGUMENT: InvalidRequestError,
    Code.FAILED_PRECONDITION: PreconditionError,
    Code.OUT_OF_RANGE: CursorExpiredError,
}


def from_status(code: int, message: str) -> RejectedError:
    """The end of a stream, as the error of a read or of a request that was never sent."""
    return _BY_STATUS.get(code, UnavailableError)(message)


def only_value(entry: Entry) -> bytes | None:
    """The value of an entry, unless plain bytes would misrepresent it."""
    if entry.values and entry.values[0].value_type != kv_pb2.VALUE_TYPE_STRING:
        raise PreconditionError(
            f"{entry.key!r} is a Redis collection; use a Redis client or `read`"
        )
    return entry.value
