"""The set-up: a channel to each node, TLS by SHARDKV_TLS_CA, the token of SHARDKV_TOKEN, request ids and retries."""

import copy
import os
import secrets
import time
from pathlib import Path

import grpc
import kv_pb2_grpc

OPTIONS = [("grpc.keepalive_time_ms", 10_000), ("grpc.max_reconnect_backoff_ms", 2_000)]


def is_transient(error):
    if error.code().name == "RESOURCE_EXHAUSTED":  # A busy server names a time to come back, and a full one does not.
        return "grpc-retry-pushback-ms" in dict(error.trailing_metadata() or ())
    return error.code().name in {"UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "INTERNAL"}


def connect(address):
    if ca := os.environ.get("SHARDKV_TLS_CA"):
        return grpc.secure_channel(address, grpc.ssl_channel_credentials(Path(ca).read_bytes()), OPTIONS)
    return grpc.insecure_channel(address, OPTIONS)


class Cluster:
    def __init__(self, addresses):
        self.nodes = [kv_pb2_grpc.KvStub(connect(address)) for address in addresses]
        self.current = secrets.randbelow(len(self.nodes))
        token = os.environ.get("SHARDKV_TOKEN", "").strip()
        self.metadata = [("authorization", f"Bearer {token}")] if token else []

    def call(self, method, request):
        """Tries one node after another, for 1 s each. A write takes effect once; after an error, once or not at all."""
        if getattr(request, "request_id", None) == "":
            request = copy.deepcopy(request)
            request.request_id = f"{int(time.time() * 1000):012x}{secrets.token_hex(10)}"
        node, end = self.current, time.monotonic() + 15
        while True:
            try:
                return getattr(self.nodes[node], method)(request, timeout=1, metadata=self.metadata)
            except grpc.RpcError as error:
                if not is_transient(error) or time.monotonic() > end:
                    raise
            self.current = node = (node + 1) % len(self.nodes)
            time.sleep(0.05)
