"""What a release has written, for later programs to read. `scripts/test.sh releases --record` runs this file.

Each release has a folder beside this file:

    VERSION/files.tar.xz    the data directories of two killed clusters, their registries, and a backup
    VERSION/contents.json   what clients have read from each cluster
    VERSION/frames.json     a client's requests, and the server's responses
    VERSION/numbers.json    the numbers of the protocol, from proto/conformance
    VERSION/proto.binpb     the .proto files, as `buf build` writes them

The last three exist only for 0.5.0 and later.

0.2.0/upgraded.tar.xz has that release's cluster with etcd, after 0.3.0 has raised its format while n3 was down. This
file records it if SHARDKV_BINARY is 0.3.0, and its argument is --upgraded.

Both clusters have three nodes with disks, TLS and tokens, but only six shards. One has etcd, with one member, and the
other has a directory for its registry. Their secrets are public, and belong to no real cluster.
"""

from __future__ import annotations

import base64
import hashlib
import json
import shutil
import socket
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import redis
from harness import ROOT, Cluster, Etcd, call, eventually, fetch, server_program

from shardkv import Client, Options
from shardkv import kv_pb2 as kv
from shardkv.frames import PREFACE, Frame, FrameParser, FrameType, Method

FOLDER = Path(__file__).resolve().parent
NUMBERS = ROOT / "proto/conformance/numbers.json"
FORMAT_5 = FOLDER / "0.2.0"
REGISTRIES = ("etcd", "directory")
ORDINARY, SHARDED = 0, 3
"""Redis databases."""
CENTURY = 100 * 365 * 86400


def releases() -> list[Path]:
    return sorted(path.parent for path in FOLDER.glob("*/files.tar.xz"))


def new_cluster(registry: str, *, start: bool = True) -> Cluster:
    return Cluster(policy={"shards": 6}, etcd_members=int(registry == "etcd"), redis=True, start=start)


def native_client(cluster: Cluster) -> Client:
    assert cluster.credentials
    options = Options(tls=cluster.credentials.authority, token=cluster.credentials.token, timeout=60)
    return Client(cluster.url, options=options)


def redis_client(cluster: Cluster, database: int) -> redis.Redis:
    assert cluster.credentials
    node, credentials = cluster.nodes["n1"], cluster.credentials
    security: Any = {"ssl": True, "ssl_ca_certs": str(credentials.authority), "password": credentials.token}
    return redis.Redis(node.host, node.redis_port, database, socket_timeout=60, **security)


# Contents


def fill(cluster: Cluster, name: str) -> None:
    """Writes each kind of record, under keys that begin with the name."""
    with native_client(cluster) as client:
        client.set(f"{name}:plain", "text")
        client.set(f"{name}:empty", b"")
        client.set(name.encode() + b":\xff\0", bytes(range(256)) * 1200)
        client.set(f"{name}:session", "cart", ttl=CENTURY)
        client.set(f"{name}:renewed", "cart", ttl=3600)
        client.touch(f"{name}:renewed", ttl=CENTURY)
        client.set(f"{name}:expired", "gone", ttl=0.001)
        client.set(f"{name}:deleted", "gone")
        client.delete(f"{name}:deleted")
        client.increment(f"{name}:counter", 41)
    for database in (ORDINARY, SHARDED):
        with redis_client(cluster, database) as client:
            client.set(f"{name}:string", b"\xffRDS\x01\0", ex=CENTURY)
            # A large collection is a tree of pages.
            for size, count in (("small", 3), ("large", 1500)):
                items = [f"item {number:015}" for number in range(count)]
                client.hset(f"{name}:{size} hash", mapping=dict.fromkeys(items, "value"))
                client.rpush(f"{name}:{size} list", *items)
                client.sadd(f"{name}:{size} set", *items)
                client.zadd(f"{name}:{size} zset", {item: number / 3 for number, item in enumerate(items)})


def contents(cluster: Cluster) -> dict[str, dict[str, Any]]:
    """For each key, a digest of its value and whether it expires. A native key also has its version."""

    def record(value: object, expires: bool) -> dict[str, Any]:
        return {"value": hashlib.sha256(repr(value).encode()).hexdigest()[:16], "expires": expires}

    found = {}
    with native_client(cluster) as client:
        for entry in (*client.scan("checkpoint:"), *client.scan("log:")):
            found[repr(entry.key)] = record(entry.value, entry.ttl is not None) | {"version": entry.version}
    for database in (ORDINARY, SHARDED):
        with redis_client(cluster, database) as client:
            for key in client.scan_iter():
                found[f"{database} {key!r}"] = record(redis_value(client, key), client.ttl(key) > 0)
    return found


def redis_value(client: redis.Redis, key: bytes) -> object:
    readers: dict[bytes, Any] = {
        b"string": lambda: client.get(key),
        b"hash": lambda: sorted(client.hgetall(key).items()),
        b"list": lambda: client.lrange(key, 0, -1),
        b"set": lambda: sorted(client.smembers(key)),
        b"zset": lambda: [tuple(pair) for pair in client.zrange(key, 0, -1, withscores=True)],
    }
    return readers[client.type(key)]()


# Frames


def requests() -> Iterator[Frame]:
    """They have no call ids, because a server refuses old ones."""
    key, operation = b"frames", kv.TransactRequest.Operation
    messages = [
        (Method.SET, kv.SetRequest(key=key, value=b"1", ttl_ms=3_600_000)),
        (Method.GET, kv.GetRequest(key=key)),
        (Method.INCREMENT, kv.IncrementRequest(key=key, amount=2)),
        (Method.TOUCH, kv.TouchRequest(key=key, persist=True, with_value=True)),
        (Method.TRANSACT, kv.TransactRequest(then=[operation(set=kv.SetRequest(key=key, value=b"4"))])),
        (Method.LOCK, kv.LockRequest(key=key, owner=b"late", ttl_ms=1000)),
        (Method.DELETE, kv.DeleteRequest(key=key, with_old_value=True)),
        (Method.GET, kv.GetRequest(key=key)),
        (Method.GET, kv.GetRequest()),
    ]
    for number, (method, message) in enumerate(messages, 1):
        yield Frame(FrameType.REQUEST, code=method, request_id=number, payload=message.SerializeToString())


def exchange(cluster: Cluster, frames: Iterable[bytes]) -> Iterator[Frame]:
    """Authenticates at n1, and yields the response to each frame."""
    assert cluster.credentials
    node, parser = cluster.nodes["n1"], FrameParser(1 << 26)
    token = kv.AuthenticateRequest(token=cluster.credentials.token).SerializeToString()
    greeting = PREFACE + Frame(FrameType.REQUEST, code=Method.AUTHENTICATE, payload=token).encode()
    plain = socket.create_connection((node.host, node.port), 60)
    with cluster.credentials.context().wrap_socket(plain, server_hostname=node.host) as connection:

        def ask(frame: bytes) -> Frame:
            connection.sendall(frame)
            while data := connection.recv(1 << 16):
                for response in map(Frame._make, parser.feed(data)):
                    if response.type == FrameType.RESPONSE:
                        return response
            raise ConnectionResetError("the server closed the connection")

        ask(greeting)
        yield from map(ask, frames)


# etcd


def ask_etcd(etcd: Etcd, path: str, request: object) -> Any:
    return json.loads(fetch(f"http://{etcd.addresses['e1']}/v3/kv/{path}", json.dumps(request).encode(), timeout=60))


EVERYTHING = dict.fromkeys(["key", "range_end"], base64.b64encode(b"\0").decode())


def save_etcd(etcd: Etcd, file: Path) -> None:
    """Saves keys instead of files, so that any version of etcd can take them."""
    found = ask_etcd(etcd, "range", EVERYTHING)
    file.write_text(json.dumps({"revision": int(found["header"]["revision"]), "keys": found["kvs"]}))


def load_etcd(etcd: Etcd, file: Path) -> None:
    """Gives each key its old revision. Nodes would take a registry with lower ones for stale."""
    saved, filler = json.loads(file.read_text()), {"key": base64.b64encode(b"filler").decode()}
    for revision in range(etcd.revision() + 1, saved["revision"] + 1):
        keys = [key for key in saved["keys"] if int(key["mod_revision"]) == revision]
        puts = [{"key": key["key"], "value": key.get("value", "")} for key in keys] or [filler]
        ask_etcd(etcd, "txn", {"success": [{"request_put": put} for put in puts]})


# Recording and reviving


def copy_sparsely(source: Path, target: Path) -> None:
    """A log file is preallocated, and mostly zeros."""
    target.parent.mkdir(parents=True, exist_ok=True)
    call("cp", "--archive", "--sparse=always", source, target)


def cause_checkpoints(cluster: Cluster) -> None:
    """Writes until each node has replaced its first log file by a checkpoint."""
    first = [file for node in cluster.nodes.values() for file in node.data.glob("log-*")]
    with native_client(cluster) as client:
        while any(file.exists() for file in first):
            client.set("filler", bytes(1 << 18))
        client.delete("filler")


def record_cluster(registry: str, files: Path, release: Path) -> dict[str, dict[str, Any]]:
    with new_cluster(registry) as cluster:
        cluster.run("settings", "--max-value-bytes", "1MiB")
        cluster.run("redis", "shard", SHARDED)
        fill(cluster, "checkpoint")
        cause_checkpoints(cluster)
        fill(cluster, "log")
        if registry == "etcd":
            cluster.run("backup", files / "backup")
            sent = [frame.encode() for frame in requests()]
            pairs = zip(sent, exchange(cluster, sent), strict=True)
            write_json(release / "frames.json", [{"request": a.hex(), "response": b.encode().hex()} for a, b in pairs])
        found = contents(cluster)
        kill_and_save(cluster, files / registry)
    return found


def kill_and_save(cluster: Cluster, folder: Path) -> None:
    cluster.kill()
    for name, node in cluster.nodes.items():
        copy_sparsely(node.data, folder / name)
    if cluster.etcd:
        save_etcd(cluster.etcd, folder / "keys.json")
    else:
        shutil.copytree(cluster.folder / "registry", folder / "registry")


def pack(files: Path, archive: Path) -> None:
    """Spare files are only room for later logs."""
    call("tar", "--sparse", "--exclude=spare-*", "-C", files, "-cJf", archive, ".")


def revive(registry: str, files: Path) -> Cluster:
    """Returns the recorded cluster, with new ports and certificates. Its nodes are not started."""
    cluster = new_cluster(registry, start=False)
    with cluster.starting():
        for name, node in cluster.nodes.items():
            copy_sparsely(files / registry / name, node.data)
        if cluster.etcd:
            cluster.etcd.lose_data()
            load_etcd(cluster.etcd, files / registry / "keys.json")
        else:
            shutil.rmtree(cluster.folder / "registry")
            shutil.copytree(files / registry / "registry", cluster.folder / "registry")
    return cluster


def write_json(file: Path, document: object) -> None:
    file.write_text(json.dumps(document, indent=1, sort_keys=True) + "\n")


def record(buf: str) -> None:
    version = call(server_program(), "--version").split()[1].partition("+")[0]
    if (FOLDER / version).exists():
        sys.exit(f"error: {FOLDER / version} exists. A release's files never change, so raise the version first.")
    with tempfile.TemporaryDirectory() as temporary:
        files, release = Path(temporary, "files"), Path(temporary, "release")
        release.mkdir()
        write_json(release / "contents.json", {each: record_cluster(each, files, release) for each in REGISTRIES})
        pack(files, release / "files.tar.xz")
        shutil.copy(NUMBERS, release)
        call(buf, "build", ROOT / "proto", "--exclude-source-info", "--output", release / "proto.binpb")
        shutil.copytree(release, FOLDER / version)
    print(f"wrote {FOLDER / version}")


def record_upgraded() -> None:
    with tempfile.TemporaryDirectory() as temporary:
        before, after = Path(temporary, "before"), Path(temporary, "after")
        shutil.unpack_archive(FORMAT_5 / "files.tar.xz", before)
        with revive("etcd", before) as cluster:
            cluster.start()
            cluster.wait_ready()
            cluster.stop("n3")
            cluster.run("settings", "--upgrade-format")
            for name in ("n1", "n2"):
                eventually("the format is raised", lambda name=name: format_on_disk(cluster, name) == 6)
            cluster.run("set", "upgraded", "yes")
            kill_and_save(cluster, after / "etcd")
        pack(after, FORMAT_5 / "upgraded.tar.xz")


def format_on_disk(cluster: Cluster, name: str) -> int:
    return int((cluster.nodes[name].data / "manifest").read_text().split()[3])


if __name__ == "__main__":
    if sys.argv[1] == "--upgraded":
        record_upgraded()
    else:
        record(buf=sys.argv[1])
