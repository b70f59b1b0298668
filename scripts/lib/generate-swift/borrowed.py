"""The types that read and write protobuf-c's structs in place, for the hot path."""

from calls import has_keys
from schema import LENGTH_BYTES, NUMBERS, TAG_BYTES, Field, OneOf, c_function, c_type, fields_of, members_of, type_name
from swift_text import block, member, switch

SCALARS = {*NUMBERS, "bool", "bytes", "string"}


def borrowed_type(f):
    if f.kind.message:
        return f.kind.swift + ".Borrowed"
    return "UnsafeRawBufferPointer" if f.proto_type == "bytes" else f.kind.swift


def borrowed_value(f, source=None):
    source = source or f"pointer.pointee.{f.c_name}"
    if f.kind.message:
        return f"{borrowed_type(f)}({source}.unsafelyUnwrapped)"
    return f"{source}.view" if f.proto_type == "bytes" else f.kind.from_c.format(source)


def borrowed_property(m):
    if isinstance(m, OneOf):
        swift = m.swift if m.is_enum else borrowed_type(m.fields[0]) + "?"
        cases = [f"case {f.number}: {m.case(f)}({borrowed_value(f)})" for f in m.fields]
        body = switch(m.c_case.replace("message", "pointer.pointee", 1) + ".rawValue", cases, "nil")
        choices = block(f"package enum {m.swift[:-1]}", [f"case {f.name}({borrowed_type(f)})" for f in m.fields])
        return choices * m.is_enum + block(f"@inline(__always) package var {m.name}: {swift}", body)
    swift, source, value = borrowed_type(m), f"pointer.pointee.{m.c_name}", borrowed_value(m)
    if m.is_repeated:
        elements = f"UnsafeBufferPointer(start: {source}, count: pointer.pointee.n_{m.c_name})"
        swift, value = f"some RandomAccessCollection<{swift}>", f"{elements}.lazy.map {{ {borrowed_value(m, '$0')} }}"
    elif m.is_optional:
        swift, value = swift + "?", f"{source} == nil ? nil : {value}"
    return [f"@inline(__always) package var {m.name}: {swift} {{ {value} }}"]


def visit(members, statement_for):
    """Statements that visit each present value of the members. `statement_for(field, value)` may return None."""
    lines = []
    for m in members:
        if isinstance(m, OneOf):
            chosen = [f for f in m.fields if statement_for(f, "value")]
            cases = [f"case {m.case(f)}(let value): {statement_for(f, 'value')}" for f in chosen]
            lines += switch(f"self.{m.name}", cases, "break") if cases else []
        elif not statement_for(m, "value"):
            continue
        elif m.is_repeated:
            lines.append(f"for value in self.{m.name} {{ {statement_for(m, 'value')} }}")
        elif m.is_optional:
            lines.append(f"if let value = self.{m.name} {{ {statement_for(m, 'value')} }}")
        else:
            lines.append(statement_for(m, f"self.{m.name}"))
    return lines


def digest_function(members):
    """Hashes the fields in their order, each with its number. One word holds the tag, which tells messages apart, and
    the Boolean fields. A field at its default adds nothing, so a new field leaves older requests their digests."""
    members = [m for m in members if isinstance(m, OneOf) or not m.is_per_attempt]
    singles = [m for m in members if isinstance(m, Field) and not m.is_repeated]
    flags = [f for f in singles if f.swift == "Bool" and int(f.number) < 48]

    def add(f, value):
        if f.is_per_attempt or f in flags:
            return None
        if f.kind.message:
            return f"{value}.add(to: &digest, tag: {f.number})"
        # A choice, or an element of a list, counts even at its default.
        presence = f"digest.add(tag: {f.number}); " * (f not in singles)
        if f.proto_type == "string":
            return presence + f"Array({value}.utf8).withUnsafeBytes {{ digest.add($0, field: {f.number}) }}"
        is_wrapped = f.kind.default.startswith(".")
        suffix = {"bool": " ? 1 : 0", "double": ".bitPattern"}.get(f.proto_type, ".rawValue" * is_wrapped)
        return presence + f"digest.add({value}{suffix}, field: {f.number})"

    # protobuf-c unpacks a Boolean as 0 or 1.
    bits = [f"word |= Int(pointer.pointee.{f.c_name}) &<< {16 + int(f.number)}" for f in flags]
    lines = ["var word = tag", *bits, "digest.add(tag: word)"] if bits else ["digest.add(tag: tag)"]
    has_lists = any(isinstance(m, Field) and m.is_repeated for m in members)
    head = f"@inline({'never' if has_lists else '__always'}) func add(to digest: inout RequestDigest, tag: Int)"
    return member("Adds all fields but those marked `per_attempt`.", head, lines + visit(members, add))


def keys_function(members, types):
    def test(f, value):
        if f.kind.message and has_keys(f.kind.message, types):
            return f"if !{value}.allKeys(satisfy: test) {{ return false }}"
        return f"if !test({value}) {{ return false }}" if f.role == "key" else None

    head = "@inline(__always) package func allKeys(satisfy test: (UnsafeRawBufferPointer) -> Bool) -> Bool"
    return ["", *block(head, [*visit(members, test), "return true"])]


def borrowed(statement, calls, types):
    members, c, swift = members_of(statement, types), c_type(statement.path), type_name(statement.path)
    lines = [
        f"private let pointer: UnsafePointer<{c}>",
        "",
        f"@inline(__always) package init(_ pointer: UnsafePointer<{c}>) {{ self.pointer = pointer }}",
    ]
    if any(call.request is statement for call in calls):
        unpack = f"{c_function(statement.path, 'unpack')}(decoder.allocator, payload.count, payload.start)"
        steps = [f"guard let message = {unpack} else {{ return nil }}"]
        if any(f.proto_type not in SCALARS for f in fields_of(statement, types)):
            steps.append("guard decoder.accepts(message.pointee.base, from: payload) else { return nil }")
        lines += member(
            "Returns nil if the payload is malformed, or the decoder is full.",
            "@inline(__always) package init?(_ payload: UnsafeRawBufferPointer, _ decoder: borrowing RequestDecoder)",
            [*steps, "self.init(message)"],
        )
    lines += ["", *(line for m in members for line in borrowed_property(m))]
    lines += ["", f"package func copied() -> {swift} {{ {swift}(pointer.pointee) }}"]
    if any(call.writes and call.request is statement for call in calls):
        fields = "view: pointer.pointee.view, call: pointer.pointee.call, requestID: pointer.pointee.request_id"
        lines += ["", *block("@inline(__always) var options: WriteOptions", [f"WriteOptions({fields})"])]
    if has_keys(statement, types):
        lines += keys_function(members, types)
    if any(call.writes and statement in call.parts for call in calls):
        lines += digest_function(members)
    comment = "/// Reads the message in place. It is valid only as long as the memory into which it was unpacked."
    return block(f"extension {swift}", [comment, *block("package struct Borrowed", lines)])


def response_builder(types):
    """The result of a write, which an operation fills in under the shard's lock."""
    fields = fields_of(types["WriteResponse"], types)
    short = [f.c_name for f in fields_of(types["SetResponse"], types)]

    def are_unset(chosen):
        names = ["n_" * f.is_repeated + f.c_name + ".len" * (f.proto_type == "bytes") for f in chosen]
        bits = [f"bits |= Int(truncatingIfNeeded: pointer.pointee.{name})" for name in names]
        return ["var bits = 0", *bits, "return bits == 0"]

    lines = ["let pointer: UnsafeMutablePointer<Kv__WriteResponse>"]
    for f in (f for f in fields if not f.kind.message):
        value = ".init(viewing: newValue)" if f.proto_type == "bytes" else f.kind.to_c.format("newValue")
        accessors = [
            f"@inline(__always) get {{ {borrowed_value(f)} }}",
            f"@inline(__always) nonmutating set {{ pointer.pointee.{f.c_name} = {value} }}",
        ]
        lines += ["", *block(f"var {f.name}: {borrowed_type(f)}", accessors)]
    fixed_bytes = TAG_BYTES + LENGTH_BYTES + sum(f.size()[0] for f in fields)
    lines += [
        *member(
            "An upper bound on an encoded response, excluding its value and nested results.",
            "static var fixedBytes: Int",
            [str(-(-fixed_bytes // 8) * 8)],
        ),
        *member(
            "Whether no field is set, so that the encoding is empty. That is the case for a plain Set.",
            "@inline(__always) var isEmpty: Bool",
            are_unset(fields),
        ),
        *member(
            "Whether all fields that are set also exist in the smaller SetResponse.",
            "@inline(__always) private var fitsSetResponse: Bool",
            are_unset(f for f in fields if f.c_name not in short),
        ),
        *member(
            "Encodes the response, and returns its size. A SetResponse has the same bytes, and is faster to pack,\n"
            "because protobuf-c visits even unset fields.",
            "func pack(to bytes: UnsafeMutableRawPointer) -> Int",
            [
                "let bytes = bytes.assumingMemoryBound(to: UInt8.self)",
                "guard fitsSetResponse else { return kv__write_response__pack(pointer, bytes) }",
                "var short = Kv__SetResponse()",
                "kv__set_response__init(&short)",
                *(f"short.{name} = pointer.pointee.{name}" for name in short),
                "return kv__set_response__pack(&short, bytes)",
            ],
        ),
    ]
    comment = "/// Fills in protobuf-c's struct in place. A bytes field points at the bytes that it is given."
    return block("extension MutationResponse", [comment, *block("struct Builder", lines)])
