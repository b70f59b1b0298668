"""frames.json: frames and what they say."""

from encoding import FRAME_TYPES, SCHEMA, header
from numbers_of_the_protocol import REASONS, STATUSES
from other_releases import limits, malformed, tolerated
from peer_frames import samples

MAX_U64, MAX_I64, NOW = str(2**64 - 1), str(2**63 - 1), str(1_700_000_000_000)
EVERY_BYTE = bytes(range(256)).hex()
VERSION = str(31_000_000 << 32 | 7)
CALL = {"client": "81985529216486895", "number": "300", "first_open": "298", "began_ms": NOW}
CONDITIONS = {
    "absent": {"absent": True},
    "present": {"present": True},
    "it has a value": {"value": b"red".hex()},
    "it has the empty value": {"value": ""},
}
VIEW = {
    "shard": 3,
    "epoch": "7",
    "members": [
        {"node": "n1", "address": "127.0.0.1", "port": 9001, "incarnation": "1700000000000000"},
        {"node": "nœud 2", "address": "::1", "port": 65535, "incarnation": MAX_U64},
    ],
    "joining": [{"node": "n3", "address": "10.0.0.3", "port": 9001, "incarnation": "3"}],
}


def frame(name, frame_type, message=None, fields=None, *, flags=0, code=0, request_id=0, auxiliary=0, **meaning):
    payload = SCHEMA.encode(message, fields) if message else b""
    entry = {
        "name": name,
        "bytes": (header(len(payload), FRAME_TYPES[frame_type], flags, code, request_id, auxiliary) + payload).hex(),
    }
    numbers = {"length": len(payload), "type": FRAME_TYPES[frame_type], "flags": flags, "code": code}
    entry |= {"header": {**numbers, "request_id": request_id, "auxiliary": auxiliary}, "frame": frame_type, **meaning}
    return entry | ({"message": message, "fields": fields} if message else {})


def request(name, method, fields, request_id=1, timeout_ms=1000):
    number, message, _ = SCHEMA.methods[method]
    return frame(
        name,
        "REQUEST",
        message,
        fields,
        code=number,
        request_id=request_id,
        auxiliary=timeout_ms,
        method=method,
        timeout_ms=timeout_ms,
    )


def response(name, method, fields, request_id=1, load=0):
    message = SCHEMA.methods[method][2]
    meaning = {"method": method, "status": "OK", "reason": "none", "load": load, "retry_after_ms": 0}
    return frame(name, "RESPONSE", message, fields, request_id=request_id, auxiliary=load, **meaning)


def refusal(name, status, reason, fields, frame_type="RESPONSE", request_id=1, load=0, retry_after_ms=0):
    code = STATUSES.index(status) | next(number for name, number, _ in REASONS if name == reason) << 8
    meaning = {"status": status, "reason": reason}
    if frame_type == "RESPONSE":
        meaning |= {"load": load, "retry_after_ms": retry_after_ms}
    auxiliary = load | retry_after_ms << 16
    return frame(name, frame_type, "Error", fields, code=code, request_id=request_id, auxiliary=auxiliary, **meaning)


def get_frames():
    method = "kv.Kv.Get"
    yield request("get", method, {"key": b"apple".hex()}, request_id=2)
    yield request(
        "get: every field",
        method,
        {"key": EVERY_BYTE, "with_metadata": True, "metadata_only": True, "stale_allowed": True, "view": "7"},
        2**32 - 1,
        2**32 - 1,
    )
    yield request("get: an empty key", method, {}, 0, 0)
    yield request("get: a key of a zero byte", method, {"key": "00"})
    yield response("get: not found", method, {})
    yield response("get: an empty value", method, {"was_found": True})
    yield response("get: found", method, {"value": b"red".hex(), "was_found": True}, load=513)
    yield response(
        "get: every field",
        method,
        {"value": EVERY_BYTE, "was_found": True, "ttl_ms_remaining": MAX_I64, "version": MAX_U64},
        2**32 - 1,
        65535,
    )


def write_frames():
    method = "kv.Kv.Set"
    apple = {"key": b"apple".hex(), "value": b"red".hex()}
    yield request("set", method, {**apple, "ttl_ms": "60000"})
    yield request("set: with a call id", method, {**apple, "view": "7", "call": CALL})
    yield request("set: of a caller that knows no shards", method, {**apple, "call": {"client": "1", "began_ms": NOW}})
    every = {"view": "2", "call": dict.fromkeys(CALL, MAX_U64)}
    every |= {"condition": {"version": MAX_U64}, "with_old_value": True}
    only_set = {"value": EVERY_BYTE, "ttl_ms": MAX_I64, "with_version": True, "keep_ttl": True}
    yield request("set: every field", method, {"key": EVERY_BYTE, **only_set, **every})
    for name, condition in CONDITIONS.items():
        yield request(f"set: if {name}", method, {**apple, "condition": condition})
    yield request("set: a negative TTL", method, {"key": "61", "ttl_ms": "-1"})
    yield request("set: the most negative TTL", method, {"key": "61", "ttl_ms": str(-(2**63))})
    yield request("set: a value of 16,384 bytes", method, {"key": "00ff", "value": "5a" * 16384})
    yield response("set: done", method, {})
    yield response("set: done, with its version", method, {"version": VERSION})
    yield response("set: the key has a value", method, {"condition_failed": True, "version": MAX_U64})
    yield response("set: the key has no value", method, {"condition_failed": True})
    yield response("set: the old value", method, {"was_found": True, "value": EVERY_BYTE})
    method = "kv.Kv.Delete"
    yield request("delete", method, {"key": b"apple".hex()})
    yield request("delete: every field", method, {"key": EVERY_BYTE, **every})
    yield response("delete: there was no value", method, {})
    yield response("delete: done", method, {"was_found": True})
    yield response("delete: another version", method, {"condition_failed": True, "version": VERSION})
    method = "kv.Kv.Run"
    yield request("run", method, {"database": 1, "commands": b"*1\r\n$4\r\nPING\r\n".hex(), "read_only": True})
    yield response("run", method, {"value": b"+PONG\r\n".hex()})
    method = "kv.Kv.Replicate"
    write = SCHEMA.encode("SetRequest", {**apple, "view": "7", "call": CALL, "with_version": True})
    result = SCHEMA.encode("SetResponse", {"version": str(7 << 32 | 2)})
    yield request("replicate", method, {"shard": 3, "write_method": 1, "write": write.hex()})
    yield response("replicate: a receipt", method, {"view": "7", "version": str(7 << 32 | 2), "response": result.hex()})
    yield response("replicate: declined", method, {"view": "8"})
    method = "kv.AdminService.ChangeSettings"
    settings = {"durability": "DURABILITY_LOGGED", "max_key_bytes": 1024, "max_value_bytes": 1 << 20}
    yield request("change settings", method, settings)
    yield response("change settings", method, {**settings, "revision": "7"})
    yield request("get policy", "kv.AdminService.GetPolicy", {})
    yield response("get policy", "kv.AdminService.GetPolicy", {"planned": True, "replicas": 3})
    yield request("change policy: end a pause", "kv.AdminService.ChangePolicy", {"pause_ms": "0"})
    yield response("change policy", "kv.AdminService.ChangePolicy", {"planned": True, "replicas": 3})
    yield request("get plan", "kv.AdminService.GetPlan", {"node": "n2"})
    yield response("get plan: no shard map yet", "kv.AdminService.GetPlan", {"awaited_nodes": 3})
    method = "kv.AdminService.RaiseVersions"
    yield request("raise versions", method, {"shard": 3, "above": VERSION})
    yield response("raise versions", method, {})
    method = "kv.AdminService.RebuildRegistry"
    yield request("rebuild the registry", method, {"confirmed": True})
    yield response("rebuild the registry", method, {"registry": "etcd://10.0.0.1:2379/shardkv"})
    yield request("top", "kv.AdminService.GetTop", {"node": "n2"})
    yield response("top", "kv.AdminService.GetTop", {"record_bytes": "4096"})


def compound_frames():
    named = {"view": "7", "call": CALL}
    method = "kv.Kv.Increment"
    yield request("increment", method, {"key": "6e", "amount": "1"})
    yield request("increment: the limit 0", method, {"key": "6e", "amount": "-1", "limit": "0"})
    extremes = {"amount": str(-(2**63)), "ttl_ms": "60000", "limit": MAX_I64}
    yield request("increment: every field", method, {"key": EVERY_BYTE, **extremes, **named})
    yield response("increment: done", method, {"version": VERSION, "counter": "-3", "ttl_ms_remaining": "59000"})
    yield response("increment: refused", method, {"condition_failed": True, "was_found": True, "counter": MAX_I64})
    method = "kv.Kv.Touch"
    touch = {"key": "61", "with_value": True, "ttl_ms": "60000", "condition": {"value": "62"}}
    yield request("touch: every field", method, {**touch, "slack_ms": "6000", **named})
    yield response("touch: done", method, {"version": VERSION, "was_found": True, "value": "62"})
    method = "kv.Kv.Transact"
    checks = [{"key": "61", "condition": condition} for condition in CONDITIONS.values()]
    then = [{"set": {"key": "61"}}, {"delete": {"key": "62"}}, {"increment": {"key": "6e"}}, {"touch": touch}]
    branches = {"then": then, "otherwise": [{"get": {"key": "61"}}]}
    yield request("transact: every field", method, {"checks": checks, **branches, **named})
    yield response("transact: done", method, {"version": VERSION, "results": [{}, {"was_found": True, "counter": "1"}]})
    method = "kv.Kv.Lock"
    lock = {"key": "61", "owner": b"me".hex(), "ttl_ms": "15000", "wait_ms": 10_000, "ticket": NOW + "000"}
    yield request("lock: every field", method, {**lock, **named})
    yield response("lock: taken by another", method, {"condition_failed": True, "value": "62", "ticket": NOW + "000"})


def listing_frames():
    record = {"key": "61", "value": EVERY_BYTE, "ttl_ms_remaining": "1", "version": VERSION}
    method = "kv.Kv.Scan"
    yield request("scan: all keys", method, {})
    page = {"page_token": "00ff", "keys_only": True, "max_page_bytes": 4096}
    yield request("scan: every field", method, {"prefix": "61", **page})
    items = [{**record, "value_bytes": 256}]
    yield response("scan: a page", method, {"items": items, "next_page_token": "00ff", "next_shard": 3})
    method = "kv.Kv.Watch"
    position = {"cursor": "00ff", "after": VERSION, "with_existing": True}
    yield request("watch: every field", method, {"key": "61", "is_prefix": True, **position, "wait_ms": 20_000})
    changes = [record, {"key": "62", "version": VERSION, "deleted": True}]
    yield response("watch: changes", method, {"changes": changes, "cursor": "00ff"})
    yield response("watch: begin again", method, {"begin_again": True})


def other_frames():
    method = "kv.Kv.GetShardContents"
    yield request("contents: all at once", method, {"shard": 1})
    yield request("contents: a page", method, {"shard": 1048576, "page_token": "00ff61", "max_page_bytes": 2**32 - 1})
    copy = {"part": "PART_CALLS", "view": "7", "since": VERSION, "buckets": "00ff"}
    copy |= {"hash_seed": MAX_U64, "summarize": True, "known": ["1", MAX_U64]}
    yield request("contents: for a server", method, {"shard": 1, "copy": copy})
    values = [
        {"key": "61", "value": b"red".hex(), "ttl_ms_remaining": "1", "version": VERSION},
        {"key": EVERY_BYTE, "version": MAX_U64},
    ]
    yield response("contents: the last page, empty", method, {})
    yield response("contents: a page", method, {"values": values, "next_page_token": "00ff"})
    for_servers = {"horizon": VERSION, "digests": ["1", MAX_U64], "calls": "00ff", "wall_ms": NOW}
    for_servers["summaries"] = [MAX_U64, VERSION]
    tombstone = {"key": "00", "version": VERSION, "deleted": True}
    yield response("contents: for a server", method, {"values": [tombstone], **for_servers})
    method = "kv.AdminService.GetStatus"
    yield request("status", method, {})
    view = {"epoch": "7", "members": VIEW["members"], "joining": VIEW["joining"]}
    shards = [
        {
            "shard": 1,
            "state": "SHARD_STATE_SERVING",
            "keys": "10",
            "bytes": "1000",
            "tombstones": "1",
            "digest": MAX_U64,
        },
        {
            "shard": 2,
            "state": "SHARD_STATE_JOINING",
            "copied_keys": "5",
            "copied_bytes": MAX_U64,
            "source": "n2",
            "copy_elapsed_ms": NOW,
        },
        {"shard": 3, "state": "SHARD_STATE_LEAVING", "keys": MAX_U64, **view},
        {"shard": 4, "state": "SHARD_STATE_WAITING", "awaited": ["n2", "", "n3"]},
        {"shard": 5},
    ]
    node = {
        "node": "n1",
        "server_version": "1.0.0",
        "map_epoch": "7",
        "num_shards": 4,
        "uptime_ms": "1",
        "memory_bytes": "2",
        "memory_limit_bytes": "3",
    }
    yield response(
        "status: every field",
        method,
        {
            **node,
            "shards": shards,
            "map_error": "why – ü",
            "draining": True,
            "cluster": "0123",
            "registry": "/registry",
            "problems": [{"kind": "disk_fails", "severity": "critical", "nodes": ["n1"], "summary": "one"}],
        },
    )
    method = "kv.Kv.GetShardMap"
    yield request("shard map", method, {})
    shard_map = b'{"numShards":1,"nodes":{},"shards":{}}'.hex()
    yield response("shard map", method, {"json": shard_map, "epoch": NOW, "views": [VIEW]})
    method = "kv.Kv.GetView"
    yield request("view", method, {"shard": 3})
    yield response("view", method, VIEW)
    yield response("view: none yet", method, {"shard": 3, "members": VIEW["members"]})
    method = "kv.AdminService.Recover"
    yield request("recover", method, {"shard": 3, "without": "n2", "confirmed": True})
    yield response("recover", method, {"message": "done", "applies": True})
    method = "kv.Kv.Authenticate"
    yield request("authenticate", method, {"token": "shardkv_" + 64 * "7"})
    yield response("authenticate", method, {})
    for method, asked, answered in samples():
        yield request(f"{method}: every field", method, asked)
        yield response(f"{method}: every field", method, answered)


def connection_frames():
    limits = {"max_key_bytes": 65536, "max_value_bytes": 67108864, "max_payload_bytes": 67175424}
    names = {"node": "n1", "server_version": "1.0.0", "map_epoch": "7"}
    names |= {"cluster": "0123", "process": MAX_U64, "challenge": "00ff"}
    yield frame("hello", "HELLO", "Hello", {"server_time_ms": NOW, "protocol_version": 2, **limits, **names})
    yield frame("hello of a server that says nothing", "HELLO", "Hello", {})
    yield frame("cancel", "CANCEL", request_id=7)
    yield frame("ping", "PING", request_id=9)
    yield frame("the answer to a ping", "PING", flags=1, request_id=2**32 - 1)
    yield refusal(
        "goaway: wrong preface", "INVALID_ARGUMENT", "none", {"message": "not ShardKV"}, "GOAWAY", request_id=0
    )
    yield refusal(
        "goaway: shutting down",
        "UNAVAILABLE",
        "draining",
        {"message": "bye", "server_time_ms": NOW},
        "GOAWAY",
        request_id=0,
    )
    yield refusal("goaway: too many connections", "RESOURCE_EXHAUSTED", "overloaded", {}, "GOAWAY", request_id=0)


def refusals():
    for status in STATUSES[1:]:
        yield refusal(f"a refusal: {status}", status, "none", {"message": f"why: {status}", "server_time_ms": NOW})
    for reason, _, status in REASONS[1:]:
        fields = {"message": "why – ü", "server_time_ms": NOW}
        if reason in ("wrongView", "notHosted", "notReady"):
            fields["view"] = VIEW
        if reason == "tooOld":
            fields["call_floor_ms"] = str(int(NOW) + 10_000)
        if reason == "stepRefused":
            fields["refused_step"] = {"in_otherwise": True, "index": 127, "counter": "-3", "ttl_ms_remaining": "59000"}
        yield refusal(f"a refusal: {reason}", status, reason, fields, load=1, retry_after_ms=250)
    yield refusal("a refusal that says nothing", "UNAVAILABLE", "notReady", {}, load=65535, retry_after_ms=65535)
    yield refusal("a refusal with a view without members", "NOT_FOUND", "notHosted", {"view": {"shard": 1}})


def frames():
    encoded = [
        *connection_frames(),
        *get_frames(),
        *write_frames(),
        *compound_frames(),
        *listing_frames(),
        *other_frames(),
        *refusals(),
    ]
    seen = {entry.get("message") for entry in encoded}
    nested = {kind for fields in SCHEMA.messages.values() for _, _, kind, _ in fields}
    # CallerGrant is a part of the envelope between nodes, and never a payload.
    missing = set(SCHEMA.messages) - seen - nested - {"CallerGrant"}
    assert not missing, f"no frame holds {missing}"
    return {
        "preface": b"ShardKV\x02".hex(),
        "frames": encoded,
        "tolerated": tolerated(),
        "malformed": malformed(),
        "limits": limits(),
    }
