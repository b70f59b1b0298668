import json
import random
import secrets
import time

import grpc
import kv_pb2
import kv_pb2_grpc

# gRPC checks health only with round_robin. Then a call to a node that cannot serve fails at once.
CONFIG = {"loadBalancingConfig": [{"round_robin": {}}], "healthCheckConfig": {"serviceName": ""}}
OPTIONS = [
    ("grpc.service_config", json.dumps(CONFIG)),
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 2_000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.max_reconnect_backoff_ms", 2_000),
]


def may_pass(error):
    if error.code().name == "RESOURCE_EXHAUSTED":  # A busy server names a time to come back, and a full one does not.
        return "grpc-retry-pushback-ms" in dict(error.trailing_metadata() or ())
    return error.code().name in {"UNAVAILABLE", "DEADLINE_EXCEEDED", "UNKNOWN", "ABORTED", "CANCELLED", "INTERNAL"}


class Cluster:
    def __init__(self, addresses):
        self.nodes = [kv_pb2_grpc.KvStub(grpc.insecure_channel(address, OPTIONS)) for address in addresses]
        self.current = random.randrange(len(self.nodes))

    def call(self, method, request):
        """Gives each attempt 1 s, and the next one to another node. A write takes effect once."""
        if hasattr(request, "call"):
            request.call.CopyFrom(kv_pb2.CallId(client=secrets.randbits(64) | 1, began_ms=int(time.time() * 1000)))
        node, end = self.current, time.monotonic() + 15
        while True:
            try:
                return getattr(self.nodes[node], method)(request, timeout=1)
            except grpc.RpcError as error:
                if not may_pass(error) or time.monotonic() > end:
                    raise
            self.current = node = (node + 1) % len(self.nodes)
            time.sleep(0.05)
