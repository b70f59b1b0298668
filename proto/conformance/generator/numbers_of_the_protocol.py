"""numbers.json: every number of the protocol."""

from encoding import FRAME_TYPES, SCHEMA

STATUSES = (
    "OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED "
    "RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE "
    "DATA_LOSS UNAUTHENTICATED"
).split()
# Each reason's name, its number and the status that it goes with.
REASONS = [
    ("none", 0, None), ("wrongView", 1, "ABORTED"), ("notReady", 2, "UNAVAILABLE"),
    ("tooOld", 3, "FAILED_PRECONDITION"), ("indeterminate", 5, "UNKNOWN"), ("notHosted", 6, "NOT_FOUND"),
    ("memoryFull", 8, "RESOURCE_EXHAUSTED"), ("draining", 9, "UNAVAILABLE"), ("tooLarge", 10, "RESOURCE_EXHAUSTED"),
    ("overloaded", 11, "RESOURCE_EXHAUSTED"), ("stalePage", 12, "FAILED_PRECONDITION"), ("refused", 13, "UNAVAILABLE"),
    ("wrongPeer", 14, "UNAVAILABLE"), ("wrongClock", 15, "FAILED_PRECONDITION"), ("idReused", 16, "INVALID_ARGUMENT"),
    ("shardedDatabase", 17, "FAILED_PRECONDITION"), ("lockIsHeld", 18, "UNAVAILABLE"),
    ("stepRefused", 19, "FAILED_PRECONDITION"), ("unshardedDatabase", 20, "FAILED_PRECONDITION"),
]  # fmt: skip


def numbers():
    return {
        "protocol_version": 2,
        "header_bytes": 16,
        "frame_types": FRAME_TYPES,
        "statuses": {name: number for number, name in enumerate(STATUSES)},
        "reasons": {name: {"number": number, "status": status} for name, number, status in REASONS},
        "methods": {
            name: {"number": number, "request": request, "response": answer}
            for name, (number, request, answer) in SCHEMA.methods.items()
        },
        "default_limits": {
            "max_key_bytes": 65536,
            "max_value_bytes": 4194304,
            "max_payload_bytes": 65536 + 4194304 + 1024,
        },
        "greatest_frame_bytes": 2**30,
    }
