"""Where the shard map comes from, and how its changes are followed."""

from __future__ import annotations

import logging
import os
import re
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from . import arguments, kv_pb2
from .cluster import Cluster
from .connection import Waiter
from .errors import ClientClosedError, InvalidArgumentError, ShardMapError, failure_of
from .frames import Method
from .links import Link
from .replica_errors import ReplicaError, ReplicaFailure, decoded
from .shard_map import MAX_EPOCH, Address, ShardMap, address_of
from .shard_map_reader import MAX_FILE_BYTES, parse_shard_map
from .strict_json import cut

logger = logging.getLogger("shardkv")
MAX_AHEAD_MS = 60_000
"""How far a file's time may lie in the future before it stops counting."""
SCHEME = "shardkv://"
DEFAULT_PORT = 9000
DEFAULT_URL = f"{SCHEME}127.0.0.1:{DEFAULT_PORT}"
_ADDRESS = re.compile(r"(\[[\w:.%-]{1,255}\]|[\w.-]{1,255}):([0-9]{1,5})")


class MapSource(ABC):
    """Gives the first map, and then each new one.

    Threads may look at the same moment. If the older map wins, a later look brings the newer one again.
    """

    @abstractmethod
    def prepare(self, cluster: Cluster) -> None:
        """Tells a new client what is known without the network. Raises ShardMapError."""

    async def fetch(self, link: Link, deadline: float) -> None:  # noqa: B027
        """Gets the first map, if `prepare` had none. Raises ShardKVError."""

    @abstractmethod
    def look(self, link: Link) -> None:
        """Each link calls it five times a second while it runs. It waits for nothing."""


class MapFile(MapSource):
    """A file, which is looked at five times a second, however it is replaced."""

    READ_SECONDS = 1.0
    """Two writes within one tick of the file system's clock can look alike."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = Path(path).absolute()  # the process may change its folder
        self._look: tuple[int, ...] | None = None
        self._content = b""
        self._read_at = 0.0
        self._refused: str | None = None

    def prepare(self, cluster: Cluster) -> None:
        try:
            self._look = self._stat()
            self._content = self._read()
            shard_map = parse_shard_map(self._content)
        except ShardMapError as error:
            raise ShardMapError(error.faults, str(self._path)) from error.__cause__
        cluster.follow(shard_map, self._number(shard_map, None))

    def look(self, link: Link) -> None:
        try:
            look, now = self._stat(), time.monotonic()
            if look == self._look and now < self._read_at:
                return
            content = self._read()
            self._look, self._read_at = look, now + self.READ_SECONDS
            if content != self._content:
                self._take(link.cluster, content)
        except ShardMapError as error:
            self._refuse(error)

    def mismatch(self, addresses: set[Address]) -> str | None:
        """Why the file is not a valid map with a node at each of these addresses, or None if it is."""
        try:
            missing = addresses - set(parse_shard_map(self._read()).nodes.values())
        except ShardMapError as error:
            return error.message
        return f"no node is at {min(missing)}" if missing else None

    def _take(self, cluster: Cluster, content: bytes) -> None:
        shard_map = parse_shard_map(content)
        routing = cluster.routing
        self._content, self._refused = content, None
        if shard_map.same_content(routing.map) and shard_map.epoch in (None, routing.map.epoch):
            return
        faults = routing.map.succession_faults(shard_map)
        epoch = self._number(shard_map, routing.epoch)
        if epoch <= routing.epoch and not shard_map.same_content(routing.map):
            faults.append(f"epoch: {epoch} is not above {routing.epoch}, the epoch of the map in force")
        if faults:
            raise ShardMapError(faults)
        cluster.follow(shard_map, max(epoch, routing.epoch))

    def _refuse(self, error: ShardMapError) -> None:
        """The last good map stays in force; each refusal is logged once."""
        if self._refused != str(error):
            self._refused = str(error)
            logger.warning("%s: the shard map is refused: %s", self._path, error.message)

    def _number(self, shard_map: ShardMap, current: int | None) -> int:
        """The epoch that the file gives itself, else its modification time, but above the one in force."""
        if shard_map.epoch is not None:
            return shard_map.epoch
        modified_ms = min(self._modified_ms(), int(time.time() * 1000) + MAX_AHEAD_MS)
        return modified_ms if current is None else min(max(modified_ms, current + 1), MAX_EPOCH)

    def _modified_ms(self) -> int:
        return self._look[-1] // 1_000_000 if self._look else 0

    def _stat(self) -> tuple[int, ...]:
        try:
            status = self._path.stat()
        except OSError as error:
            raise ShardMapError([f"cannot be read: {error.strerror}"]) from error
        except ValueError as error:
            raise ShardMapError([f"not the name of a file: {error}"]) from error
        return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns

    def _read(self) -> bytes:
        try:
            if not self._path.is_file():
                raise ShardMapError(["not a regular file"])
            with self._path.open("rb") as file:
                return file.read(MAX_FILE_BYTES + 1)
        except OSError as error:
            raise ShardMapError([f"cannot be read: {error.strerror}"]) from error


class MapServers(MapSource):
    """The servers' own map, for clients that are given addresses only."""

    ASK_SECONDS = 1.0
    SILENT_SECONDS, PAUSE_SECONDS = 0.5, 0.05

    def __init__(self, addresses: Sequence[str], is_routed: bool = False) -> None:
        self._is_routed = is_routed
        self._addresses = {address: _parse_address(address) for address in addresses}
        self._ask_at = 0.0
        self._turn = 0
        """Names the node to ask. It stays while that node answers."""
        self._taken: tuple[bytes, object] | None = None
        """The last answer, and the cluster's `last_change` after it."""

    @property
    def addresses(self) -> set[Address]:
        return set(self._addresses.values())

    def prepare(self, cluster: Cluster) -> None:
        cluster.set_seeds(self._addresses, self._is_routed)

    async def fetch(self, link: Link, deadline: float) -> None:
        """A load balancer may choose a hung node, so after a silence the addresses are tried until the deadline."""
        silent_at = time.monotonic() + self.SILENT_SECONDS
        failures = latest = await self._ask_each(link, deadline)
        while latest and silent_at < time.monotonic() < deadline - self.SILENT_SECONDS and not link.cluster.is_closed:
            pause = Waiter()
            pause.due = 1
            await link.wait(pause, time.monotonic() + self.PAUSE_SECONDS)
            latest = await self._ask_each(link, deadline)
        if latest:
            raise ClientClosedError("the client was closed") if link.cluster.is_closed else failure_of(failures)

    async def _ask_each(self, link: Link, deadline: float) -> list[ReplicaFailure]:
        """Asks one node after the other, each for its share of the time. Returns no failures if one has answered."""
        failures = []
        for number, name in enumerate(sorted(self._addresses, key=link.cluster.fallback.is_unreachable)):
            share = (deadline - time.monotonic()) / (len(self._addresses) - number)
            end = time.monotonic() + share
            answer = link.start(name, Method.GET_SHARD_MAP, b"", share, Waiter())
            try:
                while answer.outcome is None and time.monotonic() < end:
                    answer.waiter.due = 1
                    await link.wait(answer.waiter, end)
            finally:
                answer.cancel()
            try:
                self._take(link, answer.payload())
            except ReplicaError as error:
                failures.append(ReplicaFailure.of(name, error))
            except ShardMapError as error:
                raise ShardMapError(error.faults, f"of {name}") from error.__cause__
            else:
                self._ask_at = time.monotonic() + self.ASK_SECONDS
                return []
        return failures

    def look(self, link: Link) -> None:
        if time.monotonic() < self._ask_at or not link.cluster.has_map:
            return
        self._ask_at = time.monotonic() + self.ASK_SECONDS
        nodes, turn = link.cluster.all_nodes(), self._turn
        name = nodes[turn % len(nodes)]
        self._turn = turn + 1

        def take(payload: bytes) -> None:
            self._turn = turn
            try:
                self._take(link, payload)
            except ShardMapError as error:
                logger.warning("%s: the shard map is refused: %s", name, error.message)

        link.ask(name, Method.GET_SHARD_MAP, b"", link.cluster.options.timeout, take)

    def _take(self, link: Link, payload: bytes) -> None:
        """Reading hundreds of views takes milliseconds, so it skips an answer that can change nothing."""
        cluster = link.cluster
        if self._taken == (payload, cluster.last_change) and not cluster.routing.has_disputed_views:
            return
        answer = decoded(kv_pb2.GetShardMapResponse, payload)
        if not cluster.has_map or answer.epoch > cluster.routing.epoch:
            shard_map = parse_shard_map(answer.json)
            is_same_run = cluster.has_map and cluster.routing.epoch > 0
            # In a planned cluster a node may move to another address.
            if is_same_run and (faults := cluster.routing.map.succession_faults(replace(shard_map, nodes={}))):
                raise ShardMapError(faults)
            cluster.follow(shard_map, answer.epoch)
        for view in answer.views:
            cluster.learn(view)
        self._taken = payload, cluster.last_change
        link.notice_changes()


def map_source(cluster: str | os.PathLike[str] | None, nodes: Sequence[str]) -> MapSource:
    """Chooses the map's source from a client's arguments. Raises TypeError and InvalidArgumentError."""
    if addresses := arguments.addresses(nodes):
        if cluster is not None:
            raise InvalidArgumentError("give a URL, a shard map's file or addresses of nodes, but only one of them")
        return MapServers(addresses)
    if cluster is None:
        url, file = os.environ.get("SHARDKV_URL"), os.environ.get("SHARDKV_SHARDMAP")
        if file and not url:
            return MapFile(file)
        servers = _servers_in("SHARDKV_URL", url or DEFAULT_URL)
        if file and (mismatch := MapFile(file).mismatch(servers.addresses)):
            raise InvalidArgumentError(
                "SHARDKV_URL and SHARDKV_SHARDMAP are both set, and may name different clusters: unset one of them "
                f"({file}: {mismatch})"
            )
        return servers
    if isinstance(cluster, str) and "://" in cluster:
        return _servers_in("the URL", cluster)
    return MapFile(cluster)


def _servers_in(what: str, url: str) -> MapServers:
    """The error does not show the URL, which may have a password."""
    match = re.fullmatch(rf"(?i:{SCHEME})([^/@?#\s]+)/?(?:\?routed=(true|false))?", url)
    if not match or "" in (hosts := match[1].split(",")):
        raise InvalidArgumentError(
            f"{what} must be {SCHEME}HOST:PORT,HOST:PORT,… without spaces, a user or a path; "
            "the only option is ?routed=true"
        )
    addresses = [host if ":" in host.rpartition("]")[2] else f"{host}:{DEFAULT_PORT}" for host in hosts]
    return MapServers(addresses, is_routed=match[2] == "true")


def _parse_address(text: str) -> Address:
    match = _ADDRESS.fullmatch(text)
    if not match or not 1 <= int(match[2]) <= 65535:
        raise InvalidArgumentError(f"the address of a node must be HOST:PORT or [IPV6]:PORT, not {cut(text)!r}")
    return address_of(match[1], int(match[2]))
