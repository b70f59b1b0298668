"""Clusters that one machine cannot run, as /status.json would describe them, and a server for them."""

import json
import math
import random
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

MIB = 1 << 20
NOW_MS = 1_798_800_000_000


def share_of(load: dict[str, Any], share: float) -> dict[str, Any]:
    port = {name: load[name] for name in ("median_microseconds", "p99_microseconds")}
    port["requests"] = [int(share * count) for count in load["requests"]]
    return port | {"failed": [0] * 60, "refused": [0] * 60, "code": [""] * 60}


def event(kind: str, nodes: list[str], text: str, seconds_ago: int) -> dict[str, Any]:
    end = NOW_MS - 1000 * seconds_ago
    return {
        "kind": kind,
        "nodes": nodes,
        "text": text,
        "start_ms": end - 40_000,
        "end_ms": end,
        "ongoing": end == NOW_MS,
    }


def healthy(names: list[str], shard_count: int) -> dict[str, Any]:
    chance = random.Random(1)
    shards = []
    for shard in range(1, shard_count + 1):
        members = [names[(shard - 1 + place) % len(names)] for place in range(3)]
        shards.append({"shard": shard, "wanted": members, "members": list(members)})
    nodes = []
    for index, name in enumerate(names):
        held = [shard["shard"] for shard in shards if name in shard["wanted"]]
        memory = chance.randint(4800, 6000) * MIB
        load: dict[str, Any] = {
            "age_ms": [5000 * (59 - step) for step in range(60)],
            "duration_ms": [5000] * 60,
            "requests": [int(2e5 + 6e4 * math.sin(step / 9) + chance.gauss(0, 1e4)) for step in range(60)],
            "median_microseconds": [chance.randint(110, 150) for _ in range(60)],
            "p99_microseconds": [int(500 + chance.expovariate(1 / 120)) for _ in range(60)],
            "memory_bytes": [int(memory * (0.9 + step / 590)) for step in range(60)],
        }
        load["ports"] = {
            port: share_of(load, share) for port, share in (("native", 0.2), ("grpc", 0.1), ("redis", 0.7))
        }
        node = {"node": name, "address": f"10.0.0.{index + 1}:9000", "zone": f"eu-west-1{'abc'[index % 3]}"}
        node |= {"server_version": "0.4.0", "cluster": "5f0c2a9e", "registry": "etcd://10.0.1.1:2379", "load": load}
        node |= {"uptime_ms": 86_400_000, "memory_bytes": memory, "memory_limit_bytes": 8192 * MIB}
        node |= {
            "connections": {"count": chance.randint(900, 1400), "limit": 10_000, "reserved": 100},
            "busy_percent": 38,
        }
        node["disk"] = {"bytes": 100_000 * MIB, "free_bytes": 100_000 * MIB - 3 * memory, "flush_microseconds": 900}
        node["shards"] = [
            {"shard": shard, "state": "serving", "keys": 400_000 + 37 * shard, "bytes": 90 * MIB} for shard in held
        ]
        nodes.append(node)
    status = {"ready": True, "problems": [], "obstacles": [], "nodes": nodes, "shards": shards}
    status |= {"now_ms": NOW_MS, "last_backup_at_ms": NOW_MS - 12_000, "continuous_backups": True, "events": []}
    status["databases"] = [
        {"database": number, "bytes": used * MIB, "limit_bytes": limit * MIB, "protected": number == 0}
        for number, used, limit in ((0, 2100, 0), (1, 610, 1024), (2, 75, 512))
    ]
    survives = {"process": True, "host": True, "zone": True, "summary": "survives the loss of any host or any zone"}
    etcd = [{"name": name, "address": "10.0.1.1:2379", "up": True, "failure": ""} for name in names[:3]]
    return status | {"survives": survives, "etcd_members": etcd}


def broken(names: list[str], shard_count: int) -> dict[str, Any]:
    """The second node is down, and the third one copies two shards."""
    status = healthy(names, shard_count)
    down, copying = status["nodes"][1:3]
    name = down["node"]
    problem = {"kind": "node_down", "severity": "warning", "nodes": [name], "shards": []}
    problem["summary"] = f"{name} does not answer, and {len(down['shards'])} shards lack a replica"
    problem["remedy"] = f"start it, or replace it: shardkv node replace {name} NEW --address HOST:PORT"
    registry = {"kind": "registry_fails", "severity": "critical", "nodes": names[:1], "shards": []}
    registry["summary"] = (
        f"{names[0]}: the registry is unavailable, so no shard can fail over or move: etcd does not answer"
    )
    registry["remedy"] = "repair the registry or the network to it, and do not stop any node until then"
    status |= {"ready": False, "problems": [problem, registry]}
    status["events"] = [
        event("failover", [name], "crashed or was killed; 48 shards failed over within 310 ms; out for 40 s", 0),
        event("errors", names, "calls at the redis port failed with TRYAGAIN (160000 times in 40 s)", 0),
        *(event("change", names[:1], f"somebody flushed database {number}", 900 * number) for number in range(1, 9)),
    ]
    status["last_backup_at_ms"] -= 3_600_000
    status["databases"][1]["bytes"] = 1020 * MIB
    for node in status["nodes"]:
        redis = node["load"]["ports"]["redis"]
        redis["failed"][-8:], redis["code"][-8:] = [20_000] * 8, ["TRYAGAIN"] * 8
    status["survives"] = dict.fromkeys(["process", "host", "zone"], False)
    status["survives"]["summary"] = "survives nothing: one more failure can cause an outage"
    status["etcd_members"][1] |= {"up": False, "failure": "Connection refused"}
    status["nodes"][1] = {field: down[field] for field in ("node", "address", "zone")} | {"error": "no answer"}
    for shard in status["shards"]:
        shard["members"] = [member for member in shard["members"] if member != name]
    for share, shard in enumerate(copying["shards"][:2], 1):
        members = status["shards"][shard["shard"] - 1]["members"]
        members.remove(copying["node"])
        shard |= {"state": "joining", "source": members[0], "copied_bytes": 30 * share * MIB, "copy_elapsed_ms": 2000}
    return status


def serve(page: bytes, status: dict[str, Any]) -> str:
    """Serves the dashboard with this status and no security headers until the process exits. Returns its URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Type", "text/html" if self.path == "/" else "application/json")
            self.end_headers()
            self.wfile.write(page if self.path == "/" else json.dumps(status).encode())

        def log_message(self, *_: Any) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}/"
