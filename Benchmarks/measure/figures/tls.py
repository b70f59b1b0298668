"""What TLS costs the server, and which protocols and ciphers it accepts.

CPU: Gets of 32 B on 16 connections, at the two ports of one server. A ratio is that of two runs side by side: the
median of all rounds, and the least and the greatest. The scan fails for a protocol before TLS 1.2, and for a cipher
without forward secrecy or without authenticated encryption.
"""

from __future__ import annotations

import json
import re
import sys
import tempfile
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

from cluster import one_node
from processes import Process, free_port
from programs import ROOT, VERSIONS, MeasureError, call, install, python_package
from report import Report
from samples import in_turns, middle, ratios, spread
from servers import Server

OPTIONS = {"rounds": (int, 7, 1, "pairs of runs"), "seconds": (float, 0.6, 0.3, "of a run")}
TARGETS = {1: 1.25, 16: 1.20}
PROTOCOLS = {"SSL 2.0": "sslv2", "SSL 3.0": "sslv3", "TLS 1.0": "tlsv1"}
PROTOCOLS |= {f"TLS 1.{minor}": f"tlsv1_{minor}" for minor in (1, 2, 3)}
"""With their options of sslyze."""
STRONG = re.compile(r"(TLS_|ECDHE-(ECDSA|RSA)-)(AES_?\d+.GCM|CHACHA20.POLY1305).*")


@contextmanager
def secured() -> Iterator[tuple[Server, dict[str, int]]]:
    """A server at its plain port, and its ports with TLS."""
    install("openssl:openssl")
    ports = {"ShardKV": free_port(), "gRPC": free_port()}
    with tempfile.TemporaryDirectory(prefix="shardkv-measure.") as folder:
        call(ROOT / "scripts/make-certificates.sh", folder, "n1@127.0.0.1")
        files = {"tls_certificate": f"{folder}/n1.pem", "tls_key": f"{folder}/n1.key"}
        tls, grpc = (f"127.0.0.1:{port}" for port in ports.values())
        with one_node(**files, tls_listen=tls, grpc_listen=grpc) as server:
            yield server, ports


def cpu(report: Report, options: Namespace) -> None:
    with secured() as (plain, ports):
        plain.fill(depth=64)
        secure = replace(plain, port=ports["ShardKV"])
        for depth, target in TARGETS.items():
            run = partial(Server.run, depth=depth, seconds=options.seconds)
            runs = in_turns(options.rounds, {"plain": partial(run, plain), "TLS": partial(run, secure, tls=True)})
            cells = {f"{name}, µs": f"{middle(results, 'server_cpu_us'):.2f}" for name, results in runs.items()}
            ratio = spread(ratios(runs["TLS"], runs["plain"], "server_cpu_us"))
            report.row({"CPU of a Get": f"P={depth}", **cells, "TLS / plain": f"{ratio}, target {target:.2f}"})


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
