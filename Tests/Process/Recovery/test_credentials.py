"""Certificates and tokens age and are replaced, while programs run."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import ssl
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from client_programs import DEFAULT_TIMEOUT, IS_MEASURING, Program, command_of, running
from harness import Cluster, HarnessError, call, eventually, fetch, server_program
from installed_hosts import Site

RELOAD_SECONDS = 2
"""The manual's pause between the steps of a change, in which servers and clients notice their files."""


class Applications:
    """Swift and Python programs that keep calling. Half of them have a token, and the others a certificate."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder / "applications"
        self.folder.mkdir()
        self.programs: list[Program] = []

    def hand_out(self, *files: Path) -> None:
        for file in files:
            shutil.copy(file, self.folder)

    @contextlib.asynccontextmanager
    async def calling(self, url: str) -> AsyncIterator[None]:
        """No call may fail meanwhile."""

        async def keep_calling(program: Program) -> None:
            while not is_over.is_set():
                await program.count()
                await asyncio.sleep(0.1)

        is_over = asyncio.Event()
        proofs = {
            "token": {"SHARDKV_TOKEN_FILE": self.folder / "app.token"},
            "certificate": {
                "SHARDKV_TLS_CERTIFICATE": self.folder / "client.pem",
                "SHARDKV_TLS_KEY": self.folder / "client.key",
            },
        }
        async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup() as tasks:
            for client in ("Swift", "Python", "asyncio"):
                for proof, own in proofs.items():
                    command = command_of(client, self.folder, DEFAULT_TIMEOUT if IS_MEASURING else 60)
                    variables = {"SHARDKV_URL": url, "SHARDKV_TLS_CA": self.folder / "ca.pem", **own}
                    program = await stack.enter_async_context(running(f"{client} with a {proof}", command, variables))
                    self.programs.append(program)
                    tasks.create_task(keep_calling(program))
            await self.make_calls()
            yield
            await self.make_calls()
            is_over.set()
        for program in self.programs:
            print(f"{program.name}: {len(program.keys)} writes, failed calls {len(program.errors)}")
        assert not {program.name: program.errors[:3] for program in self.programs if program.errors}

    async def make_calls(self) -> None:
        """Returns when each program has had time to notice its files, and has made more calls."""
        await asyncio.sleep(RELOAD_SECONDS)
        for program, count in [(program, len(program.keys)) for program in self.programs]:
            while len(program.keys) < count + 3:
                await asyncio.sleep(0.05)

    async def replace_token(self, tokens: Path, install: Callable[[], object] = lambda: None) -> None:
        """The manual's three steps."""
        token = await asyncio.to_thread(call, server_program(), "token", "app", "--file", tokens)
        await asyncio.to_thread(install)
        await self.make_calls()
        (self.folder / "app.token").write_text(token)
        await self.make_calls()
        lines = tokens.read_text().splitlines(keepends=True)
        lines.remove(next(line for line in lines if line.startswith("app ")))
        (new := tokens.with_name("tokens.new")).write_text("".join(lines))
        new.replace(tokens)
        await asyncio.to_thread(install)


def test_running_programs_take_a_new_token_and_a_renewed_certificate() -> None:
    def issue(name: str, days: int) -> None:
        call(server_program(), "setup", "certificates", files, name, "--days", days)

    def warnings() -> list[str]:
        return [problem["summary"] for problem in cluster.problems("certificate_expires")]

    async def renew() -> None:
        async with applications.calling(cluster.url):
            (warning,) = await asyncio.to_thread(eventually, "status warns", warnings)
            assert '"CN=client", which expires in 4 days' in warning
            assert b'source="client client"' in fetch(cluster.nodes["n1"].admin_url("/metrics"))
            # Unusable files change nothing.
            for name in ("app.token", "client.pem"):
                (applications.folder / name).write_text("half a")
            await applications.make_calls()
            issue("client", 365)
            applications.hand_out(files / "client.pem")
            await applications.replace_token(files / "tokens")
            await asyncio.to_thread(eventually, "the old certificate is out of use", lambda: not warnings())

    with Cluster(1, shard_map=[["n1"]], etcd_members=0, disks=False, start=False) as cluster:
        assert cluster.credentials
        files, applications = cluster.credentials.folder, Applications(cluster.folder)
        (applications.folder / "app.token").write_text(cluster.credentials.add_token("app", "read,write"))
        for name, days in (("client", 5), ("unused", 5), ("late", -1)):
            cluster.credentials.add_certificate(name, "read,write")
            issue(name, days)
        applications.hand_out(files / "ca.pem", files / "client.pem", files / "client.key")
        cluster.start()
        cluster.wait_ready()
        asyncio.run(renew())

        with pytest.raises(HarnessError, match="expired"):
            cluster.run("get", "key", "--tls-certificate", files / "late.pem", "--tls-key", files / "late.key")
        (warning,) = eventually("status names the client that is locked out", warnings)
        assert '"CN=late", which has expired' in warning


def test_renew_covers_all_that_is_not_revoked(tmp_path: Path) -> None:
    def setup(command: str, *words: object) -> str:
        return call(server_program(), "setup", command, tmp_path, *words)

    def issued() -> dict[str, bytes]:
        files = [file for file in tmp_path.rglob("*.pem") if not file.name.endswith("ca.pem")]
        return {str(file.relative_to(tmp_path)): file.read_bytes() for file in files}

    setup("create", "10.0.0.1", "10.0.0.2", "10.0.0.3", "--days", 5)
    assert "nothing to hand out" in setup("renew", "--days", 5)
    for name in ("billing", "keyless", "moved", "revoked"):
        setup("client", name, "--allow", "read", "--days", 5)
    clients, tokens = tmp_path.resolve() / "clients", tmp_path / "operator/tokens"
    tokens.write_text("".join(line for line in tokens.read_text().splitlines(True) if not line.startswith("revoked ")))
    (clients / "keyless/client.key").unlink()
    shutil.rmtree(clients / "moved")
    key, before = shutil.copy(clients / "billing/client.key", tmp_path), issued()

    notes = setup("renew").splitlines()[-5:-1]
    assert [name for name, content in issued().items() if content == before[name]] == ["clients/revoked/client.pem"]
    ssl.create_default_context().load_cert_chain(clients / "billing/client.pem", key)
    assert notes[0] == f"hand out to billing: {clients}/billing/client.pem"
    assert notes[1] == f"hand out to keyless: {clients}/keyless/client.pem and {clients}/keyless/client.key"
    assert notes[2].startswith("not renewed: moved") and notes[2].endswith(f"setup client {tmp_path} moved")
    assert notes[3] == "not renewed: revoked, which is revoked"


@pytest.mark.long
def test_no_call_fails_through_renew_and_rotate() -> None:
    async def change(command: str) -> None:
        await asyncio.to_thread(site.setup, command)
        await asyncio.to_thread(site.install)

    async def age() -> None:
        async with applications.calling(site.url):
            await asyncio.to_thread(eventually, "status warns", lambda: "CN=billing" in site.run("status"))
            await change("renew")
            applications.hand_out(billing / "client.pem")
            await asyncio.to_thread(eventually, "the warning ends", lambda: "CN=billing" not in site.run("status"))
            for files in ([own / "ca.pem"], [billing / "client.key", billing / "client.pem"], [own / "ca.pem"]):
                await change("rotate")
                applications.hand_out(*files)
                await applications.make_calls()
            await applications.replace_token(own / "tokens", site.install)

    with Site() as site:
        own, billing = site.cluster / "operator", site.cluster / "clients/billing"
        site.setup("client", "billing", "--allow", "read,write", "--days", 5)
        site.install()
        applications = Applications(site.folder)
        applications.hand_out(own / "ca.pem", own / "app.token", billing / "client.pem", billing / "client.key")
        asyncio.run(age())
