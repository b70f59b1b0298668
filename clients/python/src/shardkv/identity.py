"""Verifies that a client is connected to the intended node and cluster."""

from __future__ import annotations

from . import kv_pb2
from .replica_errors import ReplicaError
from .status import Reason, StatusCode


class ServerVerifier:
    """Each server must be the node that was dialled, and of the cluster that the client heard of first (R1).

    Only a local cluster without disks may be replaced, by its own next run.
    """

    def __init__(self) -> None:
        self._cluster = ""
        self._lineages: set[int] = set()
        """What the cluster's servers have reported. A 0 among them means that it outlives its run."""
        self.addresses: set[str] = set()
        """The bootstrap addresses, at which any node may answer."""

    def check(self, name: str, hello: kv_pb2.Hello) -> bool:
        """Returns whether a new run has begun. Raises ReplicaError: UNAVAILABLE with the reason WRONG_PEER."""
        if hello.node != name and name not in self.addresses:
            raise _wrong_peer(f"node {hello.node} answers at the address of {name}: correct the shard map")
        if not hello.cluster:
            return False
        is_other = self._cluster not in ("", hello.cluster)
        if is_other and (hello.lineage not in self._lineages or 0 in self._lineages):
            raise _wrong_peer(
                f"node {hello.node} belongs to another cluster, {hello.cluster}, but this client uses cluster"
                f" {self._cluster}: correct the node's address, or open a new client if the cluster was recreated"
            )
        self._lineages.add(hello.lineage)
        self._cluster = hello.cluster
        return is_other


def _wrong_peer(message: str) -> ReplicaError:
    return ReplicaError(StatusCode.UNAVAILABLE, message, Reason.WRONG_PEER)
