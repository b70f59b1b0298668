"""The calls of the native port, and the checks of their annotations.

Annotations tell a server all about a call besides its meaning. They are the words of a comment at the end of a line, so
protoc needs no import for them.

Behind an rpc stand its number and:
- needs=: nothing, token (any known caller), read, write, administer, or membership (a server of the cluster).
- cost=: simple (little beyond its bytes; answered in batches), short (answered alone), or long (answered in steps).
- writes: the primary of its key's shard executes it as one entry. It names its keys.
- names_keys: the request names all keys that it uses, so a token that is limited to prefixes may send it.
- waits: a healthy node may hold it for seconds.
- audited: it goes to the audit log, as every call that needs administer does.
- members_only: a server without tokens accepts it only from members of its cluster.
Behind the brace of a request that is neither simple nor a write:
- size=: small (the default), medium or large; see ColdMethod.Size.
Behind a field:
- per_attempt: it may differ between the attempts of one write, so the request's digest omits it.
- key or value: what a bytes field holds, unless that is its name. A write must declare this for each bytes field.
"""

import re

from schema import camel, fields_of, require, snake, type_name

NEEDS = {
    "nothing": ".nothing",
    "token": ".anyPermission",
    "read": ".permission(.read)",
    "write": ".permission(.write)",
    "administer": ".permission(.administer)",
    "membership": ".membership",
}
COSTS = ("simple", "short", "long")
CALL_ANNOTATIONS = {"writes", "names_keys", "waits", "audited", "members_only"}
CALL_ANNOTATIONS |= {f"needs={need}" for need in NEEDS} | {f"cost={cost}" for cost in COSTS}
# A service of their own decodes these writes when it executes them, and checks the permission for each of their keys.
SELF_CHECKED_WRITES = {"Run"}
# The keys of these calls are those of the write that they carry.
CARRIERS = {"Replicate"}
# These calls keep their released names only in the protocol and in the metrics.
SWIFT_NAMES = {"Store": "AppendEntries"}
# The numbers from here to 0x01ff are those of peer.proto.
FIRST_PEER_NUMBER = 0x100


class Call:
    """An rpc of the native port. Creating one checks its annotations."""

    def __init__(self, service, rpc, types):
        _, self.name, request, _, self.response = rpc.words
        self.full_name = f"kv.{service.words[1]}.{self.name}"
        self.case = camel(snake(SWIFT_NAMES.get(self.name, self.name)))
        self.request = types[request]
        number = rpc.annotations.pop(0) if rpc.annotations else ""
        self.needs, self.cost = rpc.setting("needs"), rpc.setting("cost")
        require(
            re.fullmatch("0x0[01][0-9a-f]{2}", number) and self.needs and self.cost,
            f"the rpc {self.name} lacks annotations: end its line with an unused number below 0x0200, its permission "
            f"and its cost, such as // 0x0019 needs=write cost=simple writes. calls.py lists them all",
        )
        rpc.check_annotations(f"the rpc {self.name}", CALL_ANNOTATIONS)
        self.number, self.flags = int(number, 16), set(rpc.annotations)
        self.writes = "writes" in self.flags
        self.names_keys = self.writes or "names_keys" in self.flags
        self.is_hot = self.writes or self.cost == "simple"
        self.is_batched_write = self.writes and self.name not in SELF_CHECKED_WRITES
        self.parts = parts_of(self.request, types)
        if self.writes:
            self.check_write(types)
        if self.names_keys and self.name not in CARRIERS:
            self.check_keys(types)

    def check_write(self, types):
        own = {f.c_name: f for f in fields_of(self.request, types)}
        require(
            all(name in own and own[name].is_per_attempt for name in ("view", "call", "request_id")),
            f"{self.request.path} needs the fields view, call and request_id of SetRequest, each with // per_attempt",
        )
        require(type_name(self.response) == "MutationResponse", f"the write {self.name} must return WriteResponse")
        require(self.cost != "long", f"the write {self.name} is executed in one step, so it cannot have cost=long")
        require(self.needs == "write" or not self.is_batched_write, f"the write {self.name} must have needs=write")
        for f in (f for part in self.parts for f in fields_of(part, types) if f.proto_type == "bytes"):
            require(f.role, f"{f.path} is a part of a write, so it needs the annotation // key or // value")

    def check_keys(self, types):
        require(self.needs in ("read", "write"), f"{self.name} names its keys, so it needs read or write")
        require(has_keys(self.request, types), f"{self.name} names its keys, but its request has no field with // key")
        is_flat = not any(has_keys(part, types) for part in self.parts[1:])
        require(self.is_hot or is_flat, f"the keys of {self.name} must be fields of the request itself")


def calls_of(file, types):
    """The calls of all services, in the order of the files."""
    calls = [
        Call(service, rpc, types)
        for service in file.children("service")
        for rpc in service.children("rpc")
        if "stream" not in rpc.words
    ]
    for call in calls:
        first = next(other for other in calls if other.number == call.number)
        require(first is call, f"{first.name} and {call.name} have the same number")
    return calls


def parts_of(statement, types):
    """A message and all messages that it may contain, each once."""
    parts = [statement]
    for part in parts:
        for f in fields_of(part, types):
            if f.kind.message and f.kind.message not in parts:
                parts.append(f.kind.message)
    return parts


def has_keys(statement, types):
    return any(f.role == "key" for part in parts_of(statement, types) for f in fields_of(part, types))
