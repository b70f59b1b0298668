from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class CallerGrant(_message.Message):
    __slots__ = ["credential", "name", "read_prefixes", "write_prefixes"]
    CREDENTIAL_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    READ_PREFIXES_FIELD_NUMBER: _ClassVar[int]
    WRITE_PREFIXES_FIELD_NUMBER: _ClassVar[int]
    credential: int
    name: str
    read_prefixes: _containers.RepeatedScalarFieldContainer[bytes]
    write_prefixes: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, name: _Optional[str] = ..., read_prefixes: _Optional[_Iterable[bytes]] = ..., write_prefixes: _Optional[_Iterable[bytes]] = ..., credential: _Optional[int] = ...) -> None: ...

class GatherRequest(_message.Message):
    __slots__ = ["after", "shard", "view", "views"]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    VIEWS_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    after: int
    shard: int
    view: int
    views: _containers.RepeatedCompositeFieldContainer[RegistryEntry]
    def __init__(self, shard: _Optional[int] = ..., view: _Optional[int] = ..., after: _Optional[int] = ..., views: _Optional[_Iterable[_Union[RegistryEntry, _Mapping]]] = ...) -> None: ...

class GatherResponse(_message.Message):
    __slots__ = ["entries", "now_ms"]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    NOW_MS_FIELD_NUMBER: _ClassVar[int]
    entries: bytes
    now_ms: int
    def __init__(self, entries: _Optional[bytes] = ..., now_ms: _Optional[int] = ...) -> None: ...

class GetCommitsRequest(_message.Message):
    __slots__ = ["shards"]
    class Wanted(_message.Message):
        __slots__ = ["shard", "version"]
        SHARD_FIELD_NUMBER: _ClassVar[int]
        VERSION_FIELD_NUMBER: _ClassVar[int]
        shard: int
        version: int
        def __init__(self, shard: _Optional[int] = ..., version: _Optional[int] = ...) -> None: ...
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    shards: _containers.RepeatedCompositeFieldContainer[GetCommitsRequest.Wanted]
    def __init__(self, shards: _Optional[_Iterable[_Union[GetCommitsRequest.Wanted, _Mapping]]] = ...) -> None: ...

class GetCommitsResponse(_message.Message):
    __slots__ = ["commits"]
    class Commit(_message.Message):
        __slots__ = ["shard", "version", "view"]
        SHARD_FIELD_NUMBER: _ClassVar[int]
        VERSION_FIELD_NUMBER: _ClassVar[int]
        VIEW_FIELD_NUMBER: _ClassVar[int]
        shard: int
        version: int
        view: int
        def __init__(self, shard: _Optional[int] = ..., view: _Optional[int] = ..., version: _Optional[int] = ...) -> None: ...
    COMMITS_FIELD_NUMBER: _ClassVar[int]
    commits: _containers.RepeatedCompositeFieldContainer[GetCommitsResponse.Commit]
    def __init__(self, commits: _Optional[_Iterable[_Union[GetCommitsResponse.Commit, _Mapping]]] = ...) -> None: ...

class GetPositionsRequest(_message.Message):
    __slots__ = ["shards"]
    class Shard(_message.Message):
        __slots__ = ["entry", "shard", "view"]
        ENTRY_FIELD_NUMBER: _ClassVar[int]
        SHARD_FIELD_NUMBER: _ClassVar[int]
        VIEW_FIELD_NUMBER: _ClassVar[int]
        entry: RegistryEntry
        shard: int
        view: int
        def __init__(self, shard: _Optional[int] = ..., view: _Optional[int] = ..., entry: _Optional[_Union[RegistryEntry, _Mapping]] = ...) -> None: ...
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    shards: _containers.RepeatedCompositeFieldContainer[GetPositionsRequest.Shard]
    def __init__(self, shards: _Optional[_Iterable[_Union[GetPositionsRequest.Shard, _Mapping]]] = ...) -> None: ...

class GetPositionsResponse(_message.Message):
    __slots__ = ["incarnation", "intact_since", "positions"]
    class Position(_message.Message):
        __slots__ = ["mixed", "newest_version", "shard", "version"]
        MIXED_FIELD_NUMBER: _ClassVar[int]
        NEWEST_VERSION_FIELD_NUMBER: _ClassVar[int]
        SHARD_FIELD_NUMBER: _ClassVar[int]
        VERSION_FIELD_NUMBER: _ClassVar[int]
        mixed: bool
        newest_version: int
        shard: int
        version: int
        def __init__(self, shard: _Optional[int] = ..., version: _Optional[int] = ..., mixed: bool = ..., newest_version: _Optional[int] = ...) -> None: ...
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    INTACT_SINCE_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    incarnation: int
    intact_since: int
    positions: _containers.RepeatedCompositeFieldContainer[GetPositionsResponse.Position]
    def __init__(self, incarnation: _Optional[int] = ..., intact_since: _Optional[int] = ..., positions: _Optional[_Iterable[_Union[GetPositionsResponse.Position, _Mapping]]] = ...) -> None: ...

class GetRegistryCopyRequest(_message.Message):
    __slots__ = ["generation"]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    generation: int
    def __init__(self, generation: _Optional[int] = ...) -> None: ...

class GetRegistryCopyResponse(_message.Message):
    __slots__ = ["disk", "entries", "finds_registry_sound", "finds_registry_stale", "generation", "is_registered"]
    DISK_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    FINDS_REGISTRY_SOUND_FIELD_NUMBER: _ClassVar[int]
    FINDS_REGISTRY_STALE_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    IS_REGISTERED_FIELD_NUMBER: _ClassVar[int]
    disk: int
    entries: _containers.RepeatedCompositeFieldContainer[RegistryEntry]
    finds_registry_sound: bool
    finds_registry_stale: bool
    generation: int
    is_registered: bool
    def __init__(self, entries: _Optional[_Iterable[_Union[RegistryEntry, _Mapping]]] = ..., generation: _Optional[int] = ..., is_registered: bool = ..., disk: _Optional[int] = ..., finds_registry_sound: bool = ..., finds_registry_stale: bool = ...) -> None: ...

class HeartbeatRequest(_message.Message):
    __slots__ = ["accused", "frequent", "incarnation", "known_change", "known_process", "node", "padding", "process", "revocations_hash", "wall_ms"]
    ACCUSED_FIELD_NUMBER: _ClassVar[int]
    FREQUENT_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    KNOWN_CHANGE_FIELD_NUMBER: _ClassVar[int]
    KNOWN_PROCESS_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    PADDING_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    REVOCATIONS_HASH_FIELD_NUMBER: _ClassVar[int]
    WALL_MS_FIELD_NUMBER: _ClassVar[int]
    accused: _containers.RepeatedScalarFieldContainer[str]
    frequent: bool
    incarnation: int
    known_change: int
    known_process: int
    node: str
    padding: bytes
    process: int
    revocations_hash: int
    wall_ms: int
    def __init__(self, node: _Optional[str] = ..., process: _Optional[int] = ..., incarnation: _Optional[int] = ..., known_process: _Optional[int] = ..., known_change: _Optional[int] = ..., wall_ms: _Optional[int] = ..., padding: _Optional[bytes] = ..., frequent: bool = ..., accused: _Optional[_Iterable[str]] = ..., revocations_hash: _Optional[int] = ...) -> None: ...

class HeartbeatResponse(_message.Message):
    __slots__ = ["accused", "calls_crowded", "change", "copying", "disk_fails", "disk_nearly_full", "down", "flush_ms", "fresh_ms", "full_databases", "granted", "has_room", "incarnation", "is_waking", "late", "leaving", "masters_hash", "memory_percent", "padding", "process", "revocations", "slow", "unreached", "valid_ms", "views", "wall_ms"]
    ACCUSED_FIELD_NUMBER: _ClassVar[int]
    CALLS_CROWDED_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    COPYING_FIELD_NUMBER: _ClassVar[int]
    DISK_FAILS_FIELD_NUMBER: _ClassVar[int]
    DISK_NEARLY_FULL_FIELD_NUMBER: _ClassVar[int]
    DOWN_FIELD_NUMBER: _ClassVar[int]
    FLUSH_MS_FIELD_NUMBER: _ClassVar[int]
    FRESH_MS_FIELD_NUMBER: _ClassVar[int]
    FULL_DATABASES_FIELD_NUMBER: _ClassVar[int]
    GRANTED_FIELD_NUMBER: _ClassVar[int]
    HAS_ROOM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    IS_WAKING_FIELD_NUMBER: _ClassVar[int]
    LATE_FIELD_NUMBER: _ClassVar[int]
    LEAVING_FIELD_NUMBER: _ClassVar[int]
    MASTERS_HASH_FIELD_NUMBER: _ClassVar[int]
    MEMORY_PERCENT_FIELD_NUMBER: _ClassVar[int]
    PADDING_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    REVOCATIONS_FIELD_NUMBER: _ClassVar[int]
    SLOW_FIELD_NUMBER: _ClassVar[int]
    UNREACHED_FIELD_NUMBER: _ClassVar[int]
    VALID_MS_FIELD_NUMBER: _ClassVar[int]
    VIEWS_FIELD_NUMBER: _ClassVar[int]
    WALL_MS_FIELD_NUMBER: _ClassVar[int]
    accused: _containers.RepeatedScalarFieldContainer[str]
    calls_crowded: bool
    change: int
    copying: bool
    disk_fails: bool
    disk_nearly_full: bool
    down: _containers.RepeatedScalarFieldContainer[str]
    flush_ms: int
    fresh_ms: int
    full_databases: int
    granted: bool
    has_room: bool
    incarnation: int
    is_waking: bool
    late: _containers.RepeatedScalarFieldContainer[str]
    leaving: bool
    masters_hash: int
    memory_percent: int
    padding: bytes
    process: int
    revocations: _containers.RepeatedScalarFieldContainer[bytes]
    slow: _containers.RepeatedScalarFieldContainer[str]
    unreached: bool
    valid_ms: int
    views: _containers.RepeatedCompositeFieldContainer[RegistryEntry]
    wall_ms: int
    def __init__(self, process: _Optional[int] = ..., incarnation: _Optional[int] = ..., granted: bool = ..., views: _Optional[_Iterable[_Union[RegistryEntry, _Mapping]]] = ..., change: _Optional[int] = ..., wall_ms: _Optional[int] = ..., has_room: bool = ..., leaving: bool = ..., down: _Optional[_Iterable[str]] = ..., late: _Optional[_Iterable[str]] = ..., slow: _Optional[_Iterable[str]] = ..., padding: _Optional[bytes] = ..., flush_ms: _Optional[int] = ..., disk_fails: bool = ..., copying: bool = ..., memory_percent: _Optional[int] = ..., calls_crowded: bool = ..., full_databases: _Optional[int] = ..., fresh_ms: _Optional[int] = ..., valid_ms: _Optional[int] = ..., accused: _Optional[_Iterable[str]] = ..., unreached: bool = ..., disk_nearly_full: bool = ..., masters_hash: _Optional[int] = ..., revocations: _Optional[_Iterable[bytes]] = ..., is_waking: bool = ...) -> None: ...

class IntroduceRequest(_message.Message):
    __slots__ = ["caller", "challenge", "cluster", "is_replication", "node", "process", "proof"]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    CHALLENGE_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    IS_REPLICATION_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    PROOF_FIELD_NUMBER: _ClassVar[int]
    caller: int
    challenge: bytes
    cluster: str
    is_replication: bool
    node: str
    process: int
    proof: bytes
    def __init__(self, cluster: _Optional[str] = ..., node: _Optional[str] = ..., process: _Optional[int] = ..., challenge: _Optional[bytes] = ..., proof: _Optional[bytes] = ..., is_replication: bool = ..., caller: _Optional[int] = ...) -> None: ...

class IntroduceResponse(_message.Message):
    __slots__ = ["proof"]
    PROOF_FIELD_NUMBER: _ClassVar[int]
    proof: bytes
    def __init__(self, proof: _Optional[bytes] = ...) -> None: ...

class RegistryEntry(_message.Message):
    __slots__ = ["key", "revision", "value"]
    KEY_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: str
    revision: int
    value: bytes
    def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ..., revision: _Optional[int] = ...) -> None: ...

class ReportFlushesRequest(_message.Message):
    __slots__ = ["flushes", "node"]
    class Flush(_message.Message):
        __slots__ = ["shard", "version"]
        SHARD_FIELD_NUMBER: _ClassVar[int]
        VERSION_FIELD_NUMBER: _ClassVar[int]
        shard: int
        version: int
        def __init__(self, shard: _Optional[int] = ..., version: _Optional[int] = ...) -> None: ...
    FLUSHES_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    flushes: _containers.RepeatedCompositeFieldContainer[ReportFlushesRequest.Flush]
    node: str
    def __init__(self, node: _Optional[str] = ..., flushes: _Optional[_Iterable[_Union[ReportFlushesRequest.Flush, _Mapping]]] = ...) -> None: ...

class ReportFlushesResponse(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class ReportSubscribersRequest(_message.Message):
    __slots__ = ["counts", "event_settings", "number", "previous", "process"]
    class Count(_message.Message):
        __slots__ = ["channel", "pattern", "read_prefixes", "subscribers"]
        CHANNEL_FIELD_NUMBER: _ClassVar[int]
        PATTERN_FIELD_NUMBER: _ClassVar[int]
        READ_PREFIXES_FIELD_NUMBER: _ClassVar[int]
        SUBSCRIBERS_FIELD_NUMBER: _ClassVar[int]
        channel: int
        pattern: bytes
        read_prefixes: _containers.RepeatedScalarFieldContainer[bytes]
        subscribers: int
        def __init__(self, channel: _Optional[int] = ..., pattern: _Optional[bytes] = ..., read_prefixes: _Optional[_Iterable[bytes]] = ..., subscribers: _Optional[int] = ...) -> None: ...
    class EventSetting(_message.Message):
        __slots__ = ["caller", "database", "letters", "wall_ms"]
        CALLER_FIELD_NUMBER: _ClassVar[int]
        DATABASE_FIELD_NUMBER: _ClassVar[int]
        LETTERS_FIELD_NUMBER: _ClassVar[int]
        WALL_MS_FIELD_NUMBER: _ClassVar[int]
        caller: str
        database: int
        letters: str
        wall_ms: int
        def __init__(self, caller: _Optional[str] = ..., database: _Optional[int] = ..., letters: _Optional[str] = ..., wall_ms: _Optional[int] = ...) -> None: ...
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    EVENT_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    counts: _containers.RepeatedCompositeFieldContainer[ReportSubscribersRequest.Count]
    event_settings: _containers.RepeatedCompositeFieldContainer[ReportSubscribersRequest.EventSetting]
    number: int
    previous: int
    process: int
    def __init__(self, process: _Optional[int] = ..., number: _Optional[int] = ..., previous: _Optional[int] = ..., counts: _Optional[_Iterable[_Union[ReportSubscribersRequest.Count, _Mapping]]] = ..., event_settings: _Optional[_Iterable[_Union[ReportSubscribersRequest.EventSetting, _Mapping]]] = ...) -> None: ...

class ReportSubscribersResponse(_message.Message):
    __slots__ = ["begin_again"]
    BEGIN_AGAIN_FIELD_NUMBER: _ClassVar[int]
    begin_again: bool
    def __init__(self, begin_again: bool = ...) -> None: ...

class StoreRequest(_message.Message):
    __slots__ = ["now_ms", "runs", "views"]
    NOW_MS_FIELD_NUMBER: _ClassVar[int]
    RUNS_FIELD_NUMBER: _ClassVar[int]
    VIEWS_FIELD_NUMBER: _ClassVar[int]
    now_ms: int
    runs: bytes
    views: _containers.RepeatedCompositeFieldContainer[RegistryEntry]
    def __init__(self, runs: _Optional[bytes] = ..., now_ms: _Optional[int] = ..., views: _Optional[_Iterable[_Union[RegistryEntry, _Mapping]]] = ...) -> None: ...

class StoreResponse(_message.Message):
    __slots__ = ["positions", "wait_ms"]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    positions: bytes
    wait_ms: int
    def __init__(self, positions: _Optional[bytes] = ..., wait_ms: _Optional[int] = ...) -> None: ...
