from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

ABSENT: ShardState
DESCRIPTOR: _descriptor.FileDescriptor
DURABLE: Durability
JOINING: ShardState
LEAVING: ShardState
LOGGED: Durability
MEMORY: Durability
OF_SERVER: Durability
SERVING: ShardState
WAITING: ShardState

class AuthenticateRequest(_message.Message):
    __slots__ = ["token"]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    token: str
    def __init__(self, token: _Optional[str] = ...) -> None: ...

class AuthenticateResponse(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class CallId(_message.Message):
    __slots__ = ["began_ms", "client", "first_open", "lane", "number"]
    BEGAN_MS_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    FIRST_OPEN_FIELD_NUMBER: _ClassVar[int]
    LANE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    began_ms: int
    client: int
    first_open: int
    lane: int
    number: int
    def __init__(self, client: _Optional[int] = ..., number: _Optional[int] = ..., first_open: _Optional[int] = ..., began_ms: _Optional[int] = ..., lane: _Optional[int] = ...) -> None: ...

class ChangeSettingsRequest(_message.Message):
    __slots__ = ["durability", "max_key_bytes", "max_value_bytes"]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    MAX_KEY_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_VALUE_BYTES_FIELD_NUMBER: _ClassVar[int]
    durability: Durability
    max_key_bytes: int
    max_value_bytes: int
    def __init__(self, durability: _Optional[_Union[Durability, str]] = ..., max_key_bytes: _Optional[int] = ..., max_value_bytes: _Optional[int] = ...) -> None: ...

class Condition(_message.Message):
    __slots__ = ["absent", "present", "value", "version"]
    ABSENT_FIELD_NUMBER: _ClassVar[int]
    PRESENT_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    absent: bool
    present: bool
    value: bytes
    version: int
    def __init__(self, absent: bool = ..., present: bool = ..., version: _Optional[int] = ..., value: _Optional[bytes] = ...) -> None: ...

class ConnectionUsage(_message.Message):
    __slots__ = ["bytes", "count", "ended_for_memory", "limit", "limit_bytes", "reserved", "turned_away"]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    ENDED_FOR_MEMORY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    RESERVED_FIELD_NUMBER: _ClassVar[int]
    TURNED_AWAY_FIELD_NUMBER: _ClassVar[int]
    bytes: int
    count: int
    ended_for_memory: int
    limit: int
    limit_bytes: int
    reserved: int
    turned_away: int
    def __init__(self, count: _Optional[int] = ..., limit: _Optional[int] = ..., reserved: _Optional[int] = ..., bytes: _Optional[int] = ..., limit_bytes: _Optional[int] = ..., ended_for_memory: _Optional[int] = ..., turned_away: _Optional[int] = ...) -> None: ...

class DeleteRequest(_message.Message):
    __slots__ = ["call", "condition", "durability", "key", "view", "with_old_value"]
    CALL_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    WITH_OLD_VALUE_FIELD_NUMBER: _ClassVar[int]
    call: CallId
    condition: Condition
    durability: Durability
    key: bytes
    view: int
    with_old_value: bool
    def __init__(self, key: _Optional[bytes] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., durability: _Optional[_Union[Durability, str]] = ..., condition: _Optional[_Union[Condition, _Mapping]] = ..., with_old_value: bool = ...) -> None: ...

class DeleteResponse(_message.Message):
    __slots__ = ["condition_failed", "value", "version", "was_found"]
    CONDITION_FAILED_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    WAS_FOUND_FIELD_NUMBER: _ClassVar[int]
    condition_failed: bool
    value: bytes
    version: int
    was_found: bool
    def __init__(self, condition_failed: bool = ..., version: _Optional[int] = ..., was_found: bool = ..., value: _Optional[bytes] = ...) -> None: ...

class Error(_message.Message):
    __slots__ = ["call_floor_ms", "message", "server_time_ms", "view"]
    CALL_FLOOR_MS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    SERVER_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    call_floor_ms: int
    message: str
    server_time_ms: int
    view: View
    def __init__(self, message: _Optional[str] = ..., server_time_ms: _Optional[int] = ..., view: _Optional[_Union[View, _Mapping]] = ..., call_floor_ms: _Optional[int] = ...) -> None: ...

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
        __slots__ = ["has_witnessed_sets", "mixed", "newest_version", "shard", "version"]
        HAS_WITNESSED_SETS_FIELD_NUMBER: _ClassVar[int]
        MIXED_FIELD_NUMBER: _ClassVar[int]
        NEWEST_VERSION_FIELD_NUMBER: _ClassVar[int]
        SHARD_FIELD_NUMBER: _ClassVar[int]
        VERSION_FIELD_NUMBER: _ClassVar[int]
        has_witnessed_sets: bool
        mixed: bool
        newest_version: int
        shard: int
        version: int
        def __init__(self, shard: _Optional[int] = ..., version: _Optional[int] = ..., mixed: bool = ..., newest_version: _Optional[int] = ..., has_witnessed_sets: bool = ...) -> None: ...
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    INTACT_SINCE_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    incarnation: int
    intact_since: int
    positions: _containers.RepeatedCompositeFieldContainer[GetPositionsResponse.Position]
    def __init__(self, incarnation: _Optional[int] = ..., intact_since: _Optional[int] = ..., positions: _Optional[_Iterable[_Union[GetPositionsResponse.Position, _Mapping]]] = ...) -> None: ...

class GetRequest(_message.Message):
    __slots__ = ["key", "metadata_only", "stale_allowed", "view", "with_metadata"]
    KEY_FIELD_NUMBER: _ClassVar[int]
    METADATA_ONLY_FIELD_NUMBER: _ClassVar[int]
    STALE_ALLOWED_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    WITH_METADATA_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    metadata_only: bool
    stale_allowed: bool
    view: int
    with_metadata: bool
    def __init__(self, key: _Optional[bytes] = ..., with_metadata: bool = ..., metadata_only: bool = ..., stale_allowed: bool = ..., view: _Optional[int] = ...) -> None: ...

class GetResponse(_message.Message):
    __slots__ = ["ttl_ms_remaining", "value", "version", "was_found"]
    TTL_MS_REMAINING_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    WAS_FOUND_FIELD_NUMBER: _ClassVar[int]
    ttl_ms_remaining: int
    value: bytes
    version: int
    was_found: bool
    def __init__(self, value: _Optional[bytes] = ..., was_found: bool = ..., ttl_ms_remaining: _Optional[int] = ..., version: _Optional[int] = ...) -> None: ...

class GetShardContentsRequest(_message.Message):
    __slots__ = ["copy", "max_page_bytes", "page_token", "shard", "snapshot"]
    COPY_FIELD_NUMBER: _ClassVar[int]
    MAX_PAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    copy: ShardCopy
    max_page_bytes: int
    page_token: bytes
    shard: int
    snapshot: bool
    def __init__(self, shard: _Optional[int] = ..., page_token: _Optional[bytes] = ..., max_page_bytes: _Optional[int] = ..., copy: _Optional[_Union[ShardCopy, _Mapping]] = ..., snapshot: bool = ...) -> None: ...

class GetShardContentsResponse(_message.Message):
    __slots__ = ["calls", "digests", "horizon", "next_page_token", "values", "wall_ms"]
    class GetShardValue(_message.Message):
        __slots__ = ["deleted", "key", "ttl_ms_remaining", "value", "version"]
        DELETED_FIELD_NUMBER: _ClassVar[int]
        KEY_FIELD_NUMBER: _ClassVar[int]
        TTL_MS_REMAINING_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        VERSION_FIELD_NUMBER: _ClassVar[int]
        deleted: bool
        key: bytes
        ttl_ms_remaining: int
        value: bytes
        version: int
        def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., ttl_ms_remaining: _Optional[int] = ..., version: _Optional[int] = ..., deleted: bool = ...) -> None: ...
    CALLS_FIELD_NUMBER: _ClassVar[int]
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    HORIZON_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    WALL_MS_FIELD_NUMBER: _ClassVar[int]
    calls: bytes
    digests: _containers.RepeatedScalarFieldContainer[int]
    horizon: int
    next_page_token: bytes
    values: _containers.RepeatedCompositeFieldContainer[GetShardContentsResponse.GetShardValue]
    wall_ms: int
    def __init__(self, values: _Optional[_Iterable[_Union[GetShardContentsResponse.GetShardValue, _Mapping]]] = ..., next_page_token: _Optional[bytes] = ..., horizon: _Optional[int] = ..., digests: _Optional[_Iterable[int]] = ..., calls: _Optional[bytes] = ..., wall_ms: _Optional[int] = ...) -> None: ...

class GetShardMapRequest(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class GetShardMapResponse(_message.Message):
    __slots__ = ["epoch", "json", "views"]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    JSON_FIELD_NUMBER: _ClassVar[int]
    VIEWS_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    json: bytes
    views: _containers.RepeatedCompositeFieldContainer[View]
    def __init__(self, json: _Optional[bytes] = ..., epoch: _Optional[int] = ..., views: _Optional[_Iterable[_Union[View, _Mapping]]] = ...) -> None: ...

class GetStatusRequest(_message.Message):
    __slots__ = ["with_load"]
    WITH_LOAD_FIELD_NUMBER: _ClassVar[int]
    with_load: bool
    def __init__(self, with_load: bool = ...) -> None: ...

class GetStatusResponse(_message.Message):
    __slots__ = ["cluster", "connections", "draining", "load", "map_epoch", "map_error", "memory_budget_bytes", "memory_bytes", "memory_limit_bytes", "memory_parts", "node", "num_shards", "peers", "problems", "registry", "server_version", "settings", "shards", "uptime_ms"]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    LOAD_FIELD_NUMBER: _ClassVar[int]
    MAP_EPOCH_FIELD_NUMBER: _ClassVar[int]
    MAP_ERROR_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BUDGET_BYTES_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    MEMORY_LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    MEMORY_PARTS_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    NUM_SHARDS_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    REGISTRY_FIELD_NUMBER: _ClassVar[int]
    SERVER_VERSION_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    UPTIME_MS_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    connections: ConnectionUsage
    draining: bool
    load: _containers.RepeatedCompositeFieldContainer[LoadSample]
    map_epoch: int
    map_error: str
    memory_budget_bytes: int
    memory_bytes: int
    memory_limit_bytes: int
    memory_parts: _containers.RepeatedCompositeFieldContainer[MemoryPart]
    node: str
    num_shards: int
    peers: _containers.RepeatedCompositeFieldContainer[PeerStatus]
    problems: _containers.RepeatedCompositeFieldContainer[ProblemReport]
    registry: str
    server_version: str
    settings: Settings
    shards: _containers.RepeatedCompositeFieldContainer[ShardStatus]
    uptime_ms: int
    def __init__(self, node: _Optional[str] = ..., server_version: _Optional[str] = ..., map_epoch: _Optional[int] = ..., num_shards: _Optional[int] = ..., uptime_ms: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., memory_limit_bytes: _Optional[int] = ..., shards: _Optional[_Iterable[_Union[ShardStatus, _Mapping]]] = ..., map_error: _Optional[str] = ..., draining: bool = ..., cluster: _Optional[str] = ..., registry: _Optional[str] = ..., connections: _Optional[_Union[ConnectionUsage, _Mapping]] = ..., problems: _Optional[_Iterable[_Union[ProblemReport, _Mapping]]] = ..., peers: _Optional[_Iterable[_Union[PeerStatus, _Mapping]]] = ..., load: _Optional[_Iterable[_Union[LoadSample, _Mapping]]] = ..., settings: _Optional[_Union[Settings, _Mapping]] = ..., memory_parts: _Optional[_Iterable[_Union[MemoryPart, _Mapping]]] = ..., memory_budget_bytes: _Optional[int] = ...) -> None: ...

class GetViewRequest(_message.Message):
    __slots__ = ["shard"]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    shard: int
    def __init__(self, shard: _Optional[int] = ...) -> None: ...

class HeartbeatRequest(_message.Message):
    __slots__ = ["incarnation", "known_change", "known_process", "node", "padding", "process", "wall_ms"]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    KNOWN_CHANGE_FIELD_NUMBER: _ClassVar[int]
    KNOWN_PROCESS_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    PADDING_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    WALL_MS_FIELD_NUMBER: _ClassVar[int]
    incarnation: int
    known_change: int
    known_process: int
    node: str
    padding: bytes
    process: int
    wall_ms: int
    def __init__(self, node: _Optional[str] = ..., process: _Optional[int] = ..., incarnation: _Optional[int] = ..., known_process: _Optional[int] = ..., known_change: _Optional[int] = ..., wall_ms: _Optional[int] = ..., padding: _Optional[bytes] = ...) -> None: ...

class HeartbeatResponse(_message.Message):
    __slots__ = ["calls_crowded", "change", "copying", "disk_fails", "down", "flush_ms", "granted", "has_room", "incarnation", "late", "leaving", "memory_percent", "padding", "process", "slow", "unflushed_ms", "views", "wall_ms"]
    CALLS_CROWDED_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    COPYING_FIELD_NUMBER: _ClassVar[int]
    DISK_FAILS_FIELD_NUMBER: _ClassVar[int]
    DOWN_FIELD_NUMBER: _ClassVar[int]
    FLUSH_MS_FIELD_NUMBER: _ClassVar[int]
    GRANTED_FIELD_NUMBER: _ClassVar[int]
    HAS_ROOM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LATE_FIELD_NUMBER: _ClassVar[int]
    LEAVING_FIELD_NUMBER: _ClassVar[int]
    MEMORY_PERCENT_FIELD_NUMBER: _ClassVar[int]
    PADDING_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    SLOW_FIELD_NUMBER: _ClassVar[int]
    UNFLUSHED_MS_FIELD_NUMBER: _ClassVar[int]
    VIEWS_FIELD_NUMBER: _ClassVar[int]
    WALL_MS_FIELD_NUMBER: _ClassVar[int]
    calls_crowded: bool
    change: int
    copying: bool
    disk_fails: bool
    down: _containers.RepeatedScalarFieldContainer[str]
    flush_ms: int
    granted: bool
    has_room: bool
    incarnation: int
    late: _containers.RepeatedScalarFieldContainer[str]
    leaving: bool
    memory_percent: int
    padding: bytes
    process: int
    slow: _containers.RepeatedScalarFieldContainer[str]
    unflushed_ms: int
    views: _containers.RepeatedCompositeFieldContainer[RegistryEntry]
    wall_ms: int
    def __init__(self, process: _Optional[int] = ..., incarnation: _Optional[int] = ..., granted: bool = ..., views: _Optional[_Iterable[_Union[RegistryEntry, _Mapping]]] = ..., change: _Optional[int] = ..., wall_ms: _Optional[int] = ..., has_room: bool = ..., unflushed_ms: _Optional[int] = ..., leaving: bool = ..., down: _Optional[_Iterable[str]] = ..., late: _Optional[_Iterable[str]] = ..., slow: _Optional[_Iterable[str]] = ..., padding: _Optional[bytes] = ..., flush_ms: _Optional[int] = ..., disk_fails: bool = ..., copying: bool = ..., memory_percent: _Optional[int] = ..., calls_crowded: bool = ...) -> None: ...

class Hello(_message.Message):
    __slots__ = ["challenge", "cluster", "map_epoch", "max_key_bytes", "max_payload_bytes", "max_value_bytes", "node", "process", "protocol_version", "registry", "registry_revision", "server_time_ms", "server_version"]
    CHALLENGE_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    MAP_EPOCH_FIELD_NUMBER: _ClassVar[int]
    MAX_KEY_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_PAYLOAD_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_VALUE_BYTES_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_VERSION_FIELD_NUMBER: _ClassVar[int]
    REGISTRY_FIELD_NUMBER: _ClassVar[int]
    REGISTRY_REVISION_FIELD_NUMBER: _ClassVar[int]
    SERVER_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    SERVER_VERSION_FIELD_NUMBER: _ClassVar[int]
    challenge: bytes
    cluster: str
    map_epoch: int
    max_key_bytes: int
    max_payload_bytes: int
    max_value_bytes: int
    node: str
    process: int
    protocol_version: int
    registry: int
    registry_revision: int
    server_time_ms: int
    server_version: str
    def __init__(self, server_time_ms: _Optional[int] = ..., protocol_version: _Optional[int] = ..., max_key_bytes: _Optional[int] = ..., max_value_bytes: _Optional[int] = ..., max_payload_bytes: _Optional[int] = ..., node: _Optional[str] = ..., server_version: _Optional[str] = ..., map_epoch: _Optional[int] = ..., cluster: _Optional[str] = ..., process: _Optional[int] = ..., challenge: _Optional[bytes] = ..., registry: _Optional[int] = ..., registry_revision: _Optional[int] = ...) -> None: ...

class IncrementRequest(_message.Message):
    __slots__ = ["amount", "call", "durability", "key", "limit", "ttl_ms", "view"]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    amount: int
    call: CallId
    durability: Durability
    key: bytes
    limit: int
    ttl_ms: int
    view: int
    def __init__(self, key: _Optional[bytes] = ..., amount: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., durability: _Optional[_Union[Durability, str]] = ..., limit: _Optional[int] = ...) -> None: ...

class IntroduceRequest(_message.Message):
    __slots__ = ["challenge", "cluster", "node", "process", "proof"]
    CHALLENGE_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    PROOF_FIELD_NUMBER: _ClassVar[int]
    challenge: bytes
    cluster: str
    node: str
    process: int
    proof: bytes
    def __init__(self, cluster: _Optional[str] = ..., node: _Optional[str] = ..., process: _Optional[int] = ..., challenge: _Optional[bytes] = ..., proof: _Optional[bytes] = ...) -> None: ...

class IntroduceResponse(_message.Message):
    __slots__ = ["proof"]
    PROOF_FIELD_NUMBER: _ClassVar[int]
    proof: bytes
    def __init__(self, proof: _Optional[bytes] = ...) -> None: ...

class LoadSample(_message.Message):
    __slots__ = ["age_ms", "duration_ms", "median_microseconds", "memory_bytes", "p99_microseconds", "requests"]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    MEDIAN_MICROSECONDS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    P99_MICROSECONDS_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    age_ms: int
    duration_ms: int
    median_microseconds: int
    memory_bytes: int
    p99_microseconds: int
    requests: int
    def __init__(self, age_ms: _Optional[int] = ..., duration_ms: _Optional[int] = ..., requests: _Optional[int] = ..., median_microseconds: _Optional[int] = ..., p99_microseconds: _Optional[int] = ..., memory_bytes: _Optional[int] = ...) -> None: ...

class LockRequest(_message.Message):
    __slots__ = ["call", "durability", "key", "owner", "ticket", "ttl_ms", "view", "wait_ms"]
    CALL_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    TICKET_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    call: CallId
    durability: Durability
    key: bytes
    owner: bytes
    ticket: int
    ttl_ms: int
    view: int
    wait_ms: int
    def __init__(self, key: _Optional[bytes] = ..., owner: _Optional[bytes] = ..., ttl_ms: _Optional[int] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., durability: _Optional[_Union[Durability, str]] = ..., wait_ms: _Optional[int] = ..., ticket: _Optional[int] = ...) -> None: ...

class Member(_message.Message):
    __slots__ = ["address", "incarnation", "node", "port"]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    address: str
    incarnation: int
    node: str
    port: int
    def __init__(self, node: _Optional[str] = ..., address: _Optional[str] = ..., port: _Optional[int] = ..., incarnation: _Optional[int] = ...) -> None: ...

class MemoryPart(_message.Message):
    __slots__ = ["bytes", "name"]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    bytes: int
    name: str
    def __init__(self, name: _Optional[str] = ..., bytes: _Optional[int] = ...) -> None: ...

class PeerStatus(_message.Message):
    __slots__ = ["down", "ended", "heard", "lost", "node", "reached", "unstable"]
    DOWN_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    HEARD_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    REACHED_FIELD_NUMBER: _ClassVar[int]
    UNSTABLE_FIELD_NUMBER: _ClassVar[int]
    down: bool
    ended: bool
    heard: bool
    lost: bool
    node: str
    reached: bool
    unstable: bool
    def __init__(self, node: _Optional[str] = ..., reached: bool = ..., heard: bool = ..., lost: bool = ..., unstable: bool = ..., ended: bool = ..., down: bool = ...) -> None: ...

class ProblemReport(_message.Message):
    __slots__ = ["kind", "nodes", "remedy", "severity", "shards", "subject", "summary"]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    SEVERITY_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    kind: str
    nodes: _containers.RepeatedScalarFieldContainer[str]
    remedy: str
    severity: str
    shards: _containers.RepeatedScalarFieldContainer[int]
    subject: str
    summary: str
    def __init__(self, kind: _Optional[str] = ..., severity: _Optional[str] = ..., subject: _Optional[str] = ..., nodes: _Optional[_Iterable[str]] = ..., shards: _Optional[_Iterable[int]] = ..., summary: _Optional[str] = ..., remedy: _Optional[str] = ...) -> None: ...

class RaiseVersionsRequest(_message.Message):
    __slots__ = ["above", "shard"]
    ABOVE_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    above: int
    shard: int
    def __init__(self, shard: _Optional[int] = ..., above: _Optional[int] = ...) -> None: ...

class RaiseVersionsResponse(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class RecoverRequest(_message.Message):
    __slots__ = ["acknowledged_view", "confirmed", "shard", "without"]
    ACKNOWLEDGED_VIEW_FIELD_NUMBER: _ClassVar[int]
    CONFIRMED_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_FIELD_NUMBER: _ClassVar[int]
    acknowledged_view: int
    confirmed: bool
    shard: int
    without: str
    def __init__(self, shard: _Optional[int] = ..., without: _Optional[str] = ..., confirmed: bool = ..., acknowledged_view: _Optional[int] = ...) -> None: ...

class RecoverResponse(_message.Message):
    __slots__ = ["applies", "message"]
    APPLIES_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    applies: bool
    message: str
    def __init__(self, message: _Optional[str] = ..., applies: bool = ...) -> None: ...

class RegistryEntry(_message.Message):
    __slots__ = ["key", "revision", "value"]
    KEY_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: str
    revision: int
    value: bytes
    def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ..., revision: _Optional[int] = ...) -> None: ...

class ReplicateSetResponse(_message.Message):
    __slots__ = ["durable", "taken"]
    DURABLE_FIELD_NUMBER: _ClassVar[int]
    TAKEN_FIELD_NUMBER: _ClassVar[int]
    durable: bool
    taken: bool
    def __init__(self, taken: bool = ..., durable: bool = ...) -> None: ...

class ScanRequest(_message.Message):
    __slots__ = ["keys_only", "max_page_bytes", "page_token", "prefix"]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    MAX_PAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    keys_only: bool
    max_page_bytes: int
    page_token: bytes
    prefix: bytes
    def __init__(self, prefix: _Optional[bytes] = ..., page_token: _Optional[bytes] = ..., keys_only: bool = ..., max_page_bytes: _Optional[int] = ...) -> None: ...

class ScanResponse(_message.Message):
    __slots__ = ["items", "next_page_token", "next_shard"]
    class Item(_message.Message):
        __slots__ = ["key", "ttl_ms_remaining", "value", "value_bytes", "version"]
        KEY_FIELD_NUMBER: _ClassVar[int]
        TTL_MS_REMAINING_FIELD_NUMBER: _ClassVar[int]
        VALUE_BYTES_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        VERSION_FIELD_NUMBER: _ClassVar[int]
        key: bytes
        ttl_ms_remaining: int
        value: bytes
        value_bytes: int
        version: int
        def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., ttl_ms_remaining: _Optional[int] = ..., version: _Optional[int] = ..., value_bytes: _Optional[int] = ...) -> None: ...
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    NEXT_SHARD_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[ScanResponse.Item]
    next_page_token: bytes
    next_shard: int
    def __init__(self, items: _Optional[_Iterable[_Union[ScanResponse.Item, _Mapping]]] = ..., next_page_token: _Optional[bytes] = ..., next_shard: _Optional[int] = ...) -> None: ...

class SetRequest(_message.Message):
    __slots__ = ["call", "condition", "durability", "keep_ttl", "key", "ttl_ms", "value", "view", "with_old_value", "with_version"]
    CALL_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    KEEP_TTL_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    WITH_OLD_VALUE_FIELD_NUMBER: _ClassVar[int]
    WITH_VERSION_FIELD_NUMBER: _ClassVar[int]
    call: CallId
    condition: Condition
    durability: Durability
    keep_ttl: bool
    key: bytes
    ttl_ms: int
    value: bytes
    view: int
    with_old_value: bool
    with_version: bool
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., ttl_ms: _Optional[int] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., durability: _Optional[_Union[Durability, str]] = ..., condition: _Optional[_Union[Condition, _Mapping]] = ..., with_version: bool = ..., with_old_value: bool = ..., keep_ttl: bool = ...) -> None: ...

class SetResponse(_message.Message):
    __slots__ = ["condition_failed", "value", "version", "was_found"]
    CONDITION_FAILED_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    WAS_FOUND_FIELD_NUMBER: _ClassVar[int]
    condition_failed: bool
    value: bytes
    version: int
    was_found: bool
    def __init__(self, condition_failed: bool = ..., version: _Optional[int] = ..., was_found: bool = ..., value: _Optional[bytes] = ...) -> None: ...

class Settings(_message.Message):
    __slots__ = ["durability", "max_key_bytes", "max_value_bytes", "revision"]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    MAX_KEY_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_VALUE_BYTES_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    durability: Durability
    max_key_bytes: int
    max_value_bytes: int
    revision: int
    def __init__(self, durability: _Optional[_Union[Durability, str]] = ..., max_key_bytes: _Optional[int] = ..., max_value_bytes: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class ShardCopy(_message.Message):
    __slots__ = ["buckets", "part", "since", "view"]
    class Part(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    BUCKETS_FIELD_NUMBER: _ClassVar[int]
    CALLS: ShardCopy.Part
    DIGESTS: ShardCopy.Part
    PART_FIELD_NUMBER: _ClassVar[int]
    RECORDS: ShardCopy.Part
    SINCE_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    buckets: bytes
    part: ShardCopy.Part
    since: int
    view: int
    def __init__(self, part: _Optional[_Union[ShardCopy.Part, str]] = ..., view: _Optional[int] = ..., since: _Optional[int] = ..., buckets: _Optional[bytes] = ...) -> None: ...

class ShardStatus(_message.Message):
    __slots__ = ["awaited", "bytes", "copied_bytes", "copied_keys", "copy_elapsed_ms", "digest", "epoch", "joining", "keys", "members", "shard", "source", "state", "tombstones"]
    AWAITED_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    COPIED_BYTES_FIELD_NUMBER: _ClassVar[int]
    COPIED_KEYS_FIELD_NUMBER: _ClassVar[int]
    COPY_ELAPSED_MS_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    JOINING_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TOMBSTONES_FIELD_NUMBER: _ClassVar[int]
    awaited: _containers.RepeatedScalarFieldContainer[str]
    bytes: int
    copied_bytes: int
    copied_keys: int
    copy_elapsed_ms: int
    digest: int
    epoch: int
    joining: _containers.RepeatedCompositeFieldContainer[Member]
    keys: int
    members: _containers.RepeatedCompositeFieldContainer[Member]
    shard: int
    source: str
    state: ShardState
    tombstones: int
    def __init__(self, shard: _Optional[int] = ..., state: _Optional[_Union[ShardState, str]] = ..., keys: _Optional[int] = ..., bytes: _Optional[int] = ..., tombstones: _Optional[int] = ..., copied_keys: _Optional[int] = ..., copied_bytes: _Optional[int] = ..., source: _Optional[str] = ..., awaited: _Optional[_Iterable[str]] = ..., epoch: _Optional[int] = ..., members: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., copy_elapsed_ms: _Optional[int] = ..., digest: _Optional[int] = ..., joining: _Optional[_Iterable[_Union[Member, _Mapping]]] = ...) -> None: ...

class StoreRequest(_message.Message):
    __slots__ = ["flush", "now_ms", "runs", "views"]
    FLUSH_FIELD_NUMBER: _ClassVar[int]
    NOW_MS_FIELD_NUMBER: _ClassVar[int]
    RUNS_FIELD_NUMBER: _ClassVar[int]
    VIEWS_FIELD_NUMBER: _ClassVar[int]
    flush: bool
    now_ms: int
    runs: bytes
    views: _containers.RepeatedCompositeFieldContainer[RegistryEntry]
    def __init__(self, runs: _Optional[bytes] = ..., now_ms: _Optional[int] = ..., flush: bool = ..., views: _Optional[_Iterable[_Union[RegistryEntry, _Mapping]]] = ...) -> None: ...

class StoreResponse(_message.Message):
    __slots__ = ["positions"]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    positions: bytes
    def __init__(self, positions: _Optional[bytes] = ...) -> None: ...

class TouchRequest(_message.Message):
    __slots__ = ["call", "condition", "durability", "key", "ttl_ms", "view", "with_value"]
    CALL_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    WITH_VALUE_FIELD_NUMBER: _ClassVar[int]
    call: CallId
    condition: Condition
    durability: Durability
    key: bytes
    ttl_ms: int
    view: int
    with_value: bool
    def __init__(self, key: _Optional[bytes] = ..., with_value: bool = ..., ttl_ms: _Optional[int] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., durability: _Optional[_Union[Durability, str]] = ..., condition: _Optional[_Union[Condition, _Mapping]] = ...) -> None: ...

class TransactRequest(_message.Message):
    __slots__ = ["call", "checks", "durability", "otherwise", "then", "view"]
    class Check(_message.Message):
        __slots__ = ["condition", "key"]
        CONDITION_FIELD_NUMBER: _ClassVar[int]
        KEY_FIELD_NUMBER: _ClassVar[int]
        condition: Condition
        key: bytes
        def __init__(self, key: _Optional[bytes] = ..., condition: _Optional[_Union[Condition, _Mapping]] = ...) -> None: ...
    class Operation(_message.Message):
        __slots__ = ["delete", "get", "increment", "set", "touch"]
        DELETE_FIELD_NUMBER: _ClassVar[int]
        GET_FIELD_NUMBER: _ClassVar[int]
        INCREMENT_FIELD_NUMBER: _ClassVar[int]
        SET_FIELD_NUMBER: _ClassVar[int]
        TOUCH_FIELD_NUMBER: _ClassVar[int]
        delete: DeleteRequest
        get: GetRequest
        increment: IncrementRequest
        set: SetRequest
        touch: TouchRequest
        def __init__(self, get: _Optional[_Union[GetRequest, _Mapping]] = ..., set: _Optional[_Union[SetRequest, _Mapping]] = ..., delete: _Optional[_Union[DeleteRequest, _Mapping]] = ..., increment: _Optional[_Union[IncrementRequest, _Mapping]] = ..., touch: _Optional[_Union[TouchRequest, _Mapping]] = ...) -> None: ...
    CALL_FIELD_NUMBER: _ClassVar[int]
    CHECKS_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    OTHERWISE_FIELD_NUMBER: _ClassVar[int]
    THEN_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    call: CallId
    checks: _containers.RepeatedCompositeFieldContainer[TransactRequest.Check]
    durability: Durability
    otherwise: _containers.RepeatedCompositeFieldContainer[TransactRequest.Operation]
    then: _containers.RepeatedCompositeFieldContainer[TransactRequest.Operation]
    view: int
    def __init__(self, checks: _Optional[_Iterable[_Union[TransactRequest.Check, _Mapping]]] = ..., then: _Optional[_Iterable[_Union[TransactRequest.Operation, _Mapping]]] = ..., otherwise: _Optional[_Iterable[_Union[TransactRequest.Operation, _Mapping]]] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., durability: _Optional[_Union[Durability, str]] = ...) -> None: ...

class View(_message.Message):
    __slots__ = ["epoch", "joining", "members", "shard"]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    JOINING_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    joining: _containers.RepeatedCompositeFieldContainer[Member]
    members: _containers.RepeatedCompositeFieldContainer[Member]
    shard: int
    def __init__(self, shard: _Optional[int] = ..., epoch: _Optional[int] = ..., members: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., joining: _Optional[_Iterable[_Union[Member, _Mapping]]] = ...) -> None: ...

class WatchRequest(_message.Message):
    __slots__ = ["after", "cursor", "is_prefix", "key", "wait_ms", "with_existing"]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    IS_PREFIX_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    WITH_EXISTING_FIELD_NUMBER: _ClassVar[int]
    after: int
    cursor: bytes
    is_prefix: bool
    key: bytes
    wait_ms: int
    with_existing: bool
    def __init__(self, key: _Optional[bytes] = ..., is_prefix: bool = ..., cursor: _Optional[bytes] = ..., after: _Optional[int] = ..., with_existing: bool = ..., wait_ms: _Optional[int] = ...) -> None: ...

class WatchResponse(_message.Message):
    __slots__ = ["begin_again", "changes", "cursor", "existing_complete"]
    class Change(_message.Message):
        __slots__ = ["deleted", "key", "ttl_ms_remaining", "value", "version"]
        DELETED_FIELD_NUMBER: _ClassVar[int]
        KEY_FIELD_NUMBER: _ClassVar[int]
        TTL_MS_REMAINING_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        VERSION_FIELD_NUMBER: _ClassVar[int]
        deleted: bool
        key: bytes
        ttl_ms_remaining: int
        value: bytes
        version: int
        def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., ttl_ms_remaining: _Optional[int] = ..., version: _Optional[int] = ..., deleted: bool = ...) -> None: ...
    BEGIN_AGAIN_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    EXISTING_COMPLETE_FIELD_NUMBER: _ClassVar[int]
    begin_again: bool
    changes: _containers.RepeatedCompositeFieldContainer[WatchResponse.Change]
    cursor: bytes
    existing_complete: bool
    def __init__(self, changes: _Optional[_Iterable[_Union[WatchResponse.Change, _Mapping]]] = ..., cursor: _Optional[bytes] = ..., begin_again: bool = ..., existing_complete: bool = ...) -> None: ...

class WriteResponse(_message.Message):
    __slots__ = ["condition_failed", "counter", "results", "ticket", "ttl_ms_remaining", "value", "version", "was_found"]
    CONDITION_FAILED_FIELD_NUMBER: _ClassVar[int]
    COUNTER_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    TICKET_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_REMAINING_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    WAS_FOUND_FIELD_NUMBER: _ClassVar[int]
    condition_failed: bool
    counter: int
    results: _containers.RepeatedCompositeFieldContainer[WriteResponse]
    ticket: int
    ttl_ms_remaining: int
    value: bytes
    version: int
    was_found: bool
    def __init__(self, condition_failed: bool = ..., version: _Optional[int] = ..., was_found: bool = ..., value: _Optional[bytes] = ..., counter: _Optional[int] = ..., ttl_ms_remaining: _Optional[int] = ..., results: _Optional[_Iterable[_Union[WriteResponse, _Mapping]]] = ..., ticket: _Optional[int] = ...) -> None: ...

class Durability(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class ShardState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []
