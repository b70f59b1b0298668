"""The set-up: TLS by SHARDKV_TLS_CA, the token of SHARDKV_TOKEN, request ids, retries, and failover."""

import copy
import itertools
import os
import random
import secrets
import threading
import time
from pathlib import Path

import grpc
import kv_pb2_grpc

OPTIONS = [
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.max_reconnect_backoff_ms", 2_000),
    # A new channel must not share the old one's connection, nor always take a name's first address.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.service_config", '{"loadBalancingConfig": [{"pick_first": {"shuffleAddressList": true}}]}'),
]


def is_transient(error):
    return error.code().name in {"UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "INTERNAL"}


def pushback(error):
    """The seconds after which an overloaded server asks for a retry. It is 0 for other errors, such as full memory."""
    if error.code().name != "RESOURCE_EXHAUSTED":
        return 0
    return max(0, int(dict(error.trailing_metadata() or ()).get("grpc-retry-pushback-ms", 0)) / 1000)


class RetryBudget:
    """Keeps retries from making an overload worse. It holds 100 of them, and earns ten a second."""

    def __init__(self):
        self._retries, self._updated, self._mutex = 100, time.monotonic(), threading.Lock()

    def take(self):
        with self._mutex:
            now = time.monotonic()
            self._retries, self._updated = min(100, self._retries + 10 * (now - self._updated)), now
            if self._retries < 1:
                return False
            self._retries -= 1
            return True


class Cluster:
    """Calls one node until it fails, and then dials anew: behind one address, only that reaches another node."""

    def __init__(self, addresses):
        addresses = list(addresses)
        random.shuffle(addresses)
        self._addresses, self._ca = itertools.cycle(addresses), os.environ.get("SHARDKV_TLS_CA")
        self._budget, self._changed, self._next_dial = RetryBudget(), threading.Condition(), 0
        self.stub = kv_pb2_grpc.KvStub(self._dial())
        token = os.environ.get("SHARDKV_TOKEN", "").strip()
        self.metadata = [("authorization", f"Bearer {token}")] if token else []

    def call(self, method, request):
        """Retries for 15 s, with 1 s for an attempt. A write takes effect once; after an error, once or not at all."""
        if getattr(request, "request_id", None) == "":
            request = copy.deepcopy(request)
            request.request_id = f"{int(time.time() * 1000):012x}{secrets.token_hex(10)}"
        end, backoff, has_moved = time.monotonic() + 15, 0.02, False
        while True:
            stub = self.stub
            try:
                return getattr(stub, method)(request, timeout=1, metadata=self.metadata)
            except grpc.RpcError as error:
                if not (is_transient(error) or pushback(error)) or time.monotonic() > end:
                    raise
                if is_transient(error) and self.leave(stub) and not has_moved:
                    has_moved = True  # The first move is free, because a node's failure hits all calls in flight.
                    continue
                while not self._budget.take():
                    if pushback(error) or time.monotonic() > end:
                        raise
                    time.sleep(0.1)
                time.sleep(pushback(error) + random.uniform(0, backoff))
                backoff = min(2 * backoff, 0.32)

    def leave(self, stub):
        """Dials a replacement for a stub that has failed, and waits a moment. Returns whether there is one."""
        with self._changed:
            if self.stub is stub and time.monotonic() >= self._next_dial:
                self._next_dial = time.monotonic() + 0.4
                threading.Thread(target=self._replace, args=[stub, self._dial()], daemon=True).start()
            return self._changed.wait_for(lambda: self.stub is not stub, 0.4)

    def _replace(self, stub, channel):
        """The first channel that answers wins. A silent node may only be slow, so it gets 10 s beside later dials."""
        try:
            channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=10)
        except grpc.RpcError:
            channel.close()
            return
        with self._changed:
            if self.stub is stub:
                self.stub = kv_pb2_grpc.KvStub(channel)  # A channel closes when nothing refers to it any more.
                self._changed.notify_all()

    def _dial(self):
        address = next(self._addresses)
        if self._ca:
            return grpc.secure_channel(address, grpc.ssl_channel_credentials(Path(self._ca).read_bytes()), OPTIONS)
        return grpc.insecure_channel(address, OPTIONS)
