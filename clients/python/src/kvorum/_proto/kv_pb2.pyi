from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Consistency(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CONSISTENCY_UNSPECIFIED: _ClassVar[Consistency]
    SLOPPY: _ClassVar[Consistency]
    STRICT: _ClassVar[Consistency]

class ValueType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    VALUE_TYPE_STRING: _ClassVar[ValueType]
    VALUE_TYPE_HASH: _ClassVar[ValueType]
    VALUE_TYPE_LIST: _ClassVar[ValueType]
    VALUE_TYPE_SET: _ClassVar[ValueType]
    VALUE_TYPE_SORTED_SET: _ClassVar[ValueType]
    VALUE_TYPE_STREAM: _ClassVar[ValueType]
    VALUE_TYPE_ROOT: _ClassVar[ValueType]

class Cause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CAUSE_UNSPECIFIED: _ClassVar[Cause]
    CAUSE_DISK_FULL: _ClassVar[Cause]
    CAUSE_WRONG_MODE: _ClassVar[Cause]
    CAUSE_NOT_AN_INTEGER: _ClassVar[Cause]
    CAUSE_OVERFLOW: _ClassVar[Cause]
    CAUSE_KEYSPACE_FULL: _ClassVar[Cause]
    CAUSE_NEEDS_CONTEXT: _ClassVar[Cause]
CONSISTENCY_UNSPECIFIED: Consistency
SLOPPY: Consistency
STRICT: Consistency
VALUE_TYPE_STRING: ValueType
VALUE_TYPE_HASH: ValueType
VALUE_TYPE_LIST: ValueType
VALUE_TYPE_SET: ValueType
VALUE_TYPE_SORTED_SET: ValueType
VALUE_TYPE_STREAM: ValueType
VALUE_TYPE_ROOT: ValueType
CAUSE_UNSPECIFIED: Cause
CAUSE_DISK_FULL: Cause
CAUSE_WRONG_MODE: Cause
CAUSE_NOT_AN_INTEGER: Cause
CAUSE_OVERFLOW: Cause
CAUSE_KEYSPACE_FULL: Cause
CAUSE_NEEDS_CONTEXT: Cause

class Level(_message.Message):
    __slots__ = ("name", "number")
    class Name(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        NAME_UNSPECIFIED: _ClassVar[Level.Name]
        ONE: _ClassVar[Level.Name]
        TWO: _ClassVar[Level.Name]
        THREE: _ClassVar[Level.Name]
        QUORUM: _ClassVar[Level.Name]
        ALL: _ClassVar[Level.Name]
        LOCAL_QUORUM: _ClassVar[Level.Name]
        EACH_QUORUM: _ClassVar[Level.Name]
    NAME_UNSPECIFIED: Level.Name
    ONE: Level.Name
    TWO: Level.Name
    THREE: Level.Name
    QUORUM: Level.Name
    ALL: Level.Name
    LOCAL_QUORUM: Level.Name
    EACH_QUORUM: Level.Name
    NAME_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    name: Level.Name
    number: int
    def __init__(self, name: _Optional[_Union[Level.Name, str]] = ..., number: _Optional[int] = ...) -> None: ...

class Attempt(_message.Message):
    __slots__ = ("id", "retried_after_ms", "first_asked", "anchor")
    ID_FIELD_NUMBER: _ClassVar[int]
    RETRIED_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    FIRST_ASKED_FIELD_NUMBER: _ClassVar[int]
    ANCHOR_FIELD_NUMBER: _ClassVar[int]
    id: int
    retried_after_ms: int
    first_asked: int
    anchor: Anchor
    def __init__(self, id: _Optional[int] = ..., retried_after_ms: _Optional[int] = ..., first_asked: _Optional[int] = ..., anchor: _Optional[_Union[Anchor, _Mapping]] = ...) -> None: ...

class Anchor(_message.Message):
    __slots__ = ("epoch", "version")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    version: int
    def __init__(self, epoch: _Optional[int] = ..., version: _Optional[int] = ...) -> None: ...

class GetRequest(_message.Message):
    __slots__ = ("keyspace", "key", "level", "timeout_ms", "consistency", "asked_ms")
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    ASKED_MS_FIELD_NUMBER: _ClassVar[int]
    keyspace: str
    key: bytes
    level: Level
    timeout_ms: int
    consistency: Consistency
    asked_ms: int
    def __init__(self, keyspace: _Optional[str] = ..., key: _Optional[bytes] = ..., level: _Optional[_Union[Level, _Mapping]] = ..., timeout_ms: _Optional[int] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., asked_ms: _Optional[int] = ...) -> None: ...

class GetResponse(_message.Message):
    __slots__ = ("versions", "replicas", "context")
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    versions: _containers.RepeatedCompositeFieldContainer[Version]
    replicas: Replicas
    context: bytes
    def __init__(self, versions: _Optional[_Iterable[_Union[Version, _Mapping]]] = ..., replicas: _Optional[_Union[Replicas, _Mapping]] = ..., context: _Optional[bytes] = ...) -> None: ...

class Version(_message.Message):
    __slots__ = ("value", "actor", "timestamp", "expires_at", "value_type")
    VALUE_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    VALUE_TYPE_FIELD_NUMBER: _ClassVar[int]
    value: bytes
    actor: int
    timestamp: int
    expires_at: int
    value_type: ValueType
    def __init__(self, value: _Optional[bytes] = ..., actor: _Optional[int] = ..., timestamp: _Optional[int] = ..., expires_at: _Optional[int] = ..., value_type: _Optional[_Union[ValueType, str]] = ...) -> None: ...

class Replicas(_message.Message):
    __slots__ = ("wanted", "answered", "agreed", "sloppy")
    WANTED_FIELD_NUMBER: _ClassVar[int]
    ANSWERED_FIELD_NUMBER: _ClassVar[int]
    AGREED_FIELD_NUMBER: _ClassVar[int]
    SLOPPY_FIELD_NUMBER: _ClassVar[int]
    wanted: int
    answered: int
    agreed: int
    sloppy: bool
    def __init__(self, wanted: _Optional[int] = ..., answered: _Optional[int] = ..., agreed: _Optional[int] = ..., sloppy: _Optional[bool] = ...) -> None: ...

class PutRequest(_message.Message):
    __slots__ = ("keyspace", "key", "value", "ttl_ms", "level", "timeout_ms", "context", "consistency", "attempt", "expires_at", "copy", "asked_ms")
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    COPY_FIELD_NUMBER: _ClassVar[int]
    ASKED_MS_FIELD_NUMBER: _ClassVar[int]
    keyspace: str
    key: bytes
    value: bytes
    ttl_ms: int
    level: Level
    timeout_ms: int
    context: bytes
    consistency: Consistency
    attempt: Attempt
    expires_at: int
    copy: Copied
    asked_ms: int
    def __init__(self, keyspace: _Optional[str] = ..., key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., ttl_ms: _Optional[int] = ..., level: _Optional[_Union[Level, _Mapping]] = ..., timeout_ms: _Optional[int] = ..., context: _Optional[bytes] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., attempt: _Optional[_Union[Attempt, _Mapping]] = ..., expires_at: _Optional[int] = ..., copy: _Optional[_Union[Copied, _Mapping]] = ..., asked_ms: _Optional[int] = ...) -> None: ...

class Copied(_message.Message):
    __slots__ = ("number", "at")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    number: int
    at: int
    def __init__(self, number: _Optional[int] = ..., at: _Optional[int] = ...) -> None: ...

class PutResponse(_message.Message):
    __slots__ = ("actor", "timestamp", "replicas", "expires_at")
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    actor: int
    timestamp: int
    replicas: Replicas
    expires_at: int
    def __init__(self, actor: _Optional[int] = ..., timestamp: _Optional[int] = ..., replicas: _Optional[_Union[Replicas, _Mapping]] = ..., expires_at: _Optional[int] = ...) -> None: ...

class DeleteRequest(_message.Message):
    __slots__ = ("keyspace", "key", "level", "timeout_ms", "context", "consistency", "attempt", "asked_ms")
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    ASKED_MS_FIELD_NUMBER: _ClassVar[int]
    keyspace: str
    key: bytes
    level: Level
    timeout_ms: int
    context: bytes
    consistency: Consistency
    attempt: Attempt
    asked_ms: int
    def __init__(self, keyspace: _Optional[str] = ..., key: _Optional[bytes] = ..., level: _Optional[_Union[Level, _Mapping]] = ..., timeout_ms: _Optional[int] = ..., context: _Optional[bytes] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., attempt: _Optional[_Union[Attempt, _Mapping]] = ..., asked_ms: _Optional[int] = ...) -> None: ...

class DeleteResponse(_message.Message):
    __slots__ = ("actor", "timestamp", "replicas")
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    actor: int
    timestamp: int
    replicas: Replicas
    def __init__(self, actor: _Optional[int] = ..., timestamp: _Optional[int] = ..., replicas: _Optional[_Union[Replicas, _Mapping]] = ...) -> None: ...

class CompareAndSetRequest(_message.Message):
    __slots__ = ("keyspace", "key", "if_value", "if_absent", "if_version", "always", "set", "delete", "set_typed", "stage", "ttl_ms", "expires_at", "timeout_ms", "attempt", "asked_ms")
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    IF_VALUE_FIELD_NUMBER: _ClassVar[int]
    IF_ABSENT_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_FIELD_NUMBER: _ClassVar[int]
    ALWAYS_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    DELETE_FIELD_NUMBER: _ClassVar[int]
    SET_TYPED_FIELD_NUMBER: _ClassVar[int]
    STAGE_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    ASKED_MS_FIELD_NUMBER: _ClassVar[int]
    keyspace: str
    key: bytes
    if_value: bytes
    if_absent: bool
    if_version: int
    always: bool
    set: bytes
    delete: bool
    set_typed: TypedValue
    stage: StagedPages
    ttl_ms: int
    expires_at: int
    timeout_ms: int
    attempt: Attempt
    asked_ms: int
    def __init__(self, keyspace: _Optional[str] = ..., key: _Optional[bytes] = ..., if_value: _Optional[bytes] = ..., if_absent: _Optional[bool] = ..., if_version: _Optional[int] = ..., always: _Optional[bool] = ..., set: _Optional[bytes] = ..., delete: _Optional[bool] = ..., set_typed: _Optional[_Union[TypedValue, _Mapping]] = ..., stage: _Optional[_Union[StagedPages, _Mapping]] = ..., ttl_ms: _Optional[int] = ..., expires_at: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., attempt: _Optional[_Union[Attempt, _Mapping]] = ..., asked_ms: _Optional[int] = ...) -> None: ...

class TypedValue(_message.Message):
    __slots__ = ("value_type", "value")
    VALUE_TYPE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    value_type: ValueType
    value: bytes
    def __init__(self, value_type: _Optional[_Union[ValueType, str]] = ..., value: _Optional[bytes] = ...) -> None: ...

class StagedPages(_message.Message):
    __slots__ = ("id", "first", "pages")
    ID_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    PAGES_FIELD_NUMBER: _ClassVar[int]
    id: bytes
    first: int
    pages: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, id: _Optional[bytes] = ..., first: _Optional[int] = ..., pages: _Optional[_Iterable[bytes]] = ...) -> None: ...

class CompareAndSetResponse(_message.Message):
    __slots__ = ("applied", "version", "current", "expires_at", "replicas", "current_type")
    APPLIED_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    CURRENT_TYPE_FIELD_NUMBER: _ClassVar[int]
    applied: bool
    version: int
    current: bytes
    expires_at: int
    replicas: Replicas
    current_type: ValueType
    def __init__(self, applied: _Optional[bool] = ..., version: _Optional[int] = ..., current: _Optional[bytes] = ..., expires_at: _Optional[int] = ..., replicas: _Optional[_Union[Replicas, _Mapping]] = ..., current_type: _Optional[_Union[ValueType, str]] = ...) -> None: ...

class IncrementRequest(_message.Message):
    __slots__ = ("keyspace", "key", "amount", "ttl_ms", "timeout_ms", "attempt", "asked_ms")
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    ASKED_MS_FIELD_NUMBER: _ClassVar[int]
    keyspace: str
    key: bytes
    amount: int
    ttl_ms: int
    timeout_ms: int
    attempt: Attempt
    asked_ms: int
    def __init__(self, keyspace: _Optional[str] = ..., key: _Optional[bytes] = ..., amount: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., attempt: _Optional[_Union[Attempt, _Mapping]] = ..., asked_ms: _Optional[int] = ...) -> None: ...

class IncrementResponse(_message.Message):
    __slots__ = ("value", "version", "expires_at", "replicas")
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    value: int
    version: int
    expires_at: int
    replicas: Replicas
    def __init__(self, value: _Optional[int] = ..., version: _Optional[int] = ..., expires_at: _Optional[int] = ..., replicas: _Optional[_Union[Replicas, _Mapping]] = ...) -> None: ...

class BatchGetRequest(_message.Message):
    __slots__ = ("gets",)
    GETS_FIELD_NUMBER: _ClassVar[int]
    gets: _containers.RepeatedCompositeFieldContainer[GetRequest]
    def __init__(self, gets: _Optional[_Iterable[_Union[GetRequest, _Mapping]]] = ...) -> None: ...

class BatchGetResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[Response]
    def __init__(self, results: _Optional[_Iterable[_Union[Response, _Mapping]]] = ...) -> None: ...

class BatchPutRequest(_message.Message):
    __slots__ = ("puts",)
    PUTS_FIELD_NUMBER: _ClassVar[int]
    puts: _containers.RepeatedCompositeFieldContainer[PutRequest]
    def __init__(self, puts: _Optional[_Iterable[_Union[PutRequest, _Mapping]]] = ...) -> None: ...

class BatchPutResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[Response]
    def __init__(self, results: _Optional[_Iterable[_Union[Response, _Mapping]]] = ...) -> None: ...

class ScanRequest(_message.Message):
    __slots__ = ("keyspace", "prefix", "cursor", "limit", "keys_only", "level", "timeout_ms", "asked_ms", "any_placement", "roots", "pages", "pages_of", "knows_pools")
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    ASKED_MS_FIELD_NUMBER: _ClassVar[int]
    ANY_PLACEMENT_FIELD_NUMBER: _ClassVar[int]
    ROOTS_FIELD_NUMBER: _ClassVar[int]
    PAGES_FIELD_NUMBER: _ClassVar[int]
    PAGES_OF_FIELD_NUMBER: _ClassVar[int]
    KNOWS_POOLS_FIELD_NUMBER: _ClassVar[int]
    keyspace: str
    prefix: bytes
    cursor: Cursor
    limit: int
    keys_only: bool
    level: Level
    timeout_ms: int
    asked_ms: int
    any_placement: bool
    roots: bool
    pages: bool
    pages_of: bytes
    knows_pools: bool
    def __init__(self, keyspace: _Optional[str] = ..., prefix: _Optional[bytes] = ..., cursor: _Optional[_Union[Cursor, _Mapping]] = ..., limit: _Optional[int] = ..., keys_only: _Optional[bool] = ..., level: _Optional[_Union[Level, _Mapping]] = ..., timeout_ms: _Optional[int] = ..., asked_ms: _Optional[int] = ..., any_placement: _Optional[bool] = ..., roots: _Optional[bool] = ..., pages: _Optional[bool] = ..., pages_of: _Optional[bytes] = ..., knows_pools: _Optional[bool] = ...) -> None: ...

class Cursor(_message.Message):
    __slots__ = ("partition", "after", "placement")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    PLACEMENT_FIELD_NUMBER: _ClassVar[int]
    partition: int
    after: bytes
    placement: int
    def __init__(self, partition: _Optional[int] = ..., after: _Optional[bytes] = ..., placement: _Optional[int] = ...) -> None: ...

class ScanResponse(_message.Message):
    __slots__ = ("rows", "next", "replicas", "placement", "snapshot")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    PLACEMENT_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    rows: _containers.RepeatedCompositeFieldContainer[Row]
    next: Cursor
    replicas: Replicas
    placement: int
    snapshot: WatchCursor
    def __init__(self, rows: _Optional[_Iterable[_Union[Row, _Mapping]]] = ..., next: _Optional[_Union[Cursor, _Mapping]] = ..., replicas: _Optional[_Union[Replicas, _Mapping]] = ..., placement: _Optional[int] = ..., snapshot: _Optional[_Union[WatchCursor, _Mapping]] = ...) -> None: ...

class RangeRequest(_message.Message):
    __slots__ = ("keyspace", "prefix", "start", "end", "reverse", "after", "limit", "keys_only", "level", "timeout_ms", "asked_ms", "roots")
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    REVERSE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    ASKED_MS_FIELD_NUMBER: _ClassVar[int]
    ROOTS_FIELD_NUMBER: _ClassVar[int]
    keyspace: str
    prefix: bytes
    start: bytes
    end: bytes
    reverse: bool
    after: bytes
    limit: int
    keys_only: bool
    level: Level
    timeout_ms: int
    asked_ms: int
    roots: bool
    def __init__(self, keyspace: _Optional[str] = ..., prefix: _Optional[bytes] = ..., start: _Optional[bytes] = ..., end: _Optional[bytes] = ..., reverse: _Optional[bool] = ..., after: _Optional[bytes] = ..., limit: _Optional[int] = ..., keys_only: _Optional[bool] = ..., level: _Optional[_Union[Level, _Mapping]] = ..., timeout_ms: _Optional[int] = ..., asked_ms: _Optional[int] = ..., roots: _Optional[bool] = ...) -> None: ...

class RangeResponse(_message.Message):
    __slots__ = ("rows", "next", "replicas", "snapshot")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    rows: _containers.RepeatedCompositeFieldContainer[Row]
    next: bytes
    replicas: Replicas
    snapshot: WatchCursor
    def __init__(self, rows: _Optional[_Iterable[_Union[Row, _Mapping]]] = ..., next: _Optional[bytes] = ..., replicas: _Optional[_Union[Replicas, _Mapping]] = ..., snapshot: _Optional[_Union[WatchCursor, _Mapping]] = ...) -> None: ...

class Row(_message.Message):
    __slots__ = ("key", "versions")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    versions: _containers.RepeatedCompositeFieldContainer[Version]
    def __init__(self, key: _Optional[bytes] = ..., versions: _Optional[_Iterable[_Union[Version, _Mapping]]] = ...) -> None: ...

class SessionRequest(_message.Message):
    __slots__ = ("requests",)
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    requests: _containers.RepeatedCompositeFieldContainer[Request]
    def __init__(self, requests: _Optional[_Iterable[_Union[Request, _Mapping]]] = ...) -> None: ...

class SessionResponse(_message.Message):
    __slots__ = ("responses", "anchor")
    RESPONSES_FIELD_NUMBER: _ClassVar[int]
    ANCHOR_FIELD_NUMBER: _ClassVar[int]
    responses: _containers.RepeatedCompositeFieldContainer[Response]
    anchor: Anchor
    def __init__(self, responses: _Optional[_Iterable[_Union[Response, _Mapping]]] = ..., anchor: _Optional[_Union[Anchor, _Mapping]] = ...) -> None: ...

class Request(_message.Message):
    __slots__ = ("id", "get", "put", "delete", "scan", "compare_and_set", "increment", "range", "transact")
    ID_FIELD_NUMBER: _ClassVar[int]
    GET_FIELD_NUMBER: _ClassVar[int]
    PUT_FIELD_NUMBER: _ClassVar[int]
    DELETE_FIELD_NUMBER: _ClassVar[int]
    SCAN_FIELD_NUMBER: _ClassVar[int]
    COMPARE_AND_SET_FIELD_NUMBER: _ClassVar[int]
    INCREMENT_FIELD_NUMBER: _ClassVar[int]
    RANGE_FIELD_NUMBER: _ClassVar[int]
    TRANSACT_FIELD_NUMBER: _ClassVar[int]
    id: int
    get: GetRequest
    put: PutRequest
    delete: DeleteRequest
    scan: ScanRequest
    compare_and_set: CompareAndSetRequest
    increment: IncrementRequest
    range: RangeRequest
    transact: TransactRequest
    def __init__(self, id: _Optional[int] = ..., get: _Optional[_Union[GetRequest, _Mapping]] = ..., put: _Optional[_Union[PutRequest, _Mapping]] = ..., delete: _Optional[_Union[DeleteRequest, _Mapping]] = ..., scan: _Optional[_Union[ScanRequest, _Mapping]] = ..., compare_and_set: _Optional[_Union[CompareAndSetRequest, _Mapping]] = ..., increment: _Optional[_Union[IncrementRequest, _Mapping]] = ..., range: _Optional[_Union[RangeRequest, _Mapping]] = ..., transact: _Optional[_Union[TransactRequest, _Mapping]] = ...) -> None: ...

class Response(_message.Message):
    __slots__ = ("id", "get", "put", "delete", "scan", "error", "compare_and_set", "increment", "range", "transact")
    ID_FIELD_NUMBER: _ClassVar[int]
    GET_FIELD_NUMBER: _ClassVar[int]
    PUT_FIELD_NUMBER: _ClassVar[int]
    DELETE_FIELD_NUMBER: _ClassVar[int]
    SCAN_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    COMPARE_AND_SET_FIELD_NUMBER: _ClassVar[int]
    INCREMENT_FIELD_NUMBER: _ClassVar[int]
    RANGE_FIELD_NUMBER: _ClassVar[int]
    TRANSACT_FIELD_NUMBER: _ClassVar[int]
    id: int
    get: GetResponse
    put: PutResponse
    delete: DeleteResponse
    scan: ScanResponse
    error: Error
    compare_and_set: CompareAndSetResponse
    increment: IncrementResponse
    range: RangeResponse
    transact: TransactResponse
    def __init__(self, id: _Optional[int] = ..., get: _Optional[_Union[GetResponse, _Mapping]] = ..., put: _Optional[_Union[PutResponse, _Mapping]] = ..., delete: _Optional[_Union[DeleteResponse, _Mapping]] = ..., scan: _Optional[_Union[ScanResponse, _Mapping]] = ..., error: _Optional[_Union[Error, _Mapping]] = ..., compare_and_set: _Optional[_Union[CompareAndSetResponse, _Mapping]] = ..., increment: _Optional[_Union[IncrementResponse, _Mapping]] = ..., range: _Optional[_Union[RangeResponse, _Mapping]] = ..., transact: _Optional[_Union[TransactResponse, _Mapping]] = ...) -> None: ...

class Error(_message.Message):
    __slots__ = ("kind", "message", "denial", "retry_after_ms", "anchor_version", "cause")
    class Denial(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        DENIAL_UNSPECIFIED: _ClassVar[Error.Denial]
        UNAUTHENTICATED: _ClassVar[Error.Denial]
        PERMISSION_DENIED: _ClassVar[Error.Denial]
    DENIAL_UNSPECIFIED: Error.Denial
    UNAUTHENTICATED: Error.Denial
    PERMISSION_DENIED: Error.Denial
    class Kind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        KIND_UNSPECIFIED: _ClassVar[Error.Kind]
        INVALID: _ClassVar[Error.Kind]
        REJECTED: _ClassVar[Error.Kind]
        OVERLOADED: _ClassVar[Error.Kind]
        INDETERMINATE: _ClassVar[Error.Kind]
        TIMED_OUT: _ClassVar[Error.Kind]
        DATA_LOSS: _ClassVar[Error.Kind]
        PRECONDITION: _ClassVar[Error.Kind]
    KIND_UNSPECIFIED: Error.Kind
    INVALID: Error.Kind
    REJECTED: Error.Kind
    OVERLOADED: Error.Kind
    INDETERMINATE: Error.Kind
    TIMED_OUT: Error.Kind
    DATA_LOSS: Error.Kind
    PRECONDITION: Error.Kind
    KIND_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    DENIAL_FIELD_NUMBER: _ClassVar[int]
    RETRY_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    ANCHOR_VERSION_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    kind: Error.Kind
    message: str
    denial: Error.Denial
    retry_after_ms: int
    anchor_version: int
    cause: Cause
    def __init__(self, kind: _Optional[_Union[Error.Kind, str]] = ..., message: _Optional[str] = ..., denial: _Optional[_Union[Error.Denial, str]] = ..., retry_after_ms: _Optional[int] = ..., anchor_version: _Optional[int] = ..., cause: _Optional[_Union[Cause, str]] = ...) -> None: ...

class TransactRequest(_message.Message):
    __slots__ = ("keyspace", "conditions", "then", "otherwise", "timeout_ms", "attempt", "asked_ms")
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    CONDITIONS_FIELD_NUMBER: _ClassVar[int]
    THEN_FIELD_NUMBER: _ClassVar[int]
    OTHERWISE_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    ASKED_MS_FIELD_NUMBER: _ClassVar[int]
    keyspace: str
    conditions: _containers.RepeatedCompositeFieldContainer[TransactCondition]
    then: _containers.RepeatedCompositeFieldContainer[TransactOperation]
    otherwise: _containers.RepeatedCompositeFieldContainer[TransactOperation]
    timeout_ms: int
    attempt: Attempt
    asked_ms: int
    def __init__(self, keyspace: _Optional[str] = ..., conditions: _Optional[_Iterable[_Union[TransactCondition, _Mapping]]] = ..., then: _Optional[_Iterable[_Union[TransactOperation, _Mapping]]] = ..., otherwise: _Optional[_Iterable[_Union[TransactOperation, _Mapping]]] = ..., timeout_ms: _Optional[int] = ..., attempt: _Optional[_Union[Attempt, _Mapping]] = ..., asked_ms: _Optional[int] = ...) -> None: ...

class TransactCondition(_message.Message):
    __slots__ = ("key", "value", "version", "absent", "at_least")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ABSENT_FIELD_NUMBER: _ClassVar[int]
    AT_LEAST_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    value: bytes
    version: int
    absent: bool
    at_least: int
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., version: _Optional[int] = ..., absent: _Optional[bool] = ..., at_least: _Optional[int] = ...) -> None: ...

class TransactOperation(_message.Message):
    __slots__ = ("key", "put", "delete", "increment", "ttl_ms")
    KEY_FIELD_NUMBER: _ClassVar[int]
    PUT_FIELD_NUMBER: _ClassVar[int]
    DELETE_FIELD_NUMBER: _ClassVar[int]
    INCREMENT_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    put: bytes
    delete: bool
    increment: int
    ttl_ms: int
    def __init__(self, key: _Optional[bytes] = ..., put: _Optional[bytes] = ..., delete: _Optional[bool] = ..., increment: _Optional[int] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class TransactResponse(_message.Message):
    __slots__ = ("succeeded", "version", "results", "snapshot", "replicas")
    SUCCEEDED_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    succeeded: bool
    version: int
    results: _containers.RepeatedCompositeFieldContainer[TransactResult]
    snapshot: WatchCursor
    replicas: Replicas
    def __init__(self, succeeded: _Optional[bool] = ..., version: _Optional[int] = ..., results: _Optional[_Iterable[_Union[TransactResult, _Mapping]]] = ..., snapshot: _Optional[_Union[WatchCursor, _Mapping]] = ..., replicas: _Optional[_Union[Replicas, _Mapping]] = ...) -> None: ...

class TransactResult(_message.Message):
    __slots__ = ("value",)
    VALUE_FIELD_NUMBER: _ClassVar[int]
    value: Version
    def __init__(self, value: _Optional[_Union[Version, _Mapping]] = ...) -> None: ...

class WatchRequest(_message.Message):
    __slots__ = ("keyspace", "key", "prefix", "cursor", "partial", "keys_only", "pages", "split", "from_cut", "until", "by_lineage")
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    PAGES_FIELD_NUMBER: _ClassVar[int]
    SPLIT_FIELD_NUMBER: _ClassVar[int]
    FROM_CUT_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    BY_LINEAGE_FIELD_NUMBER: _ClassVar[int]
    keyspace: str
    key: bytes
    prefix: bytes
    cursor: WatchCursor
    partial: bool
    keys_only: bool
    pages: bytes
    split: bool
    from_cut: bool
    until: WatchCursor
    by_lineage: bool
    def __init__(self, keyspace: _Optional[str] = ..., key: _Optional[bytes] = ..., prefix: _Optional[bytes] = ..., cursor: _Optional[_Union[WatchCursor, _Mapping]] = ..., partial: _Optional[bool] = ..., keys_only: _Optional[bool] = ..., pages: _Optional[bytes] = ..., split: _Optional[bool] = ..., from_cut: _Optional[bool] = ..., until: _Optional[_Union[WatchCursor, _Mapping]] = ..., by_lineage: _Optional[bool] = ...) -> None: ...

class WatchCursor(_message.Message):
    __slots__ = ("storage_id", "positions")
    STORAGE_ID_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    storage_id: int
    positions: _containers.RepeatedCompositeFieldContainer[WatchPosition]
    def __init__(self, storage_id: _Optional[int] = ..., positions: _Optional[_Iterable[_Union[WatchPosition, _Mapping]]] = ...) -> None: ...

class WatchPosition(_message.Message):
    __slots__ = ("partition", "entry", "offset")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    partition: int
    entry: int
    offset: int
    def __init__(self, partition: _Optional[int] = ..., entry: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class WatchResponse(_message.Message):
    __slots__ = ("events", "cursor")
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    events: _containers.RepeatedCompositeFieldContainer[WatchEvent]
    cursor: WatchCursor
    def __init__(self, events: _Optional[_Iterable[_Union[WatchEvent, _Mapping]]] = ..., cursor: _Optional[_Union[WatchCursor, _Mapping]] = ...) -> None: ...

class WatchEvent(_message.Message):
    __slots__ = ("type", "key", "version", "value", "position", "ends_transaction", "evicted")
    class Type(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        TYPE_UNSPECIFIED: _ClassVar[WatchEvent.Type]
        PUT: _ClassVar[WatchEvent.Type]
        DELETE: _ClassVar[WatchEvent.Type]
        EXPIRE: _ClassVar[WatchEvent.Type]
        PAGE: _ClassVar[WatchEvent.Type]
    TYPE_UNSPECIFIED: WatchEvent.Type
    PUT: WatchEvent.Type
    DELETE: WatchEvent.Type
    EXPIRE: WatchEvent.Type
    PAGE: WatchEvent.Type
    TYPE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    ENDS_TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    EVICTED_FIELD_NUMBER: _ClassVar[int]
    type: WatchEvent.Type
    key: bytes
    version: int
    value: Version
    position: WatchPosition
    ends_transaction: bool
    evicted: bool
    def __init__(self, type: _Optional[_Union[WatchEvent.Type, str]] = ..., key: _Optional[bytes] = ..., version: _Optional[int] = ..., value: _Optional[_Union[Version, _Mapping]] = ..., position: _Optional[_Union[WatchPosition, _Mapping]] = ..., ends_transaction: _Optional[bool] = ..., evicted: _Optional[bool] = ...) -> None: ...
