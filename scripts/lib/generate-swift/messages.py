"""The Swift values of messages and enums, which own their contents."""

from schema import MESSAGE_ANNOTATIONS, c_function, c_type, case_name, members_of, type_name
from swift_text import block, indented

# The bytes fields that may be large. A message lends its first one to protobuf-c, and copies its other fields.
BULK_FIELDS = {"value", "batches", "entries", "commands", "write", "response", "calls", "padding", "json"}


def declaration(statement, head, lines):
    """`head` has `{}` for the type's name. A nested type stands in an extension of its parent."""
    parent, _, name = type_name(statement.path).rpartition(".")
    lines = statement.documentation() + block(head.format(name), lines)
    return block(f"extension {parent}", lines) if parent else lines


def message(statement, types):
    statement.check_annotations(statement.path, MESSAGE_ANNOTATIONS)
    members = members_of(statement, types)
    c, initialize = c_type(statement.path), c_function(statement.path, "init")
    parameters = ",\n".join(f"{member.parameter}: {member.swift} = {member.default}" for member in members)
    fixed = max(1, sum(member.size()[0] for member in members))
    additions = [line for member in members for line in member.size()[1]]
    size = [f"var count = {fixed}", *additions, "return count"] if additions else [str(fixed)]
    bulk = next((member for member in members if member.swift == "[UInt8]" and member.name in BULK_FIELDS), None)
    fill = [line for m in members for line in ([f"message.{m.c_name} = bulk"] if m is bulk else m.write())]
    fill = ["var message = Self.blank", *fill, "return message"] if fill else ["Self.blank"]
    lines = [
        *(line for member in members for line in member.declarations()),
        *(line for m in members for line in [*m.documentation, f"package var {m.name}: {m.swift}"]),
        "",
        "package init(",
        *indented(parameters.splitlines()),
        *block(")", [f"self.{member.name} = {member.name}" for member in members]),
        "",
        *block(f"package init(_ message: {c})", [line for member in members for line in member.read()]),
        "",
        *block("package var maxEncodedBytes: Int", size),
        "",
        "@inline(__always)",
        *block(f"static var blank: {c}", [f"var message = {c}()", f"{initialize}(&message)", "return message"]),
        "",
        "package static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> { blank.base.descriptor }",
        *([f"package var bulk: [UInt8] {{ {bulk.name} }}"] if bulk else []),
        "",
        "@inline(__always)",
        *block(f"package func cMessage(bulk: ProtobufCBinaryData, in arena: inout Arena) -> {c}", fill),
    ]
    return declaration(statement, "package struct {}: GeneratedMessage, Hashable", lines)


def enum(statement):
    """An enum outside of a message is public, so that other modules can inline its conversion."""
    access, inlinable = ("package", "") if "." in statement.path else ("public", "@inlinable ")
    values = [
        (value, case_name(statement, value), value.words[1]) for value in statement.body if value.words[0].isupper()
    ]
    cases = [f"case {number}: self = .{name}" for _, name, number in values[1:]]
    lines = [
        *(line for value, name, number in values for line in [*value.documentation(), f"case {name} = {number}"]),
        "",
        "/// A value that this version does not know counts as the first one.",
        *block(
            f"{inlinable}{access} init(_ value: {c_type(statement.path)})",
            ["switch value.rawValue {", *cases, f"default: self = .{values[0][1]}", "}"],
        ),
    ]
    return declaration(statement, access + " enum {}: UInt8, Sendable, CaseIterable", lines)
