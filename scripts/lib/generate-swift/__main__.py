"""Writes the Swift values of the .proto files, which protobuf-c packs and unpacks. scripts/generate.sh runs it.

Usage: python3 generate-swift OUTPUT_FOLDER CLIENT_PROTO CLUSTER_PROTO…
"""

import sys
from pathlib import Path

from borrowed import borrowed, response_builder
from calls import calls_of
from messages import enum, message
from methods import (
    cold_requests,
    method_costs,
    method_dispatch,
    method_permissions,
    methods,
    mutation,
    request_conformance,
)
from schema import NOT_GENERATED, parse

# By the prefix of the generated files' names.
IMPORTS = {
    "": {
        "messages": [f"package import {name}" for name in ("CKeyValueProto", "CProtobufC", "KVCore")],
        "enums": ["package import CKeyValueProto"],
    },
    "Cluster": {
        "messages": [f"package import {name}" for name in ("CClusterProto", "CProtobufC", "KVCore", "KVWire")],
        "enums": ["public import CClusterProto"],
    },
}
HEADER = "// Generated from proto/ by scripts/generate.sh. Do not edit.\n// swift-format-ignore-file\n"


def server_files(calls, types):
    """The files that only servers compile, by their names. Each is a list of parts, and a part a list of lines."""

    def imports(*names, access=""):
        return [f"{access} import {name}".strip() for name in names]

    hot = [call for call in calls if call.is_hot]
    parts = [statement for statement in types.values() if any(statement in call.parts for call in hot)]
    return {
        "Method+cost": [["public import KVWire"], method_costs(calls)],
        "Method+rules": [
            imports("KVCore", "KVMetadata", "KVWire"),
            method_permissions(calls),
            method_dispatch(calls, types),
        ],
        "ColdRequest": [imports("KVMetadata", "KVWire"), *cold_requests(calls, types)],
        "Mutation": [imports("KVServerProtocol", "KVWire", access="package"), mutation(calls, types)],
        "BorrowedMessages": [
            imports("CClusterProto", "CKeyValueProto", "KVCore", "KVMetadata", access="package")
            + imports("KVServerProtocol", "KVWire", access="package"),
            imports("CProtobufC"),
            *(borrowed(statement, hot, types) for statement in parts),
            response_builder(types),
        ],
    }


def main(folder, *protos):
    file, types = parse("".join(Path(proto).read_text() for proto in protos))
    _, client_types = parse(Path(protos[0]).read_text())
    calls = calls_of(file, types)
    requests = {call.request.path: request_conformance(call) for call in reversed(calls)}
    files = {"Methods": [methods(calls)], **server_files(calls, types)}
    # KVWire has the types of the first file, and KVMetadata the others, so that clients do not compile those.
    for prefix, imports in IMPORTS.items():
        paths = [path for path in types if path not in NOT_GENERATED and (path in client_types) == (not prefix)]
        own = [types[path] for path in paths]
        files[prefix + "Messages"] = [
            imports["messages"],
            *(message(statement, types) for statement in own if statement.words[0] == "message"),
            *(requests[path] for path in paths if path in requests),
        ]
        files[prefix + "Enums"] = [imports["enums"], *(enum(s) for s in own if s.words[0] == "enum")]
    for name, parts in files.items():
        Path(folder, f"{name}.swift").write_text("\n".join([HEADER, *("\n".join(part) + "\n" for part in parts)]))


if __name__ == "__main__":
    main(*sys.argv[1:])
