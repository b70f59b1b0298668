"""Defines the generated modules' messages in a private descriptor pool.

protobuf's default pool holds only one `kv.GetRequest`. It is left to the stubs that an application generates itself.
"""

from __future__ import annotations

from typing import Any

from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.internal.enum_type_wrapper import EnumTypeWrapper
from google.protobuf.message import Message
from google.protobuf.reflection import GeneratedProtocolMessageType

_POOL = DescriptorPool()


def define(module: dict[str, Any], serialized_file: bytes) -> None:
    """Adds the messages and enums of a serialized FileDescriptorProto to a module's globals, as protoc's code does."""

    def classes(descriptors: Any) -> dict[str, Any]:
        return {
            name: GeneratedProtocolMessageType(
                name,
                (Message,),
                {"DESCRIPTOR": each, "__module__": module["__name__"], **classes(each.nested_types_by_name)},
            )
            for name, each in descriptors.items()
        }

    module["DESCRIPTOR"] = file = _POOL.AddSerializedFile(serialized_file)
    module.update(classes(file.message_types_by_name))
    for name, enum in file.enum_types_by_name.items():
        module[name] = EnumTypeWrapper(enum)
        module.update(module[name].items())
