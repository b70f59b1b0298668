"""Parses the .proto files, and gives each type and field its form in Swift.

The rules, so that a new field or message needs no entry in the tables below:
- A name becomes camel case, with `ms` written out. int32 and uint32 become Int. A field of a message type is optional.
- A fixed64 that is called `version`, or ends in `_version`, is a Version.
- A oneof is an optional enum. A oneof with one field is that field, as an optional.
- A request belongs to the first method that takes it. A stream is not of the native port.
"""

import re
import sys
from dataclasses import dataclass, field

from swift_text import block

TYPE_NAMES = {
    "Condition": "WriteCondition",
    "Durability": "DurabilityLevel",
    "Error": "ErrorDetails",
    "GetShardContentsResponse.GetShardValue": "ShardValue",
    "Member": "View.Member",
    "Policy": "PolicyReport",
    "RegistryEntry": "HeartbeatResponse.ViewEntry",
    "Settings": "SettingsReport",
    "StoreRequest": "AppendEntriesRequest",
    "StoreResponse": "AppendEntriesResponse",
    "WriteResponse": "MutationResponse",
}
# Messages without a generated type. CallID is written by hand, and has `.none` in place of nil.
NOT_GENERATED = {"CallId": "CallID", "SetResponse": "MutationResponse", "DeleteResponse": "MutationResponse"}
# Two words are an argument's label and its name.
FIELD_NAMES = {
    "ChangePolicyRequest.dry_run": "isDryRun",
    "Error.call_floor_ms": "callCutoffMilliseconds",
    "GatherResponse.now_ms": "now",
    "GetPlanResponse.planned": "isPlanned",
    "GetPositionsResponse.Position.mixed": "isInconsistent",
    "GetShardContentsResponse.gap": "isGap",
    "GetShardContentsResponse.horizon": "purgeVersion",
    "GetStatusResponse.draining": "isDraining",
    "GetStatusResponse.num_shards": "shardCount",
    "HeartbeatResponse.copying": "isCopying",
    "HeartbeatRequest.frequent": "isFrequent",
    "HeartbeatResponse.granted": "isGranted",
    "HeartbeatResponse.leaving": "isLeaving",
    "HeartbeatResponse.unreached": "isUnreached",
    "HeartbeatResponse.disk_nearly_full": "isDiskNearlyFull",
    "PeerStatus.ended": "hasEnded",
    "PeerStatus.down": "isDown",
    "PeerStatus.heard": "isHeard",
    "PeerStatus.lost": "isLost",
    "PeerStatus.reached": "isReached",
    "PeerStatus.unstable": "isUnstable",
    "Policy.planned": "isPlanned",
    "RebuildRegistryRequest.confirmed": "isConfirmed",
    "RecoverRequest.confirmed": "isConfirmed",
    "RecoverRequest.node": "recipient",
    "RecoverRequest.without": "without node",
    "RecoverResponse.message": "text",
    "RefusedStep.in_otherwise": "isInOtherwise",
    "RemovalReport.in_force": "isInForce",
    "ShardStatus.epoch": "view",
    "StoreRequest.now_ms": "now",
    "StoreRequest.runs": "batches",
    "View.epoch": "number",
    "ScanResponse.in_sequence": "isInSequence",
    "WatchResponse.existing_complete": "isExistingComplete",
    "WriteResponse.condition_failed": "isConditionFailed",
}
# What an omitted enum field means.
CASE_NAMES = {
    "DURABILITY_UNSPECIFIED": "sameLevel",
    "PART_UNSPECIFIED": "records",
    "PLACEMENT_MODE_UNSPECIFIED": "sameMode",
    "RECOVERY_OUTCOME_UNSPECIFIED": "noRecovery",
    "SHARD_STATE_UNSPECIFIED": "absent",
}
FIELD_TYPES = {
    "ConnectionUsage.bytes": "Int",
    "ConnectionUsage.ended_for_memory": "Int",
    "ConnectionUsage.limit_bytes": "Int",
    "ConnectionUsage.turned_away": "Int",
    "DatabaseLimit.bytes": "Int",
    "DatabaseMemory.bytes": "Int",
    "DatabaseMemory.message_bytes": "Int",
    "DatabaseMemory.script_bytes": "Int",
    "GatherRequest.after": "Version",
    "GetShardContentsRequest.since": "Version",
    "GetShardContentsResponse.horizon": "Version",
    "GetShardContentsResponse.position": "Version",
    "GetStatusResponse.memory_budget_bytes": "Int",
    "Hello.protocol_version": "UInt32",
    "LostRange.position": "Version",
    "LostRange.repaired_through": "Version",
    "Member.port": "UInt16",
    "MemoryPart.bytes": "Int",
    "RaiseVersionsRequest.above": "Version",
    "ShardCopy.since": "Version",
    "ShardStatus.last_version": "Version",
    "WatchRequest.after": "Version",
}
# For each type of number: its type in C, as Swift names it, and the most bytes that it takes.
NUMBERS = {
    "int32": ("Int32", 10),
    "sint32": ("Int32", 5),
    "uint32": ("UInt32", 5),
    "fixed32": ("UInt32", 4),
    "int64": ("Int64", 10),
    "sint64": ("Int64", 10),
    "uint64": ("UInt64", 10),
    "fixed64": ("UInt64", 8),
    "sfixed64": ("Int64", 8),
    "double": ("Double", 8),
}
TAG_BYTES = 2
LENGTH_BYTES = 5
WORDS = {"ms": "Milliseconds", "ttl": "TTL", "id": "ID"}
# protoc-c appends an underscore to these names, and Swift needs backticks around those.
C_KEYWORDS = {"auto", "class", "default", "delete", "long", "new", "operator", "private", "public", "register", "short"}
SWIFT_KEYWORDS = {"class", "default", "in", "internal", "operator", "private", "protocol", "public", "repeat", "where"}
MESSAGE_ANNOTATIONS = {"size=small", "size=medium", "size=large"}
FIELD_ANNOTATIONS = {"per_attempt", "key", "value"}


@dataclass
class Statement:
    """A statement of the file: its words, the comments above and behind it, and the statements between its braces."""

    words: list[str]
    comment: list[str]
    path: str = ""
    annotations: list[str] = field(default_factory=list)
    body: list["Statement"] = field(default_factory=list)

    def children(self, keyword):
        return [child for child in self.body if child.words[0] == keyword]

    def documentation(self):
        return ["/" + line for line in self.comment]

    def setting(self, name):
        """The value of the annotation `name=value`, or None unless there is exactly one."""
        values = [word.partition("=")[2] for word in self.annotations if word.startswith(name + "=")]
        return values[0] if len(values) == 1 else None

    def check_annotations(self, name, known):
        for word in self.annotations:
            require(word in known, f"{name} has the unknown annotation '{word}'; there are {', '.join(sorted(known))}")


@dataclass
class Kind:
    """How a value travels. In the three expressions, `{}` stands for the value."""

    swift: str
    default: str
    from_c: str
    to_c: str
    fixed_bytes: int
    more_bytes: str = ""
    message: Statement | None = None


def require(condition, message):
    if not condition:
        sys.exit(f"error: {message}")


def parse(text):
    """Returns the file as one statement, and its messages and enums by their full names."""
    stack, words, comment, types = [Statement([], [])], [], [], {}
    for token in re.findall(r'//.*|"[^"]*"|[\w.]+|[{;](?: *//.*)?|[}<]', text):
        if token.startswith("//"):
            comment.append(token)
        elif token == "<":
            sys.exit("error: a message has a map, which has no Swift form; use a repeated message")
        elif token == "}":
            stack.pop()
        elif token[0] in "{;":
            statement = Statement(words, comment, stack[-1].path, token.partition("//")[2].split())
            stack[-1].body.append(statement)
            if token[0] == "{":
                stack.append(statement)
                if words[0] in ("message", "enum"):
                    statement.path = f"{statement.path}.{words[1]}".lstrip(".")
                    types[statement.path] = statement
            words, comment = [], []
        else:
            words.append(token)
    return stack[0], types


def snake(name):
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", name).lower()


def camel(name):
    first, *others = name.lower().split("_")
    name = first + "".join(WORDS.get(word, word.capitalize()) for word in others)
    return f"`{name}`" if name in SWIFT_KEYWORDS else name


def case_name(enum, value):
    name = value.words[0]
    return CASE_NAMES.get(name) or camel(name.removeprefix(snake(enum.words[1]).upper() + "_"))


def type_name(path):
    parent, _, name = path.rpartition(".")
    return TYPE_NAMES.get(path) or NOT_GENERATED.get(path) or (f"{type_name(parent)}.{name}" if parent else name)


def c_type(path):
    return "Kv__" + path.replace(".", "__")


def c_function(path, name):
    return "__".join(["kv", *map(snake, path.split(".")), name])


class Field:
    """A field of a message. `read` and `write` convert it from and to the C struct, which is called `message`."""

    def __init__(self, statement, types):
        self.documentation = statement.documentation()
        self.is_repeated = statement.words[0] == "repeated"
        proto_type, name, self.number = statement.words[self.is_repeated :][:3]
        path = f"{statement.path}.{name}"
        statement.check_annotations(path, FIELD_ANNOTATIONS)
        self.path, self.proto_type = path, proto_type
        self.is_per_attempt = "per_attempt" in statement.annotations
        roles = [word for word in [*statement.annotations, name] if word in ("key", "value")]
        self.role = roles[0] if roles and proto_type == "bytes" else None
        self.parameter = FIELD_NAMES.get(path, camel(name))
        self.name = self.parameter.split()[-1]
        self.c_name = name + "_" * (name in C_KEYWORDS)
        self.kind = self.find_kind(proto_type, path, types)
        self.is_optional = self.kind.default == "nil" and not self.is_repeated
        self.swift = f"[{self.kind.swift}]" if self.is_repeated else self.kind.swift + "?" * self.is_optional
        self.default = "[]" if self.is_repeated else self.kind.default

    @staticmethod
    def find_kind(proto_type, path, types):
        if proto_type in NUMBERS:
            c, size = NUMBERS[proto_type]
            is_version = proto_type == "fixed64" and re.search(r"[._]version$", path)
            swift = FIELD_TYPES.get(path, "Version" if is_version else "Int" if c.endswith("32") else c)
            if swift == "Version":
                return Kind(swift, ".none", "Version(rawValue: {})", "{}.rawValue", size)
            if swift == c:
                return Kind(swift, "0", "{}", "{}", size)
            return Kind(swift, "0", swift + "(clamping: {})", c + "(clamping: {})", size)
        if proto_type == "bool":
            return Kind("Bool", "false", "{} != 0", "{} ? 1 : 0", 1)
        if proto_type == "bytes":
            return Kind("[UInt8]", "[]", "[UInt8]({}.view)", "arena.bytes({})", LENGTH_BYTES, "{}.count")
        if proto_type == "string":
            return Kind("String", '""', "String(cString: {}!)", "arena.text({})", LENGTH_BYTES, "{}.utf8.count")
        # The innermost scope that has the name.
        scopes = path.split(".")
        names = [".".join([*scopes[:depth], proto_type]) for depth in reversed(range(len(scopes)))]
        found = next((types[name] for name in names if name in types), None)
        if not found:
            sys.exit(f"error: {path} has the type {proto_type}, which has no Swift form; add it to NUMBERS")
        swift = type_name(found.path)
        if found.words[0] == "enum":
            first = "." + case_name(found, found.body[0])
            return Kind(swift, first, swift + "({})", c_type(found.path) + "(UInt32({}.rawValue))", 2)
        stored = ("{}.stored(in: &arena)", LENGTH_BYTES, "{}.maxEncodedBytes")
        if swift == "CallID":
            return Kind(swift, ".none", "CallID({})", *stored)
        return Kind(swift, "nil", swift + "({}!.pointee)", *stored, message=found)

    def declarations(self):
        return []

    def read(self):
        source, convert = f"message.{self.c_name}", self.kind.from_c.format
        if self.is_repeated:
            elements = f"UnsafeBufferPointer(start: {source}, count: message.n_{self.c_name})"
            return [f"self.{self.name} = {elements}.map {{ {convert('$0')} }}"]
        return [f"self.{self.name} = " + f"{source} == nil ? nil : " * self.is_optional + convert(source)]

    def write(self):
        target, value, convert = f"message.{self.c_name}", f"self.{self.name}", self.kind.to_c.format
        if self.is_repeated:
            return [
                f"message.n_{self.c_name} = {value}.count",
                f"{target} = arena.list({value}) {{ element, arena in {convert('element')} }}",
            ]
        return [f"{target} = {convert(value + '?' * self.is_optional)}"]

    def size(self):
        """The bytes that the field may always take, and the statements that add the others to `count`."""
        value, fixed, more = f"self.{self.name}", TAG_BYTES + self.kind.fixed_bytes, self.kind.more_bytes.format
        if self.is_repeated:
            lines = [f"for element in {value} {{ count += {more('element')} }}"] if self.kind.more_bytes else []
            return TAG_BYTES + LENGTH_BYTES, [f"count += {fixed} * {value}.count", *lines]
        if self.is_optional:
            return fixed, [f"count += {more(value + '?')} ?? 0"]
        return fixed, [f"count += {more(value)}"] if self.kind.more_bytes else []


class OneOf:
    """A oneof, which is one property in Swift. It has the attributes and methods of a Field."""

    def __init__(self, statement, types):
        self.fields = [Field(child, types) for child in statement.body]
        self.c_case = f"message.{statement.words[1]}_case"
        self.is_enum = len(self.fields) > 1
        self.default = "nil"
        if self.is_enum:
            self.documentation, self.name = statement.documentation(), camel(statement.words[1])
            self.swift = self.name[0].upper() + self.name[1:] + "?"
        else:
            only = self.fields[0]
            self.documentation, self.name, self.swift = only.documentation, only.name, only.kind.swift + "?"
        self.parameter = self.name

    def case(self, member):
        return f".{member.name}" if self.is_enum else ".some"

    def declarations(self):
        cases = [line for f in self.fields for line in [*f.documentation, f"case {f.name}({f.kind.swift})"]]
        return [*block(f"package enum {self.swift[:-1]}: Sendable, Hashable", cases), ""] if self.is_enum else []

    def read(self):
        cases = [
            f"case {f.number}: self.{self.name} = {self.case(f)}({f.kind.from_c.format('message.' + f.c_name)})"
            for f in self.fields
        ]
        return [f"switch {self.c_case}.rawValue {{", *cases, f"default: self.{self.name} = nil", "}"]

    def write(self):
        lines = []
        for f in self.fields:
            body = [f"{self.c_case} = .init({f.number})", f"message.{f.c_name} = {f.kind.to_c.format('value')}"]
            lines += block(f"if case {self.case(f)}(let value) = self.{self.name}", body)
        return lines

    def size(self):
        lines = [
            f"if case {self.case(f)}(let value) = self.{self.name} {{ count += {f.kind.more_bytes.format('value')} }}"
            for f in self.fields
            if f.kind.more_bytes
        ]
        return TAG_BYTES + max(f.kind.fixed_bytes for f in self.fields), lines


def members_of(statement, types):
    return [
        OneOf(child, types) if child.words[0] == "oneof" else Field(child, types)
        for child in statement.body
        if child.words[0] not in ("message", "enum", "reserved", "option")
    ]


def fields_of(statement, types):
    return [f for member in members_of(statement, types) for f in getattr(member, "fields", [member])]
