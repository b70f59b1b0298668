"""`shardkv setup install` on a running cluster: older folders, upgrades, and the rotation of keys."""

from __future__ import annotations

import contextlib
import shutil
import socket
import ssl
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import HarnessError, Process, call, eventually, fetch, server_program
from installed_hosts import Site

from shardkv import Client, Options

NODES = ["shardkv@n1", "shardkv@n2", "shardkv@n3"]


@contextlib.contextmanager
def no_call_fails(site: Site) -> Iterator[None]:
    """Counts in all shards meanwhile, with the CA file as it is now. Each increment must succeed, and count once."""
    own, is_over = site.cluster / "operator", threading.Event()
    authority = shutil.copy(own / "ca.pem", site.folder / "application-ca.pem")
    options = Options(tls=authority, token=(own / "app.token").read_text().strip(), timeout=30)

    def count() -> None:
        with Client(site.url, options=options) as client:
            counters = {key: client.increment(key, ttl=600) for key in map(str, range(24))}
            while not is_over.wait(0.2):
                for key in counters:
                    counters[key] += 1
                    assert client.increment(key, ttl=600) == counters[key]

    with ThreadPoolExecutor() as threads:
        load = threads.submit(count)
        try:
            yield
        finally:
            is_over.set()
        load.result()


def is_revoked(site: Site) -> bool:
    try:
        site.run("get", "session", token="app")
    except HarnessError as error:
        return "UNAUTHENTICATED" in str(error)
    return False


def test_an_older_folder_undoes_no_revocation() -> None:
    with Site() as site:
        site.run("set", "session", "private", token="app")
        older = shutil.copytree(site.cluster, site.folder / "older", symlinks=True)
        assert "installed" not in site.install(older)

        tokens = site.cluster / "operator/tokens"
        tokens.write_text("".join(line for line in tokens.read_text().splitlines(True) if not line.startswith("app ")))
        with pytest.raises(HarnessError, match="tokens have changed"):
            site.install_by_hand(site.hosts[1], site.cluster / "hosts/n2")
        # The first host misses the revocation, so only the others can object to the older folder.
        unreachable = site.folder / site.hosts[0] / "unreachable"
        unreachable.touch()
        with pytest.raises(HarnessError, match="still in effect on n1"):
            site.install()
        unreachable.unlink()
        with pytest.raises(HarnessError, match="changes that this folder lacks"):
            site.install(older)
        # Changes make the older folder's history the longer one, but no descendant.
        for _ in range(2):
            site.setup("renew", folder=older)
        with pytest.raises(HarnessError, match="changes that this folder lacks"):
            site.install(older)
        with pytest.raises(HarnessError, match="code 12"):
            site.install_by_hand(site.hosts[1], older / "hosts/n2")
        # A new host would accept the older folder's tokens, and forward their requests.
        with_new_host = shutil.copytree(older, site.folder / "with-new-host", symlinks=True)
        site.setup("add", site.spare_hosts[0], folder=with_new_host)
        for host in site.hosts:
            (site.folder / host / "unreachable").touch()
        with pytest.raises(HarnessError, match="only new hosts are reachable"):
            site.install(with_new_host)
        for host in site.hosts:
            (site.folder / host / "unreachable").unlink()
        site.install()
        eventually("the token is revoked", lambda: is_revoked(site))

        # The manual's remedy for the loss of the newest folder.
        shutil.copy(tokens, older / "operator/tokens")
        newest = (site.folder / site.hosts[0] / "etc/shardkv/history").read_text().splitlines(True)[-1]
        with (older / "operator/history").open("a") as history:
            history.write(newest)
        assert "node.pem" in site.install(older)
        assert is_revoked(site)
        assert len(site.starts) == 6


@pytest.mark.long
def test_a_host_that_has_lost_its_settings_keeps_its_data() -> None:
    with Site() as site:
        settings = site.folder / site.hosts[0] / "etc/shardkv"
        settings.rename(site.folder / "lost")
        with pytest.raises(HarnessError, match="copy the file named 'secret'"):
            site.install()
        settings.mkdir()
        shutil.copy(site.cluster / "operator/secret", settings)
        assert "n1: installed" in site.install()


def test_a_new_program_is_started_in_turn() -> None:
    with Site() as site:
        site.starts.clear()
        site.replace_program()
        fault = site.folder / site.hosts[1] / "ignores-restarts"
        fault.touch()
        with no_call_fails(site):
            with pytest.raises(HarnessError, match="shardkv@n2 is still the same process"):
                site.install()
            assert site.starts == NODES[:1]
            fault.unlink()
            site.install()
        site.install()
        assert site.starts == NODES
        for host in site.hosts:
            assert eventually("the node is ready", lambda host=host: fetch(f"http://{host}:9100/readyz"))
            assert b"shardkv_build_info" in fetch(f"http://{host}:9100/metrics")


@pytest.mark.long
def test_the_token_of_the_backups_may_take_one() -> None:
    with Site() as site:
        site.setup("backups")
        shutil.copy(site.cluster / "hosts/n1/backup.token", site.cluster / "operator")

        site.install()
        for host in site.hosts:
            assert "scheduled-backups backup " in (site.folder / host / "etc/shardkv/tokens").read_text()
        assert eventually("a backup", lambda: site.run("backup", site.folder / "series", "--keep", 1, token="backup"))


def etcd_admits(site: Site, host: str, files: Path) -> bool:
    context = ssl.create_default_context(cafile=site.cluster / "operator/etcd-ca.pem")
    context.load_cert_chain(files / "etcd-client.pem", files / "etcd-client.key")
    with context.wrap_socket(socket.create_connection((host, 9379)), server_hostname=host) as connection:
        try:
            connection.sendall(b"GET /version HTTP/1.0\r\n\r\n")
            return b"200 OK" in connection.recv(100)
        except (ssl.SSLError, ConnectionError):
            return False


@pytest.mark.long
def test_a_rotation_replaces_all_that_a_host_knew() -> None:
    with Site() as site:
        own, current = site.cluster / "operator", site.cluster / "hosts/n1"
        site.setup("client", "billing", "--allow", "read,write")
        leaked = shutil.copytree(current, site.folder / "leaked")

        def write_with(certificate: Path) -> None:
            identity = ["--tls-certificate", certificate, "--tls-key", certificate.with_suffix(".key")]
            call(server_program(), "set", "color", "red", "--url", site.url, "--tls-ca", own / "ca.pem", *identity)

        write_with(leaked / "node.pem")
        assert all(etcd_admits(site, host, leaked) for host in site.hosts)
        for stage in (1, 2, 3):
            site.starts.clear()
            with no_call_fails(site):
                assert f"stage {stage} of 3" in site.setup("rotate")
                with pytest.raises(HarnessError, match="not on all hosts yet"):
                    site.setup("rotate")
                site.install()
            assert site.starts == ["shardkv-etcd"] * 3 + NODES
            write_with(site.cluster / "clients/billing/client.pem")

        assert not any(etcd_admits(site, host, leaked) for host in site.hosts)
        assert all(etcd_admits(site, host, current) for host in site.hosts)
        with pytest.raises(HarnessError):
            write_with(leaked / "node.pem")
        old = {file.read_text() for file in leaked.iterdir() if file.suffix in (".key", ".pem")}
        old.add((leaked / "secret").read_text())
        for file in filter(Path.is_file, site.cluster.rglob("*")):
            assert not any(text in file.read_text() for text in old), file

        registry = ["--registry", f"etcd://{site.hosts[0]}:9379", "--etcd-ca", own / "etcd-ca.pem"]
        registry += ["--etcd-certificate", own / "etcd-client.pem", "--etcd-key", own / "etcd-client.key"]
        intruder = ["--node", "n9", "--data-dir", site.folder / "n9", "--cluster-secret-file", leaked / "secret"]
        with pytest.raises(HarnessError, match="has another secret"):
            call(server_program(), "server", *registry, *intruder, timeout=60)


def test_only_another_address_counts_as_a_move_of_the_backups() -> None:
    with Site() as site:
        site.setup("backups")
        for new, moves in ((site.hosts[0], False), (site.spare_hosts[0], True)):
            folder = shutil.copytree(site.cluster, site.folder / f"copy-{new}", symlinks=True)
            with Process(server_program(), "setup", "replace", folder, site.hosts[0], new) as replace:
                assert replace.finish() == 0, replace.errors
                assert ("the backups move" in replace.errors) == moves


def test_an_installation_without_ssh_names_the_nodes_that_are_behind() -> None:
    def install_without_ssh(wait: str) -> str:
        return site.setup("install", "--no-ssh", "--wait", wait)

    with Site() as site:
        site.run("token", "revoke", "app", "--file", site.cluster / "operator/tokens")
        with pytest.raises(HarnessError, match="n1 has other tokens, n2 has other tokens, n3 has other tokens"):
            install_without_ssh("5s")
        for number, host in enumerate(site.hosts, 1):
            site.install_by_hand(host, site.cluster / f"hosts/n{number}")
        assert install_without_ssh("2m").startswith("ready")
        site.setup("rotate")
        with pytest.raises(HarnessError, match="n1 has another CA, n2 has another CA, n3 has another CA"):
            install_without_ssh("5s")
        with pytest.raises(HarnessError, match="stage 1 of the rotation is not on all hosts yet"):
            site.setup("rotate")


@pytest.mark.long
def test_a_rotation_does_not_claim_to_revoke_a_host_that_left_meanwhile() -> None:
    with Site() as site:
        site.setup("rotate")
        site.install()
        site.switch_off(site.hosts[1])
        site.setup("replace", site.hosts[1], site.spare_hosts[0])
        assert "may have the last copy" in site.notes_of_install()
        for _ in range(2):
            site.setup("rotate")
            notes = site.notes_of_install()
        assert f"n2 ({site.hosts[1]}) left during the rotation" in notes
        assert "stage 1 of 3" in site.setup("rotate")


@pytest.mark.long
def test_the_manual_repairs_the_loss_of_two_hosts() -> None:
    with Site() as site:
        site.run("set", "order", "paid")
        for old, new in zip(site.hosts[:2], site.spare_hosts, strict=True):
            site.switch_off(old)
            site.setup("replace", old, new)
        with pytest.raises(HarnessError, match="start an empty one"):
            site.run("registry", "rebuild", "--without", "n1", "--without", "n2", "--yes")
        site.setup("replace-etcd")
        site.install()
        assert "may have accepted writes" in site.run(
            "registry", "rebuild", "--without", "n1", "--without", "n2", "--yes"
        )
        site.install()
        site.run("recover", "--acknowledge", "--yes")
        assert site.run("get", "order", token="app") == "paid"
        eventually("status says ready", lambda: site.run("status").startswith("ready"))
