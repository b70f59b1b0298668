"""The tables of methods, and the enums of decoded requests."""

from calls import FIRST_PEER_NUMBER, NEEDS, has_keys
from schema import fields_of, type_name
from swift_text import block, indented, member, switch

# The Swift names of the fields that a forwarding node sets.
ATTEMPT_FIELDS = ("view", "call", "clientHost", "attempt")


def method_switch(calls, value, default, subject="rawValue"):
    """A switch on a method's number. `value` gives each call's result, or None for the default."""
    cases = [f"case 0x{call.number:04X}: {value(call)}  // {call.name}" for call in calls if value(call)]
    return switch(subject, cases, default)


def method_test(calls, test):
    return method_switch(calls, lambda call: "true" if test(call) else None, "false")


def methods(calls):
    lines = []
    for call in calls:
        lines += [
            f"/// `{call.full_name}`.",
            f"@inlinable public static var {call.case}: Method {{ Method(rawValue: 0x{call.number:04X}) }}",
        ]
    lines += [
        "",
        "/// Every method with its full name, in the order of their numbers.",
        "package static let all: [(method: Method, name: String)] = [",
        *indented(f'(.{call.case}, "{call.full_name}"),' for call in sorted(calls, key=lambda call: call.number)),
        "]",
    ]
    return block("extension Method", lines)


def request_conformance(call):
    lines = [
        f"package typealias Response = {type_name(call.response)}",
        f"package static var method: Method {{ .{call.case} }}",
    ]
    protocol = "MutationRequest" if call.writes else "RequestMessage"
    return block(f"extension {type_name(call.request.path)}: {protocol}", lines)


def method_costs(calls):
    """What a transport must know to schedule a request."""
    lines = [
        *member(
            "Whether a request of this method costs little beyond its bytes and those of its response. Only such\n"
            "requests are answered in batches. Any other is handled alone, so that its connection's turn can end.",
            "@inlinable public var isSimple: Bool",
            method_test(calls, lambda call: call.cost == "simple"),
        ),
        *member(
            "Whether a request of this method is answered in one piece. Other requests are answered in small steps.",
            "@inlinable public var isShort: Bool",
            method_switch(calls, lambda call: "false" if call.cost == "long" else None, "true"),
        ),
        *member(
            "Whether a request may wait for seconds at a healthy node. It must then not hold up its connection.",
            "@inlinable public var mayWait: Bool",
            method_test(calls, lambda call: "waits" in call.flags),
        ),
    ]
    return block("extension Method", lines[1:])


def method_permissions(calls):
    # All numbers of peer.proto are for members, also unknown ones, except those that are annotated otherwise.
    for_members = "rawValue >> 8 == 1"
    for call in sorted(calls, key=lambda call: -call.number):
        is_restricted = call.needs == "membership" or "members_only" in call.flags
        if is_restricted != (call.number >= FIRST_PEER_NUMBER):
            for_members += f" || self == .{call.case}" if is_restricted else f" && self != .{call.case}"
    lines = [
        *member(
            "The authorization that this method requires. An unknown method needs none, because it only gets an error.",
            "var need: Need",
            method_switch(calls, lambda call: NEEDS[call.needs], ".nothing"),
        ),
        *member(
            "Whether a server without an ACL accepts this method only from other nodes of its cluster.",
            "@inline(__always) var isForMembers: Bool",
            [for_members],
        ),
        *member(
            "Whether the request names all keys that it uses, so that a token that is limited to prefixes may send it.",
            "var namesItsKeys: Bool",
            method_test(calls, lambda call: call.names_keys),
        ),
        *member(
            "Whether each call goes to the audit log.",
            "var isAudited: Bool",
            method_test(calls, lambda call: call.needs == "administer" or "audited" in call.flags),
        ),
    ]
    return block("extension Method", lines[1:])


def attempt_fields(call, types):
    """The statement that appends the fields which a forwarding node sets, or None if the request has none."""
    names = [f.name for f in fields_of(call.request, types) if f.is_per_attempt and f.name in ATTEMPT_FIELDS]
    if "view" not in names:
        return None
    arguments = ", ".join(f"{name}: {name}" for name in names)
    return f"payload.append(encoding: {type_name(call.request.path)}({arguments}))"


def method_dispatch(calls, types):
    def path(call):
        return ".write" if call.is_batched_write else f".{call.case}" if call.is_hot else None

    own_paths = [f"case {call.case}" for call in calls if call.is_hot and not call.is_batched_write]
    bits = max(call.number % FIRST_PEER_NUMBER for call in calls).bit_length()
    mask, count = (1 << bits) - 1, (2 << bits) + 1
    index = f"Int((rawValue & 0x100) >> {8 - bits} | rawValue & 0x{mask:X})"
    lines = [
        *member(
            "How a node decodes and executes a request.",
            "enum Path",
            ["/// As a `Mutation`.", "case write", "/// As a `ColdRequest`, or not at all.", "case cold", *own_paths],
        ),
        "",
        *block("@inline(__always) var path: Path", method_switch(calls, path, ".cold")),
        *member(
            "Whether the primary of the request's shard executes it as one entry.",
            "var isWrite: Bool",
            method_test(calls, lambda call: call.writes),
        ),
        *member(
            "Appends the fields that a forwarding node sets to an encoded request, as far as the method has them.",
            "func appendAttempt(_ attempt: RunRequest.Attempt, view: UInt64, call: CallID, clientHost: String, "
            "to payload: inout [UInt8])",
            method_switch(calls, lambda call: attempt_fields(call, types), "break"),
        ),
        *member("The size of a table that has a place for each method.", "static var indexCount: Int", [str(count)]),
        *member(
            "The method's place in such a table. The last place is for numbers beyond those of all methods.",
            "@inline(__always) var index: Int",
            [f"rawValue & 0x{0xFEFF & ~mask:X} == 0 ? {index} : {count - 1}"],
        ),
    ]
    return block("extension Method", lines[1:])


def cold_requests(calls, types):
    calls = [call for call in calls if not call.is_hot]
    keys = []
    for call in (call for call in calls if call.names_keys):
        fields = [f for f in fields_of(call.request, types) if f.role == "key"]
        lists = [f"request.{f.name}" if f.is_repeated else f"[request.{f.name}]" for f in fields]
        keys.append(f"case .{call.case}(let request): {' + '.join(lists)}")
    request = [
        *(f"case {call.case}({type_name(call.request.path)})" for call in calls),
        *member(
            "The keys and prefixes that the request uses, or nil if it does not name them all.",
            "var keys: [[UInt8]]?",
            switch("self", keys, "nil"),
        ),
    ]

    def create(call):
        decode = f"{{ payload throws(RPCError) in .{call.case}(try .init(decoding: payload)) }}"
        return f"self.init(size: .{call.request.setting('size') or 'small'}) {decode}"

    method = member(
        "Returns nil for a method that is unknown, or on the hot path.",
        "init?(_ method: Method)",
        method_switch(calls, create, "return nil", "method.rawValue"),
    )
    return [
        ["/// A decoded request of a method that is off the hot path.", *block("enum ColdRequest", request)],
        block("extension ColdMethod", method[1:]),
    ]


def mutation(calls, types):
    """The enum of all writes, which passes each question on to the request or to the hand-written operation."""
    writes = [call for call in calls if call.writes]
    batched = [call for call in writes if call.is_batched_write]

    def each(body):
        cases = [(call.case, body(call)) for call in writes]
        return switch("self", [f"case .{name}{'(let write)' * ('write' in code)}: {code}" for name, code in cases])

    def key_fields(call):
        return [f for f in fields_of(call.request, types) if f.role == "key" or f.kind.message in keyed_parts(call)]

    def keyed_parts(call):
        return [part for part in call.parts if has_keys(part, types)]

    def key(call):
        return "write.request.key" if any(f.name == "key" for f in key_fields(call)) else "write.key"

    def key_count(call):
        """None if the count depends on the request."""
        fields = key_fields(call)
        return None if any(f.is_repeated or f.kind.message for f in fields) else len(fields)

    def check(call):
        has_several_keys = call.is_batched_write and key_count(call) != 1
        return "try write.check(rules)" + "; try rules.checkOneShard(self)" * has_several_keys

    def decode(call):
        request = f"{type_name(call.request.path)}.Borrowed(payload, decoder)"
        return f"{request}.map {{ .{call.case}({call.name}Write(request: $0)) }}"

    names = ", ".join(call.name for call in batched[:-1]) + f" or {batched[-1].name}"
    lines = [
        *(f"case {call.case}({call.name}Write)" for call in writes),
        *member(
            "The writes that `decode` knows, for messages.", "package static var decodedNames: String", [f'"{names}"']
        ),
        *member(
            "Returns nil if the method's path is not `write`, the payload is malformed, or the decoder is full.",
            "@inline(__always) package static func decode(_ method: Method, _ payload: UnsafeRawBufferPointer, "
            "_ decoder: RequestDecoder) -> Mutation?",
            method_switch(batched, decode, "nil", "method.rawValue"),
        ),
        *member(
            "The request's first key, by which it is routed.",
            "@inline(__always) package var key: UnsafeRawBufferPointer",
            each(key),
        ),
        "",
        *block("@inline(__always) package var options: WriteOptions", each(lambda _: "write.request.options")),
        *member(
            "The most keys that one execution looks up.",
            "var steps: Int",
            each(lambda call: str(key_count(call) or "write.steps")),
        ),
        *member(
            "Whether every key in the request passes `test`. It is false for a write that does not list its keys.",
            "package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool",
            each(lambda call: "write.request.allKeys(satisfy: test)" if call.is_batched_write else "false"),
        ),
        "",
        *block(
            "@inline(__always) func add(to digest: inout RequestDigest)",
            each(lambda call: f"write.request.add(to: &digest, tag: 0x{call.number:04X})"),
        ),
        "",
        *block("func check(_ rules: RequestRules) throws(Refusal)", each(check)),
        "",
        *block(
            "func run(in draft: inout Draft, _ response: Draft.Response) throws(Refusal)",
            each(lambda _: "try write.run(in: &draft, response)"),
        ),
        "",
        *block(
            "@inline(__always) func finish(_ draft: borrowing Draft, in replica: inout ShardReplica)",
            each(lambda _: "write.finish(draft, in: &replica)"),
        ),
        "",
        *block("func note(_ refusal: Refusal)", each(lambda _: "write.note(refusal)")),
    ]
    return ["/// A decoded write request, with its meaning.", *block("package enum Mutation: WriteOperation", lines)]
