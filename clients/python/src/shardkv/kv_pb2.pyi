from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

ABSENT: ShardState
DELETED: RecordKind
DESCRIPTOR: _descriptor.FileDescriptor
DURABLE: Durability
EXPIRED: RecordKind
JOINING: ShardState
LEAVING: ShardState
LIVE: RecordKind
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

class CopyRequest(_message.Message):
    __slots__ = ["buckets", "max_page_bytes", "only_digests", "page_token", "recovered", "shard", "since", "view"]
    BUCKETS_FIELD_NUMBER: _ClassVar[int]
    MAX_PAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    ONLY_DIGESTS_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    RECOVERED_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    buckets: bytes
    max_page_bytes: int
    only_digests: bool
    page_token: bytes
    recovered: bool
    shard: int
    since: int
    view: int
    def __init__(self, shard: _Optional[int] = ..., view: _Optional[int] = ..., page_token: _Optional[bytes] = ..., max_page_bytes: _Optional[int] = ..., recovered: bool = ..., since: _Optional[int] = ..., buckets: _Optional[bytes] = ..., only_digests: bool = ...) -> None: ...

class CopyResponse(_message.Message):
    __slots__ = ["digests", "dropped_time", "next_page_token", "records"]
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    DROPPED_TIME_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    digests: _containers.RepeatedScalarFieldContainer[int]
    dropped_time: int
    next_page_token: bytes
    records: _containers.RepeatedCompositeFieldContainer[Record]
    def __init__(self, records: _Optional[_Iterable[_Union[Record, _Mapping]]] = ..., next_page_token: _Optional[bytes] = ..., dropped_time: _Optional[int] = ..., digests: _Optional[_Iterable[int]] = ...) -> None: ...

class DeleteRequest(_message.Message):
    __slots__ = ["durability", "if_version_time", "if_version_writer", "in_doubt_ms", "key", "version_time", "version_writer", "view"]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_TIME_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_WRITER_FIELD_NUMBER: _ClassVar[int]
    IN_DOUBT_MS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VERSION_TIME_FIELD_NUMBER: _ClassVar[int]
    VERSION_WRITER_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    durability: Durability
    if_version_time: int
    if_version_writer: int
    in_doubt_ms: int
    key: bytes
    version_time: int
    version_writer: int
    view: int
    def __init__(self, key: _Optional[bytes] = ..., view: _Optional[int] = ..., version_time: _Optional[int] = ..., version_writer: _Optional[int] = ..., if_version_time: _Optional[int] = ..., if_version_writer: _Optional[int] = ..., durability: _Optional[_Union[Durability, str]] = ..., in_doubt_ms: _Optional[int] = ...) -> None: ...

class DeleteResponse(_message.Message):
    __slots__ = ["condition_failed", "current_version_time", "current_version_writer"]
    CONDITION_FAILED_FIELD_NUMBER: _ClassVar[int]
    CURRENT_VERSION_TIME_FIELD_NUMBER: _ClassVar[int]
    CURRENT_VERSION_WRITER_FIELD_NUMBER: _ClassVar[int]
    condition_failed: bool
    current_version_time: int
    current_version_writer: int
    def __init__(self, current_version_time: _Optional[int] = ..., current_version_writer: _Optional[int] = ..., condition_failed: bool = ...) -> None: ...

class Error(_message.Message):
    __slots__ = ["message", "server_time_ms", "view"]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    SERVER_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    message: str
    server_time_ms: int
    view: View
    def __init__(self, message: _Optional[str] = ..., server_time_ms: _Optional[int] = ..., view: _Optional[_Union[View, _Mapping]] = ...) -> None: ...

class GetRequest(_message.Message):
    __slots__ = ["key", "metadata_only", "stale_allowed", "with_metadata"]
    KEY_FIELD_NUMBER: _ClassVar[int]
    METADATA_ONLY_FIELD_NUMBER: _ClassVar[int]
    STALE_ALLOWED_FIELD_NUMBER: _ClassVar[int]
    WITH_METADATA_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    metadata_only: bool
    stale_allowed: bool
    with_metadata: bool
    def __init__(self, key: _Optional[bytes] = ..., with_metadata: bool = ..., metadata_only: bool = ..., stale_allowed: bool = ...) -> None: ...

class GetResponse(_message.Message):
    __slots__ = ["expires_at_ms", "kind", "ttl_ms_remaining", "value", "version_time", "version_writer", "was_found"]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_REMAINING_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_TIME_FIELD_NUMBER: _ClassVar[int]
    VERSION_WRITER_FIELD_NUMBER: _ClassVar[int]
    WAS_FOUND_FIELD_NUMBER: _ClassVar[int]
    expires_at_ms: int
    kind: RecordKind
    ttl_ms_remaining: int
    value: bytes
    version_time: int
    version_writer: int
    was_found: bool
    def __init__(self, value: _Optional[bytes] = ..., was_found: bool = ..., ttl_ms_remaining: _Optional[int] = ..., version_time: _Optional[int] = ..., version_writer: _Optional[int] = ..., expires_at_ms: _Optional[int] = ..., kind: _Optional[_Union[RecordKind, str]] = ...) -> None: ...

class GetShardContentsRequest(_message.Message):
    __slots__ = ["max_page_bytes", "page_token", "shard", "with_tombstones"]
    MAX_PAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    WITH_TOMBSTONES_FIELD_NUMBER: _ClassVar[int]
    max_page_bytes: int
    page_token: bytes
    shard: int
    with_tombstones: bool
    def __init__(self, shard: _Optional[int] = ..., page_token: _Optional[bytes] = ..., max_page_bytes: _Optional[int] = ..., with_tombstones: bool = ...) -> None: ...

class GetShardContentsResponse(_message.Message):
    __slots__ = ["next_page_token", "values"]
    class GetShardValue(_message.Message):
        __slots__ = ["expires_at_ms", "key", "kind", "ttl_ms_remaining", "value", "version_time", "version_writer"]
        EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
        KEY_FIELD_NUMBER: _ClassVar[int]
        KIND_FIELD_NUMBER: _ClassVar[int]
        TTL_MS_REMAINING_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        VERSION_TIME_FIELD_NUMBER: _ClassVar[int]
        VERSION_WRITER_FIELD_NUMBER: _ClassVar[int]
        expires_at_ms: int
        key: bytes
        kind: RecordKind
        ttl_ms_remaining: int
        value: bytes
        version_time: int
        version_writer: int
        def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., ttl_ms_remaining: _Optional[int] = ..., version_time: _Optional[int] = ..., version_writer: _Optional[int] = ..., expires_at_ms: _Optional[int] = ..., kind: _Optional[_Union[RecordKind, str]] = ...) -> None: ...
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    next_page_token: bytes
    values: _containers.RepeatedCompositeFieldContainer[GetShardContentsResponse.GetShardValue]
    def __init__(self, values: _Optional[_Iterable[_Union[GetShardContentsResponse.GetShardValue, _Mapping]]] = ..., next_page_token: _Optional[bytes] = ...) -> None: ...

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
    __slots__ = []
    def __init__(self) -> None: ...

class GetStatusResponse(_message.Message):
    __slots__ = ["cluster", "connections", "draining", "map_epoch", "map_error", "memory_bytes", "memory_limit_bytes", "node", "notices", "num_shards", "problems", "registry", "server_version", "shards", "uptime_ms"]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    MAP_EPOCH_FIELD_NUMBER: _ClassVar[int]
    MAP_ERROR_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    MEMORY_LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    NOTICES_FIELD_NUMBER: _ClassVar[int]
    NUM_SHARDS_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    REGISTRY_FIELD_NUMBER: _ClassVar[int]
    SERVER_VERSION_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    UPTIME_MS_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    connections: ConnectionUsage
    draining: bool
    map_epoch: int
    map_error: str
    memory_bytes: int
    memory_limit_bytes: int
    node: str
    notices: _containers.RepeatedScalarFieldContainer[str]
    num_shards: int
    problems: _containers.RepeatedScalarFieldContainer[str]
    registry: str
    server_version: str
    shards: _containers.RepeatedCompositeFieldContainer[ShardStatus]
    uptime_ms: int
    def __init__(self, node: _Optional[str] = ..., server_version: _Optional[str] = ..., map_epoch: _Optional[int] = ..., num_shards: _Optional[int] = ..., uptime_ms: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., memory_limit_bytes: _Optional[int] = ..., shards: _Optional[_Iterable[_Union[ShardStatus, _Mapping]]] = ..., map_error: _Optional[str] = ..., draining: bool = ..., cluster: _Optional[str] = ..., registry: _Optional[str] = ..., problems: _Optional[_Iterable[str]] = ..., connections: _Optional[_Union[ConnectionUsage, _Mapping]] = ..., notices: _Optional[_Iterable[str]] = ...) -> None: ...

class GetViewRequest(_message.Message):
    __slots__ = ["shard"]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    shard: int
    def __init__(self, shard: _Optional[int] = ...) -> None: ...

class HeartbeatRequest(_message.Message):
    __slots__ = ["incarnation", "known_change", "known_process", "node", "process", "wall_ms"]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    KNOWN_CHANGE_FIELD_NUMBER: _ClassVar[int]
    KNOWN_PROCESS_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    WALL_MS_FIELD_NUMBER: _ClassVar[int]
    incarnation: int
    known_change: int
    known_process: int
    node: str
    process: int
    wall_ms: int
    def __init__(self, node: _Optional[str] = ..., process: _Optional[int] = ..., incarnation: _Optional[int] = ..., known_process: _Optional[int] = ..., known_change: _Optional[int] = ..., wall_ms: _Optional[int] = ...) -> None: ...

class HeartbeatResponse(_message.Message):
    __slots__ = ["change", "granted", "has_room", "incarnation", "leaving", "process", "unflushed_ms", "views", "wall_ms"]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    GRANTED_FIELD_NUMBER: _ClassVar[int]
    HAS_ROOM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LEAVING_FIELD_NUMBER: _ClassVar[int]
    PROCESS_FIELD_NUMBER: _ClassVar[int]
    UNFLUSHED_MS_FIELD_NUMBER: _ClassVar[int]
    VIEWS_FIELD_NUMBER: _ClassVar[int]
    WALL_MS_FIELD_NUMBER: _ClassVar[int]
    change: int
    granted: bool
    has_room: bool
    incarnation: int
    leaving: bool
    process: int
    unflushed_ms: int
    views: _containers.RepeatedCompositeFieldContainer[RegistryEntry]
    wall_ms: int
    def __init__(self, process: _Optional[int] = ..., incarnation: _Optional[int] = ..., granted: bool = ..., views: _Optional[_Iterable[_Union[RegistryEntry, _Mapping]]] = ..., change: _Optional[int] = ..., wall_ms: _Optional[int] = ..., has_room: bool = ..., unflushed_ms: _Optional[int] = ..., leaving: bool = ...) -> None: ...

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

class Record(_message.Message):
    __slots__ = ["committed", "expires_at_ms", "key", "kind", "ttl_ms", "value", "version_time", "version_writer"]
    COMMITTED_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_TIME_FIELD_NUMBER: _ClassVar[int]
    VERSION_WRITER_FIELD_NUMBER: _ClassVar[int]
    committed: bool
    expires_at_ms: int
    key: bytes
    kind: RecordKind
    ttl_ms: int
    value: bytes
    version_time: int
    version_writer: int
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., version_time: _Optional[int] = ..., version_writer: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., expires_at_ms: _Optional[int] = ..., kind: _Optional[_Union[RecordKind, str]] = ..., committed: bool = ...) -> None: ...

class RecoverRequest(_message.Message):
    __slots__ = ["confirmed", "shard", "without"]
    CONFIRMED_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_FIELD_NUMBER: _ClassVar[int]
    confirmed: bool
    shard: int
    without: str
    def __init__(self, shard: _Optional[int] = ..., without: _Optional[str] = ..., confirmed: bool = ...) -> None: ...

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

class ResolveRequest(_message.Message):
    __slots__ = ["key", "max_value_bytes", "shard", "view"]
    KEY_FIELD_NUMBER: _ClassVar[int]
    MAX_VALUE_BYTES_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    max_value_bytes: int
    shard: int
    view: int
    def __init__(self, shard: _Optional[int] = ..., view: _Optional[int] = ..., key: _Optional[bytes] = ..., max_value_bytes: _Optional[int] = ...) -> None: ...

class ResolveResponse(_message.Message):
    __slots__ = ["omitted_bytes", "record"]
    OMITTED_BYTES_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    omitted_bytes: int
    record: Record
    def __init__(self, record: _Optional[_Union[Record, _Mapping]] = ..., omitted_bytes: _Optional[int] = ...) -> None: ...

class SetRequest(_message.Message):
    __slots__ = ["durability", "expires_at_ms", "if_absent", "if_version_time", "if_version_writer", "in_doubt_ms", "key", "ttl_ms", "value", "version_time", "version_writer", "view", "with_version"]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    IF_ABSENT_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_TIME_FIELD_NUMBER: _ClassVar[int]
    IF_VERSION_WRITER_FIELD_NUMBER: _ClassVar[int]
    IN_DOUBT_MS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_TIME_FIELD_NUMBER: _ClassVar[int]
    VERSION_WRITER_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    WITH_VERSION_FIELD_NUMBER: _ClassVar[int]
    durability: Durability
    expires_at_ms: int
    if_absent: bool
    if_version_time: int
    if_version_writer: int
    in_doubt_ms: int
    key: bytes
    ttl_ms: int
    value: bytes
    version_time: int
    version_writer: int
    view: int
    with_version: bool
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., ttl_ms: _Optional[int] = ..., view: _Optional[int] = ..., version_time: _Optional[int] = ..., version_writer: _Optional[int] = ..., expires_at_ms: _Optional[int] = ..., if_absent: bool = ..., if_version_time: _Optional[int] = ..., if_version_writer: _Optional[int] = ..., with_version: bool = ..., durability: _Optional[_Union[Durability, str]] = ..., in_doubt_ms: _Optional[int] = ...) -> None: ...

class SetResponse(_message.Message):
    __slots__ = ["condition_failed", "current_version_time", "current_version_writer", "version_time", "version_writer"]
    CONDITION_FAILED_FIELD_NUMBER: _ClassVar[int]
    CURRENT_VERSION_TIME_FIELD_NUMBER: _ClassVar[int]
    CURRENT_VERSION_WRITER_FIELD_NUMBER: _ClassVar[int]
    VERSION_TIME_FIELD_NUMBER: _ClassVar[int]
    VERSION_WRITER_FIELD_NUMBER: _ClassVar[int]
    condition_failed: bool
    current_version_time: int
    current_version_writer: int
    version_time: int
    version_writer: int
    def __init__(self, current_version_time: _Optional[int] = ..., current_version_writer: _Optional[int] = ..., condition_failed: bool = ..., version_time: _Optional[int] = ..., version_writer: _Optional[int] = ...) -> None: ...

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
    __slots__ = ["committed", "durable", "entries"]
    class Committed(_message.Message):
        __slots__ = ["key", "shard", "version_time", "version_writer"]
        KEY_FIELD_NUMBER: _ClassVar[int]
        SHARD_FIELD_NUMBER: _ClassVar[int]
        VERSION_TIME_FIELD_NUMBER: _ClassVar[int]
        VERSION_WRITER_FIELD_NUMBER: _ClassVar[int]
        key: bytes
        shard: int
        version_time: int
        version_writer: int
        def __init__(self, shard: _Optional[int] = ..., key: _Optional[bytes] = ..., version_time: _Optional[int] = ..., version_writer: _Optional[int] = ...) -> None: ...
    class Entry(_message.Message):
        __slots__ = ["record", "shard", "view"]
        RECORD_FIELD_NUMBER: _ClassVar[int]
        SHARD_FIELD_NUMBER: _ClassVar[int]
        VIEW_FIELD_NUMBER: _ClassVar[int]
        record: Record
        shard: int
        view: int
        def __init__(self, shard: _Optional[int] = ..., view: _Optional[int] = ..., record: _Optional[_Union[Record, _Mapping]] = ...) -> None: ...
    COMMITTED_FIELD_NUMBER: _ClassVar[int]
    DURABLE_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    committed: _containers.RepeatedCompositeFieldContainer[StoreRequest.Committed]
    durable: bool
    entries: _containers.RepeatedCompositeFieldContainer[StoreRequest.Entry]
    def __init__(self, entries: _Optional[_Iterable[_Union[StoreRequest.Entry, _Mapping]]] = ..., committed: _Optional[_Iterable[_Union[StoreRequest.Committed, _Mapping]]] = ..., durable: bool = ...) -> None: ...

class StoreResponse(_message.Message):
    __slots__ = ["refused"]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    refused: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, refused: _Optional[_Iterable[int]] = ...) -> None: ...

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

class RecordKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class Durability(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class ShardState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []
