"""A node waits for a rebuild, at whichever step of its start the registry is lost."""

from __future__ import annotations

import base64
import itertools
import json
import re
import socket
import socketserver
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pytest
from harness import Cluster, Etcd, eventually, fetch

ALL_KEYS = {"key": "AA==", "range_end": "AA=="}


def call_etcd(etcd: Etcd, method: str, request: object) -> Any:
    return json.loads(fetch(f"http://{etcd.addresses['e1']}/v3/kv/{method}", json.dumps(request).encode()))


def one_node() -> Cluster:
    """No other node reports the loss, or has a copy of the registry."""
    return Cluster(1, policy={"shards": 6, "replicas": 1}, etcd_members=1)


def wait_for_report(cluster: Cluster) -> None:
    eventually("n1 reports the loss or exits", lambda: not cluster.nodes["n1"].process.is_running or reports(cluster))
    cluster.check_running()


def reports(cluster: Cluster) -> bool:
    return bool(cluster.problems("registry_fails"))


class EtcdProxy(socketserver.ThreadingTCPServer):
    """Relays a node's requests to etcd, and deletes all keys before a chosen request."""

    daemon_threads = True

    def __init__(self, etcd: Etcd) -> None:
        super().__init__(("127.0.0.1", 0), Relay)
        self.etcd = etcd
        self.has_deleted = self.has_registration = False
        self._remaining = -1
        self._lock = threading.Lock()

    def delete_after(self, requests: int) -> None:
        """Lets so many requests pass first. Nothing is deleted once the node has registered."""
        with self._lock:
            self._remaining, self.has_deleted, self.has_registration = requests, False, False

    def will_relay(self, body: bytes) -> None:
        with self._lock:
            if self._remaining == 0 and not self.has_registration:
                call_etcd(self.etcd, "deleterange", ALL_KEYS)
                self.has_deleted = True
            self._remaining -= 1
            written = map(base64.b64decode, re.findall(rb'"request_put":\{"key":"([^"]+)"', body))
            self.has_registration |= any(key.endswith(b"/node/n1") for key in written)


class Relay(socketserver.StreamRequestHandler):
    server: EtcdProxy

    def handle(self) -> None:
        host, port = self.server.etcd.addresses["e1"].split(":")
        with suppress(OSError), socket.create_connection((host, int(port))) as etcd:
            threading.Thread(target=self._relay_responses, args=[etcd], daemon=True).start()
            while head := b"".join(itertools.takewhile(bytes.strip, self.rfile)):
                length = re.search(rb"content-length: *(\d+)", head, re.IGNORECASE)
                body = self.rfile.read(int(length[1]) if length else 0)
                self.server.will_relay(body)
                etcd.sendall(head + b"\r\n" + body)
            etcd.shutdown(socket.SHUT_RDWR)

    def _relay_responses(self, etcd: socket.socket) -> None:
        with suppress(OSError):
            while response := etcd.recv(65536):
                self.connection.sendall(response)


@contextmanager
def proxy_of(etcd: Etcd) -> Iterator[EtcdProxy]:
    with EtcdProxy(etcd) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()


@pytest.mark.waits
def test_a_node_outlives_the_loss_of_the_registry_at_each_step_of_its_start() -> None:
    with one_node() as cluster:
        assert cluster.etcd
        cluster.run("set", "order", "paid")
        with proxy_of(cluster.etcd) as proxy:
            cluster.nodes["n1"].options["registry"] = f"etcd://127.0.0.1:{proxy.server_address[1]}"
            for requests in itertools.count():
                cluster.kill("n1")
                proxy.delete_after(requests)
                cluster.start("n1")
                eventually("the start reaches the step", lambda: proxy.has_deleted or proxy.has_registration)
                if not proxy.has_deleted:
                    break
                wait_for_report(cluster)
                assert "kvs" not in call_etcd(cluster.etcd, "range", ALL_KEYS)
                cluster.run("registry", "rebuild", "--yes")
                cluster.wait_ready()
                assert cluster.run("get", "order").strip() == "paid"
            assert requests > 5


def test_a_waiting_node_refuses_the_registry_of_another_cluster() -> None:
    """That registry has all keys of the node's copy, with later revisions."""
    with one_node() as cluster:
        assert cluster.etcd
        cluster.run("set", "order", "paid")
        cluster.kill("n1")
        stored = call_etcd(cluster.etcd, "range", ALL_KEYS)["kvs"]
        call_etcd(cluster.etcd, "deleterange", ALL_KEYS)
        cluster.start("n1")
        wait_for_report(cluster)
        for entry in stored:
            if base64.b64decode(entry["key"]).endswith(b"/cluster"):
                identity = json.loads(base64.b64decode(entry["value"]))
                identity["cluster"] = identity["cluster"][::-1]
                entry["value"] = base64.b64encode(json.dumps(identity).encode()).decode()
        writes = [{"request_put": {"key": entry["key"], "value": entry["value"]}} for entry in stored]
        call_etcd(cluster.etcd, "txn", {"success": writes})
        revision = cluster.etcd.revision()
        cluster.wait_for_exit("n1", codes=[2])
        assert "the data belongs to cluster" in cluster.nodes["n1"].process.errors
        assert cluster.etcd.revision() == revision
