"""What TLS costs the server, and which protocols and ciphers it accepts.

CPU: Gets of 32 B on 16 connections, at the two ports of each server, with TLS 1.3 and AES-128-GCM. The echo server only
receives and sends: its extra cost is the least that OpenSSL allows. Redis stands in for Valkey. A ratio is that
of two runs side by side: the median of all rounds, followed by their range.
The scan fails for a protocol before TLS 1.2, and for a cipher without forward secrecy or authenticated encryption.
"""

from __future__ import annotations

import json
import re
import sys
import tempfile
from argparse import Namespace
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from cluster import one_node
from harness import call, free_port, install, make_certificates
from processes import Process
from programs import VERSIONS, MeasureError, python_package, shardkv
from report import Report
from samples import in_turns, middle, ratios, spread
from servers import Server, serving

OPTIONS = {
    "rounds": (int, 21, 1, "pairs of runs"),
    "seconds": (float, 0.3, 0.3, "of a run"),
    "peers": (str, "echo redis", "echo", "of echo and redis"),
}
CPU = "server_cpu_us"
DEPTHS, TARGETS = (1, 16), {("echo", 1): 1.15}
"""ShardKV beside a peer, both with TLS, by peer and requests in flight."""
PROTOCOLS = {"SSL 2.0": "sslv2", "SSL 3.0": "sslv3", "TLS 1.0": "tlsv1"}
PROTOCOLS |= {f"TLS 1.{minor}": f"tlsv1_{minor}" for minor in (1, 2, 3)}
"""With their options of sslyze."""
STRONG = re.compile(r"(TLS_|ECDHE-(ECDSA|RSA)-)(AES_?\d+.GCM|CHACHA20.POLY1305).*")


@contextmanager
def certificate() -> Iterator[tuple[str, str]]:
    """Returns the paths of a certificate and of its key."""
    install("openssl:openssl")
    with tempfile.TemporaryDirectory(prefix="shardkv-measure.") as folder:
        make_certificates(Path(folder), "n1@127.0.0.1", program=shardkv())
        yield f"{folder}/n1.pem", f"{folder}/n1.key"


@contextmanager
def secured() -> Iterator[tuple[Server, dict[str, int]]]:
    """A server at its plain port, and its ports with TLS."""
    ports = {"ShardKV": free_port(), "gRPC": free_port()}
    tls, grpc = (f"127.0.0.1:{port}" for port in ports.values())
    with (
        certificate() as (pem, key),
        one_node(tls_certificate=pem, tls_key=key, tls_listen=tls, grpc_listen=grpc) as node,
    ):
        yield node, ports


@contextmanager
def secured_peer(peer: str) -> Iterator[tuple[Server, int]]:
    """A peer at its plain port, and its port with TLS."""
    port = free_port()
    with certificate() as (pem, key):
        files = ["--tls-cert-file", pem, "--tls-key-file", key, "--tls-auth-clients", "no"]
        resp = ["--tls-port", port, *files, "--tls-ciphersuites", "TLS_AES_128_GCM_SHA256"]
        with serving(peer, options=["--tls", port, pem, key] if peer == "echo" else resp) as server:
            yield server, port


def cpu(report: Report, options: Namespace) -> None:
    with ExitStack() as stack:
        node, ports = stack.enter_context(secured())
        servers = {"ShardKV": (node, ports["ShardKV"])}
        servers |= {peer: stack.enter_context(secured_peer(peer)) for peer in options.peers.split()}
        runs = {}
        for name, (plain, port) in servers.items():
            plain.fill(depth=64)
            runs[name] = partial(plain.run, seconds=options.seconds)
            runs[f"{name} TLS"] = partial(replace(plain, port=port).run, seconds=options.seconds, tls=True)
        for depth in DEPTHS:
            results = in_turns(options.rounds, {name: partial(run, depth=depth) for name, run in runs.items()})
            for name in servers:
                plain, secure = results[name], results[f"{name} TLS"]
                ratio = spread(ratios(secure, plain, CPU))
                cells = {"plain, µs": f"{middle(plain, CPU):.2f}", "TLS, µs": f"{middle(secure, CPU):.2f}"}
                cells["TLS / plain"] = ratio
                ours = spread(ratios(results["ShardKV TLS"], secure, CPU))
                ours += f", target {TARGETS[name, depth]:.2f}" if (name, depth) in TARGETS else ""
                cells["ShardKV / it, both with TLS"] = "" if name == "ShardKV" else ours
                report.row({"CPU of a Get": f"P={depth}", "server": name, **cells})


def by_sslyze(port: int) -> dict[str, list[str]]:
    """The accepted ciphers of each protocol."""
    command = ["env", f"PYTHONPATH={python_package('sslyze', 'sslyze==6.*')}", sys.executable, "-m", "sslyze"]
    found = json.loads(
        call(*command, *(f"--{each}" for each in PROTOCOLS.values()), "--json_out=-", f"127.0.0.1:{port}")
    )
    VERSIONS["sslyze"] = f"sslyze {found['sslyze_version']}"
    scans, ciphers = found["server_scan_results"][0]["scan_result"] or {}, {}
    for protocol in PROTOCOLS:
        result = scans.get(re.sub("[ .]", "_", f"{protocol.lower()} cipher suites"), {}).get("result")
        if not result:
            raise MeasureError(f"sslyze could not scan {protocol}")
        ciphers[protocol] = [suite["cipher_suite"]["openssl_name"] for suite in result["accepted_cipher_suites"]]
    return ciphers


def by_openssl(port: int, protocol: str) -> list[str]:
    """Offers all ciphers but those that the server chose before, until it refuses. Of TLS 1.3, finds only one."""
    VERSIONS["openssl"] = call("openssl", "version").strip()
    command = ["openssl", "s_client", "-connect", f"127.0.0.1:{port}", f"-{PROTOCOLS[protocol].replace('v', '')}"]
    ciphers: list[str] = []
    while True:
        with Process(*command, "-cipher", ":!".join(["@SECLEVEL=0:ALL:eNULL", *ciphers])) as client:
            client.finish()
            chosen = re.search(r"Cipher is (\S+)", client.output)
            if not chosen:
                raise MeasureError(f"openssl could not try {protocol}: {client.errors}")
        if chosen[1] in ("(NONE)", *ciphers):
            return ciphers
        ciphers.append(chosen[1])


def scan(report: Report, _: Namespace) -> None:
    with secured() as (_server, ports):
        for name, port in ports.items():
            for protocol, ciphers in by_sslyze(port).items():
                others = by_openssl(port, protocol) if protocol.startswith("TLS") else []
                cells = {"sslyze": ", ".join(ciphers) or "–", "openssl s_client": ", ".join(others) or "–"}
                report.row({"port": name, "protocol": protocol, **cells})
                is_old = protocol < "TLS 1.2"
                if weak := [cipher for cipher in ciphers + others if is_old or not STRONG.fullmatch(cipher)]:
                    raise MeasureError(f"the {name} port accepts {protocol} with {', '.join(weak)}")
                if not is_old and not (ciphers and others):
                    raise MeasureError(f"the {name} port refuses {protocol}")


PARTS = {"cpu": cpu, "scan": scan}
