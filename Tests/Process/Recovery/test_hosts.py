"""The kernels, file systems and settings of etcd that people's hosts have."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
from harness import Cluster, Etcd, Process, call, eventually, fetch, free_port, server_program


def refusal_of_init(registry: str, *options: object) -> str:
    with Process(server_program(), "init", "--registry", registry, "--nodes", 1, *options) as init:
        assert init.finish() == 2
        return init.errors


def make_certificate(folder: Path, addresses: str) -> tuple[Path, Path]:
    """Returns a certificate that is its own CA, and its key."""
    pem, key = folder / "etcd.pem", folder / "etcd.key"
    words = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=member"]
    call("openssl", *words, "-addext", f"subjectAltName={addresses}", "-out", pem, "-keyout", key)
    return pem, key


def enable_authentication(address: str) -> None:
    for path, body in [
        ("user/add", b'{"name":"root","password":"root"}'),
        ("role/add", b'{"name":"root"}'),
        ("user/grant", b'{"user":"root","role":"root"}'),
        ("enable", b"{}"),
    ]:
        fetch(f"http://{address}/v3/auth/{path}", body, timeout=60)


def test_a_node_takes_no_huge_pages() -> None:
    with Cluster(1, policy={"shards": 2}, etcd_members=0, secure=False) as cluster:
        assert "THP_enabled:\t0" in Path(f"/proc/{cluster.nodes['n1'].process.id}/status").read_text()


def may_mount_xfs() -> bool:
    if os.geteuid() != 0 or not Path("/dev/loop-control").exists():
        return False
    subprocess.run(["sh", "-c", "modprobe xfs"], capture_output=True, check=False)
    return "\txfs\n" in Path("/proc/filesystems").read_text()


def test_a_node_restarts_on_a_nearly_full_xfs() -> None:
    if not may_mount_xfs():
        pytest.skip("this needs root, loop devices and XFS")
    with Cluster(1, policy={"shards": 2}, etcd_members=0, secure=False, start=False) as cluster:
        node = cluster.nodes["n1"]
        node.data.mkdir()
        script = 'truncate -s 700M "$0.img" && mkfs.xfs -q "$0.img" && mount -o loop "$0.img" "$0" && rm "$0.img"'
        owner = Process("unshare", "--mount", "sh", "-c", f"{script} && echo mounted && exec sleep 3600", node.data)
        cluster.enter_context(owner)
        eventually("the disk is mounted", lambda: "mounted" in owner.output)
        node.program = ["nsenter", f"--target={owner.id}", "--mount", *node.program]
        cluster.start()
        cluster.wait_ready()
        cluster.run("set", "color", "green")
        disk = Path(f"/proc/{owner.id}/root{node.data}")
        space = os.statvfs(disk)
        with (disk / "other").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, space.f_bavail * space.f_frsize - (30 << 20))
        for _ in range(2):
            cluster.kill()
            cluster.start()
            cluster.wait_ready()
            assert cluster.run("get", "color") == "green"


def test_a_map_that_etcd_refuses_is_reported() -> None:
    options = {"max_request_bytes": 3000}
    with Cluster(1, policy={"shards": 300}, etcd_members=1, etcd_options=options, secure=False, start=False) as cluster:
        cluster.start()
        report = "the registry refuses a write to its key map: a value is too large for etcd: raise --max-request-bytes"
        eventually("the node says why", lambda: report in cluster.nodes["n1"].process.errors)


def test_etcd_with_users_is_diagnosed() -> None:
    with Etcd(1) as etcd:
        enable_authentication(etcd.addresses["e1"])
        assert "has authentication enabled" in refusal_of_init(etcd.url)


def test_etcd_with_users_and_client_certificates_is_diagnosed(tmp_path: Path) -> None:
    pem, key = make_certificate(tmp_path, "IP:127.0.0.1")
    secure = f"127.0.0.1:{free_port()}"
    with Etcd(1, start=False) as etcd:
        etcd.options["e1"] = {"cert_file": pem, "key_file": key, "trusted_ca_file": pem, "client_cert_auth": True}
        etcd.options["e1"]["listen_client_urls"] = f"http://{etcd.addresses['e1']},https://{secure}"
        etcd.start("e1")
        eventually("etcd has a leader", etcd.leader)
        enable_authentication(etcd.addresses["e1"])
        errors = refusal_of_init(f"etcd://{secure}", "--etcd-ca", pem, "--etcd-certificate", pem, "--etcd-key", key)
        assert "has authentication enabled" in errors


def test_etcd_without_its_gateway_is_diagnosed() -> None:
    with Etcd(1, start=False) as etcd:
        etcd.wrappers["e1"] = ["env", "ETCD_ENABLE_GRPC_GATEWAY=false"]
        etcd.start("e1")
        eventually("etcd serves", lambda: b"true" in fetch(f"http://{etcd.addresses['e1']}/health"))
        assert "set enable-grpc-gateway: true" in refusal_of_init(etcd.url)


def test_a_port_with_only_grpc_is_diagnosed() -> None:
    """Such is etcd's client port if it has a separate one for HTTP, an option that Debian's etcd lacks."""
    with Cluster(1, policy={"shards": 2}, etcd_members=0, secure=False, grpc=True) as cluster:
        assert "--listen-client-http-urls" in refusal_of_init(f"etcd://127.0.0.1:{cluster.nodes['n1'].grpc_port}")


def test_peers_that_connect_from_another_address_are_diagnosed(tmp_path: Path) -> None:
    """A connection to 127.0.0.2 comes from 127.0.0.1."""
    pem, key = make_certificate(tmp_path, "IP:127.0.0.2")
    with Etcd(2, folder=tmp_path, start=False) as etcd:
        peers = {name: f"https://127.0.0.2:{free_port()}" for name in etcd.names}
        for name, url in peers.items():
            etcd.options[name] = {"peer_cert_file": pem, "peer_key_file": key, "peer_trusted_ca_file": pem}
            etcd.options[name] |= {"listen_peer_urls": url, "initial_advertise_peer_urls": url}
            etcd.options[name]["initial_cluster"] = ",".join(map("=".join, peers.items()))
        etcd.start(*etcd.names)
        for process in etcd.processes.values():
            eventually("it rejects its peer", lambda process=process: "rejected connection" in process.errors)
        assert "each connects from an address in its certificate" in refusal_of_init(etcd.url)
