"""A real Valkey or Redis with failover: in Cluster mode, or behind Sentinel."""

from __future__ import annotations

from pathlib import Path

from .processes import Process, Resources, eventually, free_port
from .programs import call
from .valkey import redis_program

SLOTS = 16384


class RedisServer(Resources):
    """One server on 127.0.0.1. It saves nothing, so it is empty after `kill` and `start`."""

    def __init__(self, *options: object, configuration: str = 'save ""\nrepl-diskless-sync-delay 0\n') -> None:
        super().__init__()
        with self.starting():
            self.port, self._options = free_port(), options
            self.folder: Path = self.folder_or_temporary(None)
            (self.folder / "config").write_text(f"bind 127.0.0.1\nport {self.port}\ndir {self.folder}\n{configuration}")
            self.start()

    def start(self) -> None:
        (self.folder / "dump.rdb").unlink(missing_ok=True)
        self.process = self.enter_context(Process(redis_program("server"), self.folder / "config", *self._options))
        eventually("Redis answers", lambda: self.ask("PING") == "PONG")

    def kill(self) -> None:
        self.process.kill()

    def ask(self, *words: object) -> str:
        """The reply, with one element on each line. An error reply raises HarnessError."""
        return call(redis_program("cli"), "-e", "-p", self.port, *words).strip()

    def wait_for_primary(self) -> None:
        eventually("the replica follows", lambda: "master_link_status:up" in self.ask("INFO", "replication"))


class RedisCluster(Resources):
    """`primaries` have equal ranges of slots, in order. `replicas[i]` follows `primaries[i]`."""

    def __init__(self, *options: object, primaries: int = 3, replicas: int = 0) -> None:
        """`replicas` is their number in all. Each server gets the `options`."""
        super().__init__()
        with self.starting():
            buses = [free_port() for _ in range(primaries + replicas)]
            options = ("--cluster-enabled", "yes", "--cluster-node-timeout", 5000, *options)
            servers = [self.enter_context(RedisServer("--cluster-port", bus, *options)) for bus in buses]
            self.primaries, self.replicas = servers[:primaries], servers[primaries:]
            for index, server in enumerate(self.primaries):
                server.ask("CLUSTER", "ADDSLOTSRANGE", index * SLOTS // primaries, (index + 1) * SLOTS // primaries - 1)
            for index, server in enumerate(servers):
                server.ask("CLUSTER", "SET-CONFIG-EPOCH", index + 1)
                for other in range(index):
                    server.ask("CLUSTER", "MEET", "127.0.0.1", servers[other].port, buses[other])
            self.wait_ready()
            for index, replica in enumerate(self.replicas):
                replica.ask("CLUSTER", "REPLICATE", self.primaries[index].ask("CLUSTER", "MYID"))
                replica.wait_for_primary()
            eventually(
                "all know the replicas",
                lambda: all(server.ask("CLUSTER", "NODES").count("slave") == replicas for server in servers),
            )

    @property
    def port(self) -> int:
        """The port of the last primary, for clients to begin at."""
        return self.primaries[-1].port

    def wait_ready(self) -> None:
        running = [server for server in self.primaries + self.replicas if server.process.is_running]
        eventually("all slots are served", lambda: all("state:ok" in each.ask("CLUSTER", "INFO") for each in running))

    def fail_over(self, index: int = 0) -> None:
        """Kills a primary, and promotes its replica. The two swap their places in the lists."""
        old, new = self.primaries[index], self.replicas[index]
        old.kill()
        new.ask("CLUSTER", "FAILOVER", "TAKEOVER")
        self.primaries[index], self.replicas[index] = new, old
        eventually(
            "all know the new primary",
            lambda: all(str(old.port) not in server.ask("CLUSTER", "SLOTS").split() for server in self.primaries),
        )
        self.wait_ready()


class RedisSentinel(Resources):
    """A primary, a replica, and `sentinels`, which call them `mymaster`. `sentinel` is the first."""

    def __init__(self, sentinels: int = 1) -> None:
        super().__init__()
        with self.starting():
            self.primary = self.enter_context(RedisServer())
            self.replica = self.enter_context(RedisServer("--replicaof", "127.0.0.1", self.primary.port))
            self.replica.wait_for_primary()
            monitor = f"sentinel monitor mymaster 127.0.0.1 {self.primary.port} 1\n"
            self.sentinels = [
                self.enter_context(RedisServer("--sentinel", configuration=monitor)) for _ in range(sentinels)
            ]
            self.sentinel = self.sentinels[0]
            eventually("the sentinels meet", lambda: f"num-other-sentinels\n{sentinels - 1}" in self._ask("MASTER"))
            eventually("the sentinel knows the replica", lambda: "master-link-status\nok" in self._ask("REPLICAS"))

    def fail_over(self) -> None:
        """Swaps `primary` and `replica`. The old primary still calls itself master for about ten seconds."""
        eventually("the failover begins", lambda: self._ask("FAILOVER"))
        eventually("the promotion", lambda: str(self.replica.port) in self._ask("GET-MASTER-ADDR-BY-NAME"))
        self.primary, self.replica = self.replica, self.primary

    def _ask(self, subcommand: str) -> str:
        return self.sentinel.ask("SENTINEL", subcommand, "mymaster")
