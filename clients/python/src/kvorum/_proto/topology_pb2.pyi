from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Topology(_message.Message):
    __slots__ = ("partitions", "nodes", "rows", "placements", "ranges", "pools", "pool_rows")
    class PlacementsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class RangesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: Ranges
        def __init__(self, key: _Optional[str] = ..., value: _Optional[_Union[Ranges, _Mapping]] = ...) -> None: ...
    class PoolsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    PLACEMENTS_FIELD_NUMBER: _ClassVar[int]
    RANGES_FIELD_NUMBER: _ClassVar[int]
    POOLS_FIELD_NUMBER: _ClassVar[int]
    POOL_ROWS_FIELD_NUMBER: _ClassVar[int]
    partitions: int
    nodes: _containers.RepeatedCompositeFieldContainer[Member]
    rows: _containers.RepeatedCompositeFieldContainer[ReplicaSet]
    placements: _containers.ScalarMap[str, int]
    ranges: _containers.MessageMap[str, Ranges]
    pools: _containers.ScalarMap[str, int]
    pool_rows: _containers.RepeatedCompositeFieldContainer[ReplicaSet]
    def __init__(self, partitions: _Optional[int] = ..., nodes: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., rows: _Optional[_Iterable[_Union[ReplicaSet, _Mapping]]] = ..., placements: _Optional[_Mapping[str, int]] = ..., ranges: _Optional[_Mapping[str, Ranges]] = ..., pools: _Optional[_Mapping[str, int]] = ..., pool_rows: _Optional[_Iterable[_Union[ReplicaSet, _Mapping]]] = ...) -> None: ...

class Member(_message.Message):
    __slots__ = ("client", "dc", "up")
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    DC_FIELD_NUMBER: _ClassVar[int]
    UP_FIELD_NUMBER: _ClassVar[int]
    client: str
    dc: str
    up: bool
    def __init__(self, client: _Optional[str] = ..., dc: _Optional[str] = ..., up: _Optional[bool] = ...) -> None: ...

class ReplicaSet(_message.Message):
    __slots__ = ("nodes",)
    NODES_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, nodes: _Optional[_Iterable[int]] = ...) -> None: ...

class Ranges(_message.Message):
    __slots__ = ("split_at", "partitions")
    SPLIT_AT_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    split_at: _containers.RepeatedScalarFieldContainer[bytes]
    partitions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, split_at: _Optional[_Iterable[bytes]] = ..., partitions: _Optional[_Iterable[int]] = ...) -> None: ...
