from . import kv_pb2 as _kv_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor
DURABILITY_DURABLE: Durability
DURABILITY_LOGGED: Durability
DURABILITY_MEMORY: Durability
DURABILITY_UNSPECIFIED: Durability
PLACEMENT_MODE_FILE: PlacementMode
PLACEMENT_MODE_PLANNED: PlacementMode
PLACEMENT_MODE_UNSPECIFIED: PlacementMode
RECOVERY_OUTCOME_ALL_LOST: RecoveryOutcome
RECOVERY_OUTCOME_INCOMPLETE_COPY: RecoveryOutcome
RECOVERY_OUTCOME_NOTHING_LOST: RecoveryOutcome
RECOVERY_OUTCOME_OLDER_COPY: RecoveryOutcome
RECOVERY_OUTCOME_RECENT_WRITES_LOST: RecoveryOutcome
RECOVERY_OUTCOME_STILL_WAITS: RecoveryOutcome
RECOVERY_OUTCOME_UNSPECIFIED: RecoveryOutcome
SHARD_STATE_JOINING: ShardState
SHARD_STATE_LEAVING: ShardState
SHARD_STATE_SERVING: ShardState
SHARD_STATE_UNSPECIFIED: ShardState
SHARD_STATE_WAITING: ShardState

class ChangePolicyRequest(_message.Message):
    __slots__ = ["add", "address", "dry_run", "min_members", "mode", "pause_ms", "remove", "replace_after_ms", "replicas", "shard_map", "zone"]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ADD_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    MIN_MEMBERS_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    PAUSE_MS_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    REPLACE_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    SHARD_MAP_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    add: _containers.RepeatedScalarFieldContainer[str]
    address: str
    dry_run: bool
    min_members: int
    mode: PlacementMode
    pause_ms: int
    remove: _containers.RepeatedScalarFieldContainer[str]
    replace_after_ms: int
    replicas: int
    shard_map: str
    zone: str
    def __init__(self, mode: _Optional[_Union[PlacementMode, str]] = ..., replicas: _Optional[int] = ..., min_members: _Optional[int] = ..., replace_after_ms: _Optional[int] = ..., pause_ms: _Optional[int] = ..., remove: _Optional[_Iterable[str]] = ..., add: _Optional[_Iterable[str]] = ..., address: _Optional[str] = ..., zone: _Optional[str] = ..., shard_map: _Optional[str] = ..., dry_run: bool = ...) -> None: ...

class ChangeSettingsRequest(_message.Message):
    __slots__ = ["backup_path", "backup_volume_tight", "continuous_backups", "continuous_backups_ended", "database_limits", "database_slacks", "durability", "first_backup_ms", "format", "last_backup_ms", "max_key_bytes", "max_value_bytes", "protect", "recovery_window_short", "unprotect"]
    BACKUP_PATH_FIELD_NUMBER: _ClassVar[int]
    BACKUP_VOLUME_TIGHT_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_BACKUPS_ENDED_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_BACKUPS_FIELD_NUMBER: _ClassVar[int]
    DATABASE_LIMITS_FIELD_NUMBER: _ClassVar[int]
    DATABASE_SLACKS_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    FIRST_BACKUP_MS_FIELD_NUMBER: _ClassVar[int]
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    LAST_BACKUP_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_KEY_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_VALUE_BYTES_FIELD_NUMBER: _ClassVar[int]
    PROTECT_FIELD_NUMBER: _ClassVar[int]
    RECOVERY_WINDOW_SHORT_FIELD_NUMBER: _ClassVar[int]
    UNPROTECT_FIELD_NUMBER: _ClassVar[int]
    backup_path: str
    backup_volume_tight: bool
    continuous_backups: bool
    continuous_backups_ended: bool
    database_limits: _containers.RepeatedCompositeFieldContainer[DatabaseLimit]
    database_slacks: _containers.RepeatedCompositeFieldContainer[DatabaseSlack]
    durability: Durability
    first_backup_ms: int
    format: int
    last_backup_ms: int
    max_key_bytes: int
    max_value_bytes: int
    protect: _containers.RepeatedScalarFieldContainer[int]
    recovery_window_short: bool
    unprotect: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, durability: _Optional[_Union[Durability, str]] = ..., max_key_bytes: _Optional[int] = ..., max_value_bytes: _Optional[int] = ..., last_backup_ms: _Optional[int] = ..., format: _Optional[int] = ..., database_limits: _Optional[_Iterable[_Union[DatabaseLimit, _Mapping]]] = ..., protect: _Optional[_Iterable[int]] = ..., unprotect: _Optional[_Iterable[int]] = ..., continuous_backups: bool = ..., continuous_backups_ended: bool = ..., first_backup_ms: _Optional[int] = ..., recovery_window_short: bool = ..., backup_volume_tight: bool = ..., database_slacks: _Optional[_Iterable[_Union[DatabaseSlack, _Mapping]]] = ..., backup_path: _Optional[str] = ...) -> None: ...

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

class CrossSlotPipelines(_message.Message):
    __slots__ = ["age_ms", "count", "database", "max_writes"]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    MAX_WRITES_FIELD_NUMBER: _ClassVar[int]
    age_ms: int
    count: int
    database: int
    max_writes: int
    def __init__(self, database: _Optional[int] = ..., count: _Optional[int] = ..., max_writes: _Optional[int] = ..., age_ms: _Optional[int] = ...) -> None: ...

class CrossSlotUse(_message.Message):
    __slots__ = ["age_ms", "command", "count", "database"]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    age_ms: int
    command: str
    count: int
    database: int
    def __init__(self, database: _Optional[int] = ..., count: _Optional[int] = ..., command: _Optional[str] = ..., age_ms: _Optional[int] = ...) -> None: ...

class DatabaseLimit(_message.Message):
    __slots__ = ["bytes", "database"]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    bytes: int
    database: int
    def __init__(self, database: _Optional[int] = ..., bytes: _Optional[int] = ...) -> None: ...

class DatabaseMemory(_message.Message):
    __slots__ = ["bytes", "database", "message_bytes", "script_bytes"]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    SCRIPT_BYTES_FIELD_NUMBER: _ClassVar[int]
    bytes: int
    database: int
    message_bytes: int
    script_bytes: int
    def __init__(self, database: _Optional[int] = ..., bytes: _Optional[int] = ..., message_bytes: _Optional[int] = ..., script_bytes: _Optional[int] = ...) -> None: ...

class DatabaseSlack(_message.Message):
    __slots__ = ["database", "slack_ms"]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    SLACK_MS_FIELD_NUMBER: _ClassVar[int]
    database: int
    slack_ms: int
    def __init__(self, database: _Optional[int] = ..., slack_ms: _Optional[int] = ...) -> None: ...

class EtcdMember(_message.Message):
    __slots__ = ["address", "failure", "id", "is_unlisted", "name"]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    IS_UNLISTED_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    address: str
    failure: str
    id: str
    is_unlisted: bool
    name: str
    def __init__(self, id: _Optional[str] = ..., name: _Optional[str] = ..., address: _Optional[str] = ..., failure: _Optional[str] = ..., is_unlisted: bool = ...) -> None: ...

class EventReport(_message.Message):
    __slots__ = ["age_ms", "count", "details", "duration_ms", "is_ongoing", "kind", "node", "text", "topic"]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    IS_ONGOING_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    age_ms: int
    count: int
    details: str
    duration_ms: int
    is_ongoing: bool
    kind: str
    node: str
    text: str
    topic: str
    def __init__(self, kind: _Optional[str] = ..., node: _Optional[str] = ..., topic: _Optional[str] = ..., text: _Optional[str] = ..., details: _Optional[str] = ..., age_ms: _Optional[int] = ..., duration_ms: _Optional[int] = ..., is_ongoing: bool = ..., count: _Optional[int] = ...) -> None: ...

class GetPlanRequest(_message.Message):
    __slots__ = ["node", "without"]
    NODE_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_FIELD_NUMBER: _ClassVar[int]
    node: str
    without: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, without: _Optional[_Iterable[str]] = ..., node: _Optional[str] = ...) -> None: ...

class GetPlanResponse(_message.Message):
    __slots__ = ["awaited_nodes", "copied_bytes", "copying_replicas", "map_epoch", "moves", "nodes", "notes", "planned", "removal", "serving_replicas", "silent", "summary"]
    AWAITED_NODES_FIELD_NUMBER: _ClassVar[int]
    COPIED_BYTES_FIELD_NUMBER: _ClassVar[int]
    COPYING_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    MAP_EPOCH_FIELD_NUMBER: _ClassVar[int]
    MOVES_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    PLANNED_FIELD_NUMBER: _ClassVar[int]
    REMOVAL_FIELD_NUMBER: _ClassVar[int]
    SERVING_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    SILENT_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    awaited_nodes: int
    copied_bytes: int
    copying_replicas: int
    map_epoch: int
    moves: _containers.RepeatedCompositeFieldContainer[ReplicaMove]
    nodes: _containers.RepeatedScalarFieldContainer[str]
    notes: _containers.RepeatedScalarFieldContainer[str]
    planned: bool
    removal: RemovalReport
    serving_replicas: int
    silent: _containers.RepeatedScalarFieldContainer[str]
    summary: str
    def __init__(self, planned: bool = ..., nodes: _Optional[_Iterable[str]] = ..., awaited_nodes: _Optional[int] = ..., silent: _Optional[_Iterable[str]] = ..., moves: _Optional[_Iterable[_Union[ReplicaMove, _Mapping]]] = ..., summary: _Optional[str] = ..., notes: _Optional[_Iterable[str]] = ..., map_epoch: _Optional[int] = ..., serving_replicas: _Optional[int] = ..., copying_replicas: _Optional[int] = ..., copied_bytes: _Optional[int] = ..., removal: _Optional[_Union[RemovalReport, _Mapping]] = ...) -> None: ...

class GetPolicyRequest(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class GetStatusRequest(_message.Message):
    __slots__ = ["node", "with_details", "with_load"]
    NODE_FIELD_NUMBER: _ClassVar[int]
    WITH_DETAILS_FIELD_NUMBER: _ClassVar[int]
    WITH_LOAD_FIELD_NUMBER: _ClassVar[int]
    node: str
    with_details: bool
    with_load: bool
    def __init__(self, with_load: bool = ..., node: _Optional[str] = ..., with_details: bool = ...) -> None: ...

class GetStatusResponse(_message.Message):
    __slots__ = ["authority_fingerprint", "cluster", "connections", "cross_slot_pipelines", "cross_slot_uses", "databases", "draining", "enforces_layouts", "etcd_members", "events", "has_disk", "host", "is_planned", "layouts", "load", "map_epoch", "map_error", "memory_budget_bytes", "memory_bytes", "memory_limit_bytes", "memory_parts", "node", "num_shards", "peers", "problems", "registry", "reports_lost_ranges", "server_version", "serves_changes", "settings", "shards", "token_uses", "tokens", "uptime_ms", "wall_ms"]
    AUTHORITY_FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    CROSS_SLOT_PIPELINES_FIELD_NUMBER: _ClassVar[int]
    CROSS_SLOT_USES_FIELD_NUMBER: _ClassVar[int]
    DATABASES_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    ENFORCES_LAYOUTS_FIELD_NUMBER: _ClassVar[int]
    ETCD_MEMBERS_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    HAS_DISK_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    IS_PLANNED_FIELD_NUMBER: _ClassVar[int]
    LAYOUTS_FIELD_NUMBER: _ClassVar[int]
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
    REPORTS_LOST_RANGES_FIELD_NUMBER: _ClassVar[int]
    SERVER_VERSION_FIELD_NUMBER: _ClassVar[int]
    SERVES_CHANGES_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    TOKEN_USES_FIELD_NUMBER: _ClassVar[int]
    UPTIME_MS_FIELD_NUMBER: _ClassVar[int]
    WALL_MS_FIELD_NUMBER: _ClassVar[int]
    authority_fingerprint: str
    cluster: str
    connections: ConnectionUsage
    cross_slot_pipelines: _containers.RepeatedCompositeFieldContainer[CrossSlotPipelines]
    cross_slot_uses: _containers.RepeatedCompositeFieldContainer[CrossSlotUse]
    databases: _containers.RepeatedCompositeFieldContainer[DatabaseMemory]
    draining: bool
    enforces_layouts: bool
    etcd_members: _containers.RepeatedCompositeFieldContainer[EtcdMember]
    events: _containers.RepeatedCompositeFieldContainer[EventReport]
    has_disk: bool
    host: HostUsage
    is_planned: bool
    layouts: _containers.RepeatedCompositeFieldContainer[LayoutReport]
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
    reports_lost_ranges: bool
    server_version: str
    serves_changes: bool
    settings: Settings
    shards: _containers.RepeatedCompositeFieldContainer[ShardStatus]
    token_uses: _containers.RepeatedCompositeFieldContainer[TokenUse]
    tokens: TokensInForce
    uptime_ms: int
    wall_ms: int
    def __init__(self, node: _Optional[str] = ..., server_version: _Optional[str] = ..., map_epoch: _Optional[int] = ..., num_shards: _Optional[int] = ..., uptime_ms: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., memory_limit_bytes: _Optional[int] = ..., shards: _Optional[_Iterable[_Union[ShardStatus, _Mapping]]] = ..., map_error: _Optional[str] = ..., draining: bool = ..., cluster: _Optional[str] = ..., registry: _Optional[str] = ..., connections: _Optional[_Union[ConnectionUsage, _Mapping]] = ..., problems: _Optional[_Iterable[_Union[ProblemReport, _Mapping]]] = ..., peers: _Optional[_Iterable[_Union[PeerStatus, _Mapping]]] = ..., load: _Optional[_Iterable[_Union[LoadSample, _Mapping]]] = ..., settings: _Optional[_Union[Settings, _Mapping]] = ..., memory_parts: _Optional[_Iterable[_Union[MemoryPart, _Mapping]]] = ..., memory_budget_bytes: _Optional[int] = ..., is_planned: bool = ..., has_disk: bool = ..., etcd_members: _Optional[_Iterable[_Union[EtcdMember, _Mapping]]] = ..., databases: _Optional[_Iterable[_Union[DatabaseMemory, _Mapping]]] = ..., serves_changes: bool = ..., cross_slot_uses: _Optional[_Iterable[_Union[CrossSlotUse, _Mapping]]] = ..., cross_slot_pipelines: _Optional[_Iterable[_Union[CrossSlotPipelines, _Mapping]]] = ..., tokens: _Optional[_Union[TokensInForce, _Mapping]] = ..., events: _Optional[_Iterable[_Union[EventReport, _Mapping]]] = ..., wall_ms: _Optional[int] = ..., host: _Optional[_Union[HostUsage, _Mapping]] = ..., enforces_layouts: bool = ..., layouts: _Optional[_Iterable[_Union[LayoutReport, _Mapping]]] = ..., reports_lost_ranges: bool = ..., authority_fingerprint: _Optional[str] = ..., token_uses: _Optional[_Iterable[_Union[TokenUse, _Mapping]]] = ...) -> None: ...

class GetTopRequest(_message.Message):
    __slots__ = ["node"]
    NODE_FIELD_NUMBER: _ClassVar[int]
    node: str
    def __init__(self, node: _Optional[str] = ...) -> None: ...

class GetTopResponse(_message.Message):
    __slots__ = ["clients", "failed_scripts", "hides_keys", "keys", "prefixes", "record_bytes", "requests_per_second", "slow_requests"]
    class Client(_message.Message):
        __slots__ = ["address", "loop_share", "requests_per_second", "token"]
        ADDRESS_FIELD_NUMBER: _ClassVar[int]
        LOOP_SHARE_FIELD_NUMBER: _ClassVar[int]
        REQUESTS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
        TOKEN_FIELD_NUMBER: _ClassVar[int]
        address: str
        loop_share: float
        requests_per_second: float
        token: str
        def __init__(self, token: _Optional[str] = ..., address: _Optional[str] = ..., requests_per_second: _Optional[float] = ..., loop_share: _Optional[float] = ...) -> None: ...
    class FailedScript(_message.Message):
        __slots__ = ["key", "limit", "sha"]
        KEY_FIELD_NUMBER: _ClassVar[int]
        LIMIT_FIELD_NUMBER: _ClassVar[int]
        SHA_FIELD_NUMBER: _ClassVar[int]
        key: bytes
        limit: str
        sha: str
        def __init__(self, sha: _Optional[str] = ..., limit: _Optional[str] = ..., key: _Optional[bytes] = ...) -> None: ...
    class Key(_message.Message):
        __slots__ = ["hash", "key", "requests_per_second", "writes_per_second"]
        HASH_FIELD_NUMBER: _ClassVar[int]
        KEY_FIELD_NUMBER: _ClassVar[int]
        REQUESTS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
        WRITES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
        hash: int
        key: bytes
        requests_per_second: float
        writes_per_second: float
        def __init__(self, key: _Optional[bytes] = ..., hash: _Optional[int] = ..., requests_per_second: _Optional[float] = ..., writes_per_second: _Optional[float] = ...) -> None: ...
    class Prefix(_message.Message):
        __slots__ = ["bytes", "prefix"]
        BYTES_FIELD_NUMBER: _ClassVar[int]
        PREFIX_FIELD_NUMBER: _ClassVar[int]
        bytes: int
        prefix: bytes
        def __init__(self, prefix: _Optional[bytes] = ..., bytes: _Optional[int] = ...) -> None: ...
    class SlowRequest(_message.Message):
        __slots__ = ["address", "age_ms", "duration_ms", "key", "method", "token", "waited_for"]
        ADDRESS_FIELD_NUMBER: _ClassVar[int]
        AGE_MS_FIELD_NUMBER: _ClassVar[int]
        DURATION_MS_FIELD_NUMBER: _ClassVar[int]
        KEY_FIELD_NUMBER: _ClassVar[int]
        METHOD_FIELD_NUMBER: _ClassVar[int]
        TOKEN_FIELD_NUMBER: _ClassVar[int]
        WAITED_FOR_FIELD_NUMBER: _ClassVar[int]
        address: str
        age_ms: int
        duration_ms: int
        key: bytes
        method: str
        token: str
        waited_for: str
        def __init__(self, method: _Optional[str] = ..., key: _Optional[bytes] = ..., token: _Optional[str] = ..., address: _Optional[str] = ..., age_ms: _Optional[int] = ..., duration_ms: _Optional[int] = ..., waited_for: _Optional[str] = ...) -> None: ...
    CLIENTS_FIELD_NUMBER: _ClassVar[int]
    FAILED_SCRIPTS_FIELD_NUMBER: _ClassVar[int]
    HIDES_KEYS_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    PREFIXES_FIELD_NUMBER: _ClassVar[int]
    RECORD_BYTES_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    SLOW_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    clients: _containers.RepeatedCompositeFieldContainer[GetTopResponse.Client]
    failed_scripts: _containers.RepeatedCompositeFieldContainer[GetTopResponse.FailedScript]
    hides_keys: bool
    keys: _containers.RepeatedCompositeFieldContainer[GetTopResponse.Key]
    prefixes: _containers.RepeatedCompositeFieldContainer[GetTopResponse.Prefix]
    record_bytes: int
    requests_per_second: float
    slow_requests: _containers.RepeatedCompositeFieldContainer[GetTopResponse.SlowRequest]
    def __init__(self, requests_per_second: _Optional[float] = ..., keys: _Optional[_Iterable[_Union[GetTopResponse.Key, _Mapping]]] = ..., clients: _Optional[_Iterable[_Union[GetTopResponse.Client, _Mapping]]] = ..., record_bytes: _Optional[int] = ..., prefixes: _Optional[_Iterable[_Union[GetTopResponse.Prefix, _Mapping]]] = ..., slow_requests: _Optional[_Iterable[_Union[GetTopResponse.SlowRequest, _Mapping]]] = ..., failed_scripts: _Optional[_Iterable[_Union[GetTopResponse.FailedScript, _Mapping]]] = ..., hides_keys: bool = ...) -> None: ...

class HostUsage(_message.Message):
    __slots__ = ["busy_percent", "disk_bytes", "disk_free_bytes", "flush_microseconds"]
    BUSY_PERCENT_FIELD_NUMBER: _ClassVar[int]
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    FLUSH_MICROSECONDS_FIELD_NUMBER: _ClassVar[int]
    busy_percent: int
    disk_bytes: int
    disk_free_bytes: int
    flush_microseconds: int
    def __init__(self, disk_bytes: _Optional[int] = ..., disk_free_bytes: _Optional[int] = ..., flush_microseconds: _Optional[int] = ..., busy_percent: _Optional[int] = ...) -> None: ...

class LayoutReport(_message.Message):
    __slots__ = ["database", "is_settled", "is_sharded", "slot_keys", "unsharded_keys"]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    IS_SETTLED_FIELD_NUMBER: _ClassVar[int]
    IS_SHARDED_FIELD_NUMBER: _ClassVar[int]
    SLOT_KEYS_FIELD_NUMBER: _ClassVar[int]
    UNSHARDED_KEYS_FIELD_NUMBER: _ClassVar[int]
    database: int
    is_settled: bool
    is_sharded: bool
    slot_keys: int
    unsharded_keys: int
    def __init__(self, database: _Optional[int] = ..., is_settled: bool = ..., is_sharded: bool = ..., unsharded_keys: _Optional[int] = ..., slot_keys: _Optional[int] = ...) -> None: ...

class LoadSample(_message.Message):
    __slots__ = ["age_ms", "duration_ms", "median_microseconds", "memory_bytes", "p99_microseconds", "ports", "requests"]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    MEDIAN_MICROSECONDS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    P99_MICROSECONDS_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    age_ms: int
    duration_ms: int
    median_microseconds: int
    memory_bytes: int
    p99_microseconds: int
    ports: _containers.RepeatedCompositeFieldContainer[PortLoad]
    requests: int
    def __init__(self, age_ms: _Optional[int] = ..., duration_ms: _Optional[int] = ..., requests: _Optional[int] = ..., median_microseconds: _Optional[int] = ..., p99_microseconds: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., ports: _Optional[_Iterable[_Union[PortLoad, _Mapping]]] = ...) -> None: ...

class LostRange(_message.Message):
    __slots__ = ["is_reported", "position", "repaired_in", "repaired_through", "view"]
    IS_REPORTED_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    REPAIRED_IN_FIELD_NUMBER: _ClassVar[int]
    REPAIRED_THROUGH_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    is_reported: bool
    position: int
    repaired_in: int
    repaired_through: int
    view: int
    def __init__(self, position: _Optional[int] = ..., view: _Optional[int] = ..., repaired_in: _Optional[int] = ..., is_reported: bool = ..., repaired_through: _Optional[int] = ...) -> None: ...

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

class Policy(_message.Message):
    __slots__ = ["min_members", "paused_ms", "planned", "removed", "replace_after_ms", "replicas", "shard_map", "shards"]
    MIN_MEMBERS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_MS_FIELD_NUMBER: _ClassVar[int]
    PLANNED_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    REPLACE_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    SHARD_MAP_FIELD_NUMBER: _ClassVar[int]
    min_members: int
    paused_ms: int
    planned: bool
    removed: _containers.RepeatedScalarFieldContainer[str]
    replace_after_ms: int
    replicas: int
    shard_map: str
    shards: int
    def __init__(self, planned: bool = ..., shards: _Optional[int] = ..., replicas: _Optional[int] = ..., min_members: _Optional[int] = ..., replace_after_ms: _Optional[int] = ..., paused_ms: _Optional[int] = ..., removed: _Optional[_Iterable[str]] = ..., shard_map: _Optional[str] = ...) -> None: ...

class PortLoad(_message.Message):
    __slots__ = ["code", "failed", "median_microseconds", "p99_microseconds", "port", "refused", "requests"]
    CODE_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    MEDIAN_MICROSECONDS_FIELD_NUMBER: _ClassVar[int]
    P99_MICROSECONDS_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    code: str
    failed: int
    median_microseconds: int
    p99_microseconds: int
    port: str
    refused: int
    requests: int
    def __init__(self, port: _Optional[str] = ..., requests: _Optional[int] = ..., failed: _Optional[int] = ..., refused: _Optional[int] = ..., code: _Optional[str] = ..., median_microseconds: _Optional[int] = ..., p99_microseconds: _Optional[int] = ...) -> None: ...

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
    __slots__ = ["above", "begins_restore", "last_loss", "repaired", "shard"]
    ABOVE_FIELD_NUMBER: _ClassVar[int]
    BEGINS_RESTORE_FIELD_NUMBER: _ClassVar[int]
    LAST_LOSS_FIELD_NUMBER: _ClassVar[int]
    REPAIRED_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    above: int
    begins_restore: bool
    last_loss: int
    repaired: _containers.RepeatedCompositeFieldContainer[LostRange]
    shard: int
    def __init__(self, shard: _Optional[int] = ..., above: _Optional[int] = ..., repaired: _Optional[_Iterable[_Union[LostRange, _Mapping]]] = ..., last_loss: _Optional[int] = ..., begins_restore: bool = ...) -> None: ...

class RaiseVersionsResponse(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class RebuildRegistryRequest(_message.Message):
    __slots__ = ["addresses", "confirmed", "without"]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    CONFIRMED_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_FIELD_NUMBER: _ClassVar[int]
    addresses: _containers.RepeatedScalarFieldContainer[str]
    confirmed: bool
    without: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, without: _Optional[_Iterable[str]] = ..., confirmed: bool = ..., addresses: _Optional[_Iterable[str]] = ...) -> None: ...

class RebuildRegistryResponse(_message.Message):
    __slots__ = ["doubtful_shards", "nodes", "registry"]
    DOUBTFUL_SHARDS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    REGISTRY_FIELD_NUMBER: _ClassVar[int]
    doubtful_shards: _containers.RepeatedScalarFieldContainer[int]
    nodes: _containers.RepeatedScalarFieldContainer[str]
    registry: str
    def __init__(self, registry: _Optional[str] = ..., nodes: _Optional[_Iterable[str]] = ..., doubtful_shards: _Optional[_Iterable[int]] = ...) -> None: ...

class RecoverRequest(_message.Message):
    __slots__ = ["acknowledged_view", "confirmed", "node", "shard", "without", "without_disks"]
    ACKNOWLEDGED_VIEW_FIELD_NUMBER: _ClassVar[int]
    CONFIRMED_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_DISKS_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_FIELD_NUMBER: _ClassVar[int]
    acknowledged_view: int
    confirmed: bool
    node: str
    shard: int
    without: str
    without_disks: bool
    def __init__(self, shard: _Optional[int] = ..., without: _Optional[str] = ..., confirmed: bool = ..., acknowledged_view: _Optional[int] = ..., without_disks: bool = ..., node: _Optional[str] = ...) -> None: ...

class RecoverResponse(_message.Message):
    __slots__ = ["applies", "message", "outcome"]
    APPLIES_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    applies: bool
    message: str
    outcome: RecoveryOutcome
    def __init__(self, message: _Optional[str] = ..., applies: bool = ..., outcome: _Optional[_Union[RecoveryOutcome, str]] = ...) -> None: ...

class RemovalReport(_message.Message):
    __slots__ = ["in_force", "last_copies", "obstacles", "refusal", "replicas_left"]
    IN_FORCE_FIELD_NUMBER: _ClassVar[int]
    LAST_COPIES_FIELD_NUMBER: _ClassVar[int]
    OBSTACLES_FIELD_NUMBER: _ClassVar[int]
    REFUSAL_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_LEFT_FIELD_NUMBER: _ClassVar[int]
    in_force: bool
    last_copies: _containers.RepeatedScalarFieldContainer[int]
    obstacles: _containers.RepeatedScalarFieldContainer[str]
    refusal: str
    replicas_left: int
    def __init__(self, in_force: bool = ..., refusal: _Optional[str] = ..., replicas_left: _Optional[int] = ..., obstacles: _Optional[_Iterable[str]] = ..., last_copies: _Optional[_Iterable[int]] = ...) -> None: ...

class ReplicaMove(_message.Message):
    __slots__ = ["shard", "source", "target"]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    shard: int
    source: str
    target: str
    def __init__(self, shard: _Optional[int] = ..., source: _Optional[str] = ..., target: _Optional[str] = ...) -> None: ...

class Settings(_message.Message):
    __slots__ = ["backup_volume_tight", "continuous_backups", "database_limits", "database_slacks", "durability", "first_backup_ms", "format", "last_backup_ms", "max_key_bytes", "max_value_bytes", "nodes_ignoring_layouts", "protected_databases", "recovery_window_short", "revision", "sharded_databases"]
    BACKUP_VOLUME_TIGHT_FIELD_NUMBER: _ClassVar[int]
    CONTINUOUS_BACKUPS_FIELD_NUMBER: _ClassVar[int]
    DATABASE_LIMITS_FIELD_NUMBER: _ClassVar[int]
    DATABASE_SLACKS_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    FIRST_BACKUP_MS_FIELD_NUMBER: _ClassVar[int]
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    LAST_BACKUP_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_KEY_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_VALUE_BYTES_FIELD_NUMBER: _ClassVar[int]
    NODES_IGNORING_LAYOUTS_FIELD_NUMBER: _ClassVar[int]
    PROTECTED_DATABASES_FIELD_NUMBER: _ClassVar[int]
    RECOVERY_WINDOW_SHORT_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SHARDED_DATABASES_FIELD_NUMBER: _ClassVar[int]
    backup_volume_tight: bool
    continuous_backups: bool
    database_limits: _containers.RepeatedCompositeFieldContainer[DatabaseLimit]
    database_slacks: _containers.RepeatedCompositeFieldContainer[DatabaseSlack]
    durability: Durability
    first_backup_ms: int
    format: int
    last_backup_ms: int
    max_key_bytes: int
    max_value_bytes: int
    nodes_ignoring_layouts: _containers.RepeatedScalarFieldContainer[str]
    protected_databases: _containers.RepeatedScalarFieldContainer[int]
    recovery_window_short: bool
    revision: int
    sharded_databases: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, durability: _Optional[_Union[Durability, str]] = ..., max_key_bytes: _Optional[int] = ..., max_value_bytes: _Optional[int] = ..., revision: _Optional[int] = ..., last_backup_ms: _Optional[int] = ..., format: _Optional[int] = ..., database_limits: _Optional[_Iterable[_Union[DatabaseLimit, _Mapping]]] = ..., protected_databases: _Optional[_Iterable[int]] = ..., continuous_backups: bool = ..., first_backup_ms: _Optional[int] = ..., recovery_window_short: bool = ..., sharded_databases: _Optional[_Iterable[int]] = ..., nodes_ignoring_layouts: _Optional[_Iterable[str]] = ..., backup_volume_tight: bool = ..., database_slacks: _Optional[_Iterable[_Union[DatabaseSlack, _Mapping]]] = ...) -> None: ...

class ShardStatus(_message.Message):
    __slots__ = ["awaited", "bytes", "copied_bytes", "copied_keys", "copy_elapsed_ms", "copy_remaining_ms", "digest", "epoch", "ids_refused_ms", "joining", "keys", "last_version", "lost_ranges", "members", "shard", "source", "state", "tombstones"]
    AWAITED_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    COPIED_BYTES_FIELD_NUMBER: _ClassVar[int]
    COPIED_KEYS_FIELD_NUMBER: _ClassVar[int]
    COPY_ELAPSED_MS_FIELD_NUMBER: _ClassVar[int]
    COPY_REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    IDS_REFUSED_MS_FIELD_NUMBER: _ClassVar[int]
    JOINING_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    LAST_VERSION_FIELD_NUMBER: _ClassVar[int]
    LOST_RANGES_FIELD_NUMBER: _ClassVar[int]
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
    copy_remaining_ms: int
    digest: int
    epoch: int
    ids_refused_ms: int
    joining: _containers.RepeatedCompositeFieldContainer[_kv_pb2.Member]
    keys: int
    last_version: int
    lost_ranges: _containers.RepeatedCompositeFieldContainer[LostRange]
    members: _containers.RepeatedCompositeFieldContainer[_kv_pb2.Member]
    shard: int
    source: str
    state: ShardState
    tombstones: int
    def __init__(self, shard: _Optional[int] = ..., state: _Optional[_Union[ShardState, str]] = ..., keys: _Optional[int] = ..., bytes: _Optional[int] = ..., tombstones: _Optional[int] = ..., copied_keys: _Optional[int] = ..., copied_bytes: _Optional[int] = ..., source: _Optional[str] = ..., awaited: _Optional[_Iterable[str]] = ..., epoch: _Optional[int] = ..., members: _Optional[_Iterable[_Union[_kv_pb2.Member, _Mapping]]] = ..., copy_elapsed_ms: _Optional[int] = ..., digest: _Optional[int] = ..., joining: _Optional[_Iterable[_Union[_kv_pb2.Member, _Mapping]]] = ..., ids_refused_ms: _Optional[int] = ..., last_version: _Optional[int] = ..., copy_remaining_ms: _Optional[int] = ..., lost_ranges: _Optional[_Iterable[_Union[LostRange, _Mapping]]] = ...) -> None: ...

class TokenUse(_message.Message):
    __slots__ = ["age_ms", "connections", "credential", "is_revoked"]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    CREDENTIAL_FIELD_NUMBER: _ClassVar[int]
    IS_REVOKED_FIELD_NUMBER: _ClassVar[int]
    age_ms: int
    connections: int
    credential: int
    is_revoked: bool
    def __init__(self, credential: _Optional[int] = ..., age_ms: _Optional[int] = ..., connections: _Optional[int] = ..., is_revoked: bool = ...) -> None: ...

class TokensInForce(_message.Message):
    __slots__ = ["fingerprint", "is_new"]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    IS_NEW_FIELD_NUMBER: _ClassVar[int]
    fingerprint: str
    is_new: bool
    def __init__(self, fingerprint: _Optional[str] = ..., is_new: bool = ...) -> None: ...

class ShardState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class Durability(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class PlacementMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class RecoveryOutcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []
