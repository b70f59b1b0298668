"""The table of methods."""

import sys

from schema import camel, snake, type_name
from swift_text import block, indented


def methods(file):
    constants, requests, entries = [], {}, {}
    for service in file.children("service"):
        for rpc in service.children("rpc"):
            if "stream" in rpc.words:
                continue
            if len(rpc.words) != 6 or int(rpc.words[5], 16) in entries:
                sys.exit(f"error: the method {rpc.words[1]} needs an unused number behind it, such as // 0x0012")
            _, name, request, _, response, number = rpc.words
            constant, number = camel(snake(name)), int(number, 16)
            entries[number] = f'(.{constant}, "kv.{service.words[1]}.{name}"),'
            constants += [
                f"/// `kv.{service.words[1]}.{name}`.",
                f"@inlinable public static var {constant}: Method {{ Method(rawValue: 0x{number:04X}) }}",
            ]
            body = [
                f"package typealias Response = {type_name(response)}",
                f"package static var method: Method {{ .{constant} }}",
            ]
            requests.setdefault(request, block(f"extension {type_name(request)}: RequestMessage", body))
    table = [
        "",
        "/// Every method with its full name, in the order of their numbers.",
        "package static let all: [(method: Method, name: String)] = [",
        *indented(entry for _, entry in sorted(entries.items())),
        "]",
    ]
    return block("extension Method", constants + table), requests
