"""The pauses of etcd.

Its three members have TLS and their default times: a heartbeat of 100 ms, and an election timeout of 1 s. The client
calls a healthy member. It tries again every 250 ms, and after nine attempts every 2 s. Its Gets are linearizable.
"""

from __future__ import annotations

from argparse import Namespace

from harness import Etcd, Network, Process, call, etcd_program, eventually, fetch
from pause_meter import FAULTS, ROUNDS, Clients, Fault, Meter, Store, neighbour, prepare, role, self_signed
from processes import prefer
from programs import VERSIONS, python_package
from report import Report

OPTIONS = {"rounds": ROUNDS}
PARTS = FAULTS
MEASURES_SHARDKV = False
PEER_PORT, TLS_PORT = 2380, 2381


class Members(Store):
    """The harness watches them at a port without TLS."""

    def __init__(self, network: Network) -> None:
        super().__init__()
        self.network = network
        with self.starting():
            self._etcd = self.enter_context(Etcd(network=network, start=False))
            hosts = {name: network.addresses[name] for name in self._etcd.names}
            self._certificate, key = self_signed(self.folder_or_temporary(None), list(hosts.values()))
            peers = {name: f"https://{host}:{PEER_PORT}" for name, host in hosts.items()}
            for name, host in hosts.items():
                self._etcd.options[name] = {
                    "heartbeat_interval": 100,
                    "election_timeout": 1000,
                    "initial_cluster": ",".join(map("=".join, peers.items())),
                    "listen_client_urls": f"http://{self._etcd.addresses[name]},https://{host}:{TLS_PORT}",
                    **dict.fromkeys(["listen_peer_urls", "initial_advertise_peer_urls"], peers[name]),
                    **dict.fromkeys(["cert_file", "peer_cert_file", "peer_trusted_ca_file"], self._certificate),
                    **dict.fromkeys(["key_file", "peer_key_file"], key),
                }
            for host in range(len(hosts)):
                self.revive(host)
            self.settle()

    def processes(self, host: int) -> list[Process]:
        return [self._etcd.processes[self._etcd.names[host]]]

    def namespaces(self, host: int) -> list[str]:
        return [self._etcd.names[host]]

    def revive(self, host: int) -> None:
        self._etcd.start(self._etcd.names[host])
        prefer(self.processes(host)[0].id)

    def leader(self) -> int:
        return self._etcd.names.index(eventually("etcd has a leader", self._etcd.leader))

    def clients(self, victim: int) -> Clients:
        host = self.network.addresses[self._etcd.names[neighbour(victim)]]
        settings = {"client": "etcd", "address": f"{host}:{TLS_PORT}", "authority": self._certificate}
        return {f"etcd, {role(victim == self.leader())}": settings}

    def is_settled(self) -> bool:
        return all(fetch(f"http://{address}/health") for address in self._etcd.addresses.values())


def measure(report: Report, options: Namespace, parts: dict[str, Fault]) -> None:
    prepare()
    VERSIONS["etcd"] = call(etcd_program(), "--version").partition("\n")[0]
    meter = Meter(python_package("grpcio", "grpcio"))
    with Network() as network, Members(network) as members:
        meter.suffer(members, parts, options.rounds)
    meter.write(report)
