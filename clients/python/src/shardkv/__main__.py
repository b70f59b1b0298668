"""The command line: `python -m shardkv shell`."""

from __future__ import annotations

import argparse
import re
import sys
from pathlib import Path

from .blocking import Client
from .errors import ShardKVError
from .options import Options
from .shell import run_shell

_UNITS = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}


def _duration(text: str) -> float:
    match = re.fullmatch(r"([0-9]+(?:\.[0-9]+)?)(ms|s|m|h|d)", text)
    if not match or float(match[1]) == 0:
        raise argparse.ArgumentTypeError("expected a time above 0 with its unit: 250ms, 1s, 2m")
    return float(match[1]) * _UNITS[match[2]]


def _url(text: str) -> str:
    """The client would take any other text for the name of a file."""
    if "://" not in text:
        raise argparse.ArgumentTypeError("expected shardkv://HOST:PORT,…")
    return text


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m shardkv")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    shell = commands.add_parser("shell", help="read commands, a line each, and print a line for each")
    cluster = shell.add_mutually_exclusive_group()
    cluster.add_argument("--shardmap", type=Path, help="the shard map's file; without it, SHARDKV_SHARDMAP")
    cluster.add_argument("--url", type=_url, help="shardkv://HOST:PORT,… of nodes; without it, SHARDKV_URL")
    cluster.add_argument("--nodes", help="HOST:PORT,… of nodes to ask for the map")
    shell.add_argument("--database", type=int, help="use the keys of this Redis database, from 0 to 15")
    shell.add_argument("--timeout", type=_duration, help="how long a call may take, with its unit: 250ms, 1s, 2m")
    shell.add_argument("--replicate", action="store_true", help="send each write to all replicas at once")
    shell.add_argument(
        "--hedge-after", type=_duration, help="when a read also asks the next replica: 20ms; never without it"
    )
    shell.add_argument("--tls-ca", help="speak TLS, with servers of this authority; without it, SHARDKV_TLS_CA")
    shell.add_argument("--tls-certificate", help="this client's certificate; without it, SHARDKV_TLS_CERTIFICATE")
    shell.add_argument("--tls-key", help="its private key, if that is in another file; without it, SHARDKV_TLS_KEY")
    shell.add_argument("--token-file", help="holds this client's token; without it, SHARDKV_TOKEN has the token itself")
    return parser


def _options(arguments: argparse.Namespace) -> Options:
    return Options(
        replicate=arguments.replicate,
        hedge_after=arguments.hedge_after,
        tls=arguments.tls_ca,
        tls_certificate=arguments.tls_certificate,
        tls_key=arguments.tls_key,
        token_file=arguments.token_file,
    )


def main() -> int:
    """The exit code: 1 if there is no client to be had, as with a faulty map, 2 if a command in a pipe failed."""
    arguments = _parser().parse_args()
    nodes = [] if arguments.nodes is None else arguments.nodes.split(",")
    cluster = arguments.url or arguments.shardmap
    try:
        client = Client(cluster, nodes=nodes, database=arguments.database, options=_options(arguments))
    except (ShardKVError, ValueError, OSError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    with client:
        return run_shell(client, arguments.timeout)


if __name__ == "__main__":
    sys.exit(main())
