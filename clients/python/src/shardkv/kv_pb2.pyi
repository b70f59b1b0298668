from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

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

class DeleteRequest(_message.Message):
    __slots__ = ["call", "condition", "key", "request_id", "view", "with_old_value"]
    CALL_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    WITH_OLD_VALUE_FIELD_NUMBER: _ClassVar[int]
    call: CallId
    condition: Condition
    key: bytes
    request_id: str
    view: int
    with_old_value: bool
    def __init__(self, key: _Optional[bytes] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., condition: _Optional[_Union[Condition, _Mapping]] = ..., with_old_value: bool = ..., request_id: _Optional[str] = ...) -> None: ...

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
    __slots__ = ["call_floor_ms", "message", "refused_for_ms", "refused_step", "server_time_ms", "view"]
    CALL_FLOOR_MS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FOR_MS_FIELD_NUMBER: _ClassVar[int]
    REFUSED_STEP_FIELD_NUMBER: _ClassVar[int]
    SERVER_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    call_floor_ms: int
    message: str
    refused_for_ms: int
    refused_step: RefusedStep
    server_time_ms: int
    view: View
    def __init__(self, message: _Optional[str] = ..., server_time_ms: _Optional[int] = ..., view: _Optional[_Union[View, _Mapping]] = ..., call_floor_ms: _Optional[int] = ..., refused_step: _Optional[_Union[RefusedStep, _Mapping]] = ..., refused_for_ms: _Optional[int] = ...) -> None: ...

class GetRequest(_message.Message):
    __slots__ = ["any_layout", "key", "metadata_only", "stale_allowed", "view", "with_metadata"]
    ANY_LAYOUT_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    METADATA_ONLY_FIELD_NUMBER: _ClassVar[int]
    STALE_ALLOWED_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    WITH_METADATA_FIELD_NUMBER: _ClassVar[int]
    any_layout: bool
    key: bytes
    metadata_only: bool
    stale_allowed: bool
    view: int
    with_metadata: bool
    def __init__(self, key: _Optional[bytes] = ..., with_metadata: bool = ..., metadata_only: bool = ..., stale_allowed: bool = ..., view: _Optional[int] = ..., any_layout: bool = ...) -> None: ...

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
    __slots__ = ["copy", "max_page_bytes", "page_token", "shard", "since", "snapshot", "stale_allowed"]
    COPY_FIELD_NUMBER: _ClassVar[int]
    MAX_PAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    STALE_ALLOWED_FIELD_NUMBER: _ClassVar[int]
    copy: ShardCopy
    max_page_bytes: int
    page_token: bytes
    shard: int
    since: int
    snapshot: bool
    stale_allowed: bool
    def __init__(self, shard: _Optional[int] = ..., page_token: _Optional[bytes] = ..., max_page_bytes: _Optional[int] = ..., copy: _Optional[_Union[ShardCopy, _Mapping]] = ..., snapshot: bool = ..., stale_allowed: bool = ..., since: _Optional[int] = ...) -> None: ...

class GetShardContentsResponse(_message.Message):
    __slots__ = ["calls", "digests", "gap", "horizon", "next_page_token", "position", "summaries", "values", "wall_ms"]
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
    GAP_FIELD_NUMBER: _ClassVar[int]
    HORIZON_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    SUMMARIES_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    WALL_MS_FIELD_NUMBER: _ClassVar[int]
    calls: bytes
    digests: _containers.RepeatedScalarFieldContainer[int]
    gap: bool
    horizon: int
    next_page_token: bytes
    position: int
    summaries: _containers.RepeatedScalarFieldContainer[int]
    values: _containers.RepeatedCompositeFieldContainer[GetShardContentsResponse.GetShardValue]
    wall_ms: int
    def __init__(self, values: _Optional[_Iterable[_Union[GetShardContentsResponse.GetShardValue, _Mapping]]] = ..., next_page_token: _Optional[bytes] = ..., horizon: _Optional[int] = ..., digests: _Optional[_Iterable[int]] = ..., calls: _Optional[bytes] = ..., wall_ms: _Optional[int] = ..., summaries: _Optional[_Iterable[int]] = ..., position: _Optional[int] = ..., gap: bool = ...) -> None: ...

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

class GetViewRequest(_message.Message):
    __slots__ = ["shard"]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    shard: int
    def __init__(self, shard: _Optional[int] = ...) -> None: ...

class Hello(_message.Message):
    __slots__ = ["challenge", "cluster", "lineage", "map_epoch", "max_key_bytes", "max_payload_bytes", "max_value_bytes", "node", "process", "protocol_version", "registry", "registry_revision", "server_time_ms", "server_version"]
    CHALLENGE_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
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
    lineage: int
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
    def __init__(self, server_time_ms: _Optional[int] = ..., protocol_version: _Optional[int] = ..., max_key_bytes: _Optional[int] = ..., max_value_bytes: _Optional[int] = ..., max_payload_bytes: _Optional[int] = ..., node: _Optional[str] = ..., server_version: _Optional[str] = ..., map_epoch: _Optional[int] = ..., cluster: _Optional[str] = ..., process: _Optional[int] = ..., challenge: _Optional[bytes] = ..., registry: _Optional[int] = ..., registry_revision: _Optional[int] = ..., lineage: _Optional[int] = ...) -> None: ...

class IncrementRequest(_message.Message):
    __slots__ = ["amount", "call", "key", "limit", "request_id", "ttl_ms", "view", "zero_allowed"]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    ZERO_ALLOWED_FIELD_NUMBER: _ClassVar[int]
    amount: int
    call: CallId
    key: bytes
    limit: int
    request_id: str
    ttl_ms: int
    view: int
    zero_allowed: bool
    def __init__(self, key: _Optional[bytes] = ..., amount: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., limit: _Optional[int] = ..., request_id: _Optional[str] = ..., zero_allowed: bool = ...) -> None: ...

class LockRequest(_message.Message):
    __slots__ = ["age_ms", "call", "key", "owner", "request_id", "ticket", "ttl_ms", "view", "wait_ms"]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    TICKET_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    age_ms: int
    call: CallId
    key: bytes
    owner: bytes
    request_id: str
    ticket: int
    ttl_ms: int
    view: int
    wait_ms: int
    def __init__(self, key: _Optional[bytes] = ..., owner: _Optional[bytes] = ..., ttl_ms: _Optional[int] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., wait_ms: _Optional[int] = ..., ticket: _Optional[int] = ..., request_id: _Optional[str] = ..., age_ms: _Optional[int] = ...) -> None: ...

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

class Receipt(_message.Message):
    __slots__ = ["response", "version", "view"]
    RESPONSE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    response: bytes
    version: int
    view: int
    def __init__(self, view: _Optional[int] = ..., version: _Optional[int] = ..., response: _Optional[bytes] = ...) -> None: ...

class RefusedStep(_message.Message):
    __slots__ = ["counter", "in_otherwise", "index", "ttl_ms_remaining"]
    COUNTER_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    IN_OTHERWISE_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_REMAINING_FIELD_NUMBER: _ClassVar[int]
    counter: int
    in_otherwise: bool
    index: int
    ttl_ms_remaining: int
    def __init__(self, in_otherwise: bool = ..., index: _Optional[int] = ..., counter: _Optional[int] = ..., ttl_ms_remaining: _Optional[int] = ...) -> None: ...

class ReplicateRequest(_message.Message):
    __slots__ = ["shard", "write", "write_method"]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    WRITE_FIELD_NUMBER: _ClassVar[int]
    WRITE_METHOD_FIELD_NUMBER: _ClassVar[int]
    shard: int
    write: bytes
    write_method: int
    def __init__(self, shard: _Optional[int] = ..., write_method: _Optional[int] = ..., write: _Optional[bytes] = ...) -> None: ...

class RunRequest(_message.Message):
    __slots__ = ["atomic", "attempt", "call", "client_host", "commands", "database", "partition", "read_only", "request_id", "resp3", "transaction_sizes", "view", "watch_version", "watched", "with_version"]
    class Attempt(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    class WatchedKey(_message.Message):
        __slots__ = ["key", "version"]
        KEY_FIELD_NUMBER: _ClassVar[int]
        VERSION_FIELD_NUMBER: _ClassVar[int]
        key: bytes
        version: int
        def __init__(self, key: _Optional[bytes] = ..., version: _Optional[int] = ...) -> None: ...
    ATOMIC_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIRST: RunRequest.Attempt
    ATTEMPT_RELAYED: RunRequest.Attempt
    ATTEMPT_RETRY: RunRequest.Attempt
    ATTEMPT_UNSPECIFIED: RunRequest.Attempt
    CALL_FIELD_NUMBER: _ClassVar[int]
    CLIENT_HOST_FIELD_NUMBER: _ClassVar[int]
    COMMANDS_FIELD_NUMBER: _ClassVar[int]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    RESP3_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_SIZES_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    WATCHED_FIELD_NUMBER: _ClassVar[int]
    WATCH_VERSION_FIELD_NUMBER: _ClassVar[int]
    WITH_VERSION_FIELD_NUMBER: _ClassVar[int]
    atomic: bool
    attempt: RunRequest.Attempt
    call: CallId
    client_host: str
    commands: bytes
    database: int
    partition: int
    read_only: bool
    request_id: str
    resp3: bool
    transaction_sizes: _containers.RepeatedScalarFieldContainer[int]
    view: int
    watch_version: int
    watched: _containers.RepeatedCompositeFieldContainer[RunRequest.WatchedKey]
    with_version: bool
    def __init__(self, database: _Optional[int] = ..., commands: _Optional[bytes] = ..., partition: _Optional[int] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., request_id: _Optional[str] = ..., resp3: bool = ..., atomic: bool = ..., read_only: bool = ..., with_version: bool = ..., watched: _Optional[_Iterable[_Union[RunRequest.WatchedKey, _Mapping]]] = ..., transaction_sizes: _Optional[_Iterable[int]] = ..., client_host: _Optional[str] = ..., watch_version: _Optional[int] = ..., attempt: _Optional[_Union[RunRequest.Attempt, str]] = ...) -> None: ...

class ScanRequest(_message.Message):
    __slots__ = ["any_layout", "begins_deletion", "keys_only", "max_page_bytes", "name_prefix", "page_token", "prefix", "redis_type", "with_deleted"]
    ANY_LAYOUT_FIELD_NUMBER: _ClassVar[int]
    BEGINS_DELETION_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    MAX_PAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    NAME_PREFIX_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    REDIS_TYPE_FIELD_NUMBER: _ClassVar[int]
    WITH_DELETED_FIELD_NUMBER: _ClassVar[int]
    any_layout: bool
    begins_deletion: bool
    keys_only: bool
    max_page_bytes: int
    name_prefix: bytes
    page_token: bytes
    prefix: bytes
    redis_type: str
    with_deleted: bool
    def __init__(self, prefix: _Optional[bytes] = ..., page_token: _Optional[bytes] = ..., keys_only: bool = ..., max_page_bytes: _Optional[int] = ..., begins_deletion: bool = ..., name_prefix: _Optional[bytes] = ..., any_layout: bool = ..., with_deleted: bool = ..., redis_type: _Optional[str] = ...) -> None: ...

class ScanResponse(_message.Message):
    __slots__ = ["in_sequence", "items", "next_page_token", "next_shard"]
    class Item(_message.Message):
        __slots__ = ["deleted", "key", "ttl_ms_remaining", "value", "value_bytes", "version"]
        DELETED_FIELD_NUMBER: _ClassVar[int]
        KEY_FIELD_NUMBER: _ClassVar[int]
        TTL_MS_REMAINING_FIELD_NUMBER: _ClassVar[int]
        VALUE_BYTES_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        VERSION_FIELD_NUMBER: _ClassVar[int]
        deleted: bool
        key: bytes
        ttl_ms_remaining: int
        value: bytes
        value_bytes: int
        version: int
        def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., ttl_ms_remaining: _Optional[int] = ..., version: _Optional[int] = ..., value_bytes: _Optional[int] = ..., deleted: bool = ...) -> None: ...
    IN_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    NEXT_SHARD_FIELD_NUMBER: _ClassVar[int]
    in_sequence: bool
    items: _containers.RepeatedCompositeFieldContainer[ScanResponse.Item]
    next_page_token: bytes
    next_shard: int
    def __init__(self, items: _Optional[_Iterable[_Union[ScanResponse.Item, _Mapping]]] = ..., next_page_token: _Optional[bytes] = ..., next_shard: _Optional[int] = ..., in_sequence: bool = ...) -> None: ...

class SetRequest(_message.Message):
    __slots__ = ["call", "condition", "keep_ttl", "key", "request_id", "ttl_ms", "value", "view", "with_old_value", "with_version"]
    CALL_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    KEEP_TTL_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    WITH_OLD_VALUE_FIELD_NUMBER: _ClassVar[int]
    WITH_VERSION_FIELD_NUMBER: _ClassVar[int]
    call: CallId
    condition: Condition
    keep_ttl: bool
    key: bytes
    request_id: str
    ttl_ms: int
    value: bytes
    view: int
    with_old_value: bool
    with_version: bool
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., ttl_ms: _Optional[int] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., condition: _Optional[_Union[Condition, _Mapping]] = ..., with_version: bool = ..., with_old_value: bool = ..., keep_ttl: bool = ..., request_id: _Optional[str] = ...) -> None: ...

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

class ShardCopy(_message.Message):
    __slots__ = ["buckets", "hash_seed", "known", "part", "since", "summarize", "view"]
    class Part(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    BUCKETS_FIELD_NUMBER: _ClassVar[int]
    HASH_SEED_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    PART_CALLS: ShardCopy.Part
    PART_DIGESTS: ShardCopy.Part
    PART_FIELD_NUMBER: _ClassVar[int]
    PART_UNSPECIFIED: ShardCopy.Part
    SINCE_FIELD_NUMBER: _ClassVar[int]
    SUMMARIZE_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    buckets: bytes
    hash_seed: int
    known: _containers.RepeatedScalarFieldContainer[int]
    part: ShardCopy.Part
    since: int
    summarize: bool
    view: int
    def __init__(self, part: _Optional[_Union[ShardCopy.Part, str]] = ..., view: _Optional[int] = ..., since: _Optional[int] = ..., buckets: _Optional[bytes] = ..., hash_seed: _Optional[int] = ..., summarize: bool = ..., known: _Optional[_Iterable[int]] = ...) -> None: ...

class TouchRequest(_message.Message):
    __slots__ = ["call", "condition", "key", "persist", "request_id", "slack_ms", "ttl_ms", "view", "with_value"]
    CALL_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    PERSIST_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SLACK_MS_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    WITH_VALUE_FIELD_NUMBER: _ClassVar[int]
    call: CallId
    condition: Condition
    key: bytes
    persist: bool
    request_id: str
    slack_ms: int
    ttl_ms: int
    view: int
    with_value: bool
    def __init__(self, key: _Optional[bytes] = ..., with_value: bool = ..., ttl_ms: _Optional[int] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., condition: _Optional[_Union[Condition, _Mapping]] = ..., request_id: _Optional[str] = ..., persist: bool = ..., slack_ms: _Optional[int] = ...) -> None: ...

class TransactRequest(_message.Message):
    __slots__ = ["any_layout", "call", "checks", "otherwise", "request_id", "then", "view"]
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
    ANY_LAYOUT_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    CHECKS_FIELD_NUMBER: _ClassVar[int]
    OTHERWISE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    THEN_FIELD_NUMBER: _ClassVar[int]
    VIEW_FIELD_NUMBER: _ClassVar[int]
    any_layout: bool
    call: CallId
    checks: _containers.RepeatedCompositeFieldContainer[TransactRequest.Check]
    otherwise: _containers.RepeatedCompositeFieldContainer[TransactRequest.Operation]
    request_id: str
    then: _containers.RepeatedCompositeFieldContainer[TransactRequest.Operation]
    view: int
    def __init__(self, checks: _Optional[_Iterable[_Union[TransactRequest.Check, _Mapping]]] = ..., then: _Optional[_Iterable[_Union[TransactRequest.Operation, _Mapping]]] = ..., otherwise: _Optional[_Iterable[_Union[TransactRequest.Operation, _Mapping]]] = ..., view: _Optional[int] = ..., call: _Optional[_Union[CallId, _Mapping]] = ..., request_id: _Optional[str] = ..., any_layout: bool = ...) -> None: ...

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
    __slots__ = ["after", "cursor", "is_prefix", "key", "name_prefix", "wait_ms", "with_existing"]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    IS_PREFIX_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    NAME_PREFIX_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    WITH_EXISTING_FIELD_NUMBER: _ClassVar[int]
    after: int
    cursor: bytes
    is_prefix: bool
    key: bytes
    name_prefix: bytes
    wait_ms: int
    with_existing: bool
    def __init__(self, key: _Optional[bytes] = ..., is_prefix: bool = ..., cursor: _Optional[bytes] = ..., after: _Optional[int] = ..., with_existing: bool = ..., wait_ms: _Optional[int] = ..., name_prefix: _Optional[bytes] = ...) -> None: ...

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
