"""Starts real servers, etcd and network namespaces for all tests, tools and benchmarks that are written in Python.

`Cluster()` is the reference cluster, the one that the manual installs. Each departure from it is an explicit argument.
The package needs Python 3.9 and its standard library only. Put Tests/Support on the module path to import it.
"""

from .cluster import Cluster, Node, in_a_ring
from .credentials import Credentials, make_certificates
from .disks import SimulatedDisk, flip_bits, preload
from .etcd import Etcd
from .logs import end_of_log
from .machines import Machine
from .network import Network
from .processes import WAIT_LIMIT_SECONDS, Process, eventually, flags, free_port, reserved_port
from .programs import ROOT, TOOLS, HarnessError, call, etcd_program, fetch, install, require_tool, server_program
from .valkey import export_into_redis, real_redis, redis_program

__all__ = [
    "ROOT",
    "TOOLS",
    "WAIT_LIMIT_SECONDS",
    "Cluster",
    "Credentials",
    "Etcd",
    "HarnessError",
    "Machine",
    "Network",
    "Node",
    "Process",
    "SimulatedDisk",
    "call",
    "end_of_log",
    "etcd_program",
    "eventually",
    "export_into_redis",
    "fetch",
    "flags",
    "flip_bits",
    "free_port",
    "in_a_ring",
    "install",
    "make_certificates",
    "preload",
    "real_redis",
    "redis_program",
    "require_tool",
    "reserved_port",
    "server_program",
]
