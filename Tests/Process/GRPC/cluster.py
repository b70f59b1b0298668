"""Real servers with gRPC ports."""

from __future__ import annotations

import socket
import unittest

import grpc
import harness
import kv_pb2_grpc
from google.rpc import error_details_pb2
from grpc_status import rpc_status


class Cluster(harness.Cluster):
    """Follows a map file, in which a node may have no shard. For a quick start there are no disks and no etcd.

    A secure one has hash tags, a token for each permission, and the certificate `web`, which may read.
    """

    def __init__(self, nodes: int, shard_map: list[list[str]], secure: bool = False) -> None:
        super().__init__(
            nodes,
            shard_map=shard_map,
            hash_tags=secure,
            etcd_members=0,
            disks=False,
            secure=secure,
            grpc=True,
            start=False,
        )
        self.targets = {name: node.options["grpc_listen"] for name, node in self.nodes.items()}
        for node in self.nodes.values():
            node.options["max_value_bytes"] = "32MiB"
        with self.starting():
            if self.credentials:
                for permissions in ("read", "write", "read,write", "administer"):
                    self.credentials.add_token(permissions.replace(",", "-"), permissions)
                self.credentials.add_certificate("web", "read")
            self.start()
            self.wait_ready()
            # A cluster is ready without the nodes that have no shard.
            for target in self.targets.values():
                address = tuple(target.split(":"))
                harness.eventually(f"{target} listens", lambda at=address: socket.create_connection(at)).close()


def connect(test: unittest.TestCase, cluster: harness.Cluster, node: str, token: str = "operator"):
    """A stub with a connection of its own, which lasts until the end of the test. `token` is a token's name."""
    target = cluster.nodes[node].options["grpc_listen"]
    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.initial_reconnect_backoff_ms", 100)]
    if cluster.credentials:
        tls = grpc.ssl_channel_credentials(cluster.credentials.authority.read_bytes())
        bearer = grpc.access_token_call_credentials(cluster.credentials.tokens[token])
        channel = grpc.secure_channel(target, grpc.composite_channel_credentials(tls, bearer), options)
    else:
        channel = grpc.insecure_channel(target, options)
    test.addCleanup(channel.close)
    return kv_pb2_grpc.KvStub(channel)


def reason(call: grpc.Call) -> str:
    """The reason in the details of a failed call; empty if it has none."""
    info, status = error_details_pb2.ErrorInfo(), rpc_status.from_call(call)
    return info.reason if status and any(detail.Unpack(info) for detail in status.details) else ""


def failure(method, request, words: str = "") -> str:
    """Makes a call that must fail with these words in its message. Returns "CODE" or "CODE/REASON"."""
    try:
        answer = method(request, timeout=60)
    except grpc.RpcError as error:
        assert words in error.details(), error
        return f"{error.code().name}/{reason(error)}".rstrip("/")
    raise AssertionError(f"{request} has succeeded: {answer}")
