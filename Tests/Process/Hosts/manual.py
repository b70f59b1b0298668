"""Runs the commands of the manual, as they stand there, on Debian hosts. scripts/test.sh setup runs it."""

import json
import re
import socket
import ssl
import sys
from contextlib import ExitStack
from pathlib import Path

from harness import HarnessError, Machine, Network, eventually, fetch
from pages import blocks, commands, guide

INSTALL = "shardkv setup install cluster"
INSTALL_PACKAGES, *FIRST_STEPS = blocks(guide("install"), "Install ShardKV")


def failure(run, script):
    """The output of a script that must fail."""
    try:
        output = run(script)
    except HarnessError as error:
        return str(error).partition(" exited with code ")[2]
    raise AssertionError(f"{script} has succeeded: {output}")


class Site(ExitStack):
    """The operator's machine, and the hosts by the last number of their address in the manual.

    Host 3 differs from the others: it goes by a DNS name, and its login needs sudo.
    """

    def __init__(self, network, image):
        super().__init__()
        self._network, self._image = network, image
        self._addresses = {number: network.add_host(f"host{number}") for number in range(1, 6)}
        self.names = self._addresses | {3: "host3"}
        self.hosts = {}

    def boot_operator(self):
        self.operator = self._boot("operator")
        self.operator.run("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519")
        options = "StrictHostKeyChecking accept-new\nLogLevel error\nHost host3\nUser admin\n"
        self.operator.run("cat >.ssh/config", given=options)

    def boot(self, number):
        host = self.hosts[number] = self._boot(f"host{number}")
        host.run("useradd -m -p '*' admin; echo 'admin ALL=NOPASSWD: ALL' >/etc/sudoers.d/admin")
        home = "~admin" if number == 3 else "~root"
        host.run(f"mkdir -p {home}/.ssh; cat >{home}/.ssh/authorized_keys", given=self.operator.run("cat .ssh/*.pub"))

    def _boot(self, name):
        machine = self.enter_context(Machine(name, self._network, self._image))
        # Debian resolves a host's own name to a loopback address.
        names = {"localhost": "127.0.0.1", "host3": self._addresses[3], name: "127.0.1.1"}
        machine.run("cat >/etc/hosts", given="".join(f"{address} {each}\n" for each, address in names.items()))
        machine.run(INSTALL_PACKAGES, given="y\n")
        return machine

    def kill(self, number):
        self.hosts.pop(number).close()

    def run(self, script):
        """Runs commands in the operator's shell."""
        script = re.sub(r"10\.0\.0\.(\d)", lambda found: self.names[int(found[1])], script)
        return self.operator.run(f"[ ! -e cluster ] || source cluster/operator/env\n{script}")

    def follow(self, page, heading):
        print(f"== {heading}", flush=True)
        print(self.run(commands(guide(page), heading)), flush=True)

    def expect(self, nodes, members):
        assert json.loads(self.run("shardkv plan --json"))["nodes"] == nodes.split()
        listed = json.loads(self.run("etcdctl member list -w json"))["members"]
        assert sorted(member["name"] for member in listed) == members.split(), listed
        self.run("etcdctl endpoint health")
        assert self.run("shardkv get color") == "green"

    def processes(self):
        return [host.run("systemctl show -p InvocationID 'shardkv*'").split() for host in self.hosts.values()]

    def evaluate(self, script):
        """The first line of a Lua script's reply. Its worker runs under the restrictions of the systemd unit."""
        context = ssl.create_default_context(cadata=self.run('cat "$SHARDKV_TLS_CA"'))
        token = self.run('echo "$SHARDKV_TOKEN"').strip()
        plain = socket.create_connection((self._addresses[1], 9102), timeout=60)
        with context.wrap_socket(plain, server_hostname=self.names[1]) as connection, connection.makefile() as replies:
            connection.sendall(f'AUTH {token}\r\nEVAL "{script}" 0\r\n'.encode())
            assert replies.readline() == "+OK\n"
            return replies.readline().strip()

    def fetch(self, number, path):
        return fetch(f"http://{self._addresses[number]}:9100{path}")

    def shows(self, number, port, authority, file):
        """Whether a server shows this certificate of the folder, under the strict rules of Python 3.13."""
        folder = self.operator.root / "root/cluster"
        context = ssl.create_default_context(cafile=folder / "operator" / authority)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        plain = socket.create_connection((self._addresses[number], port))
        with context.wrap_socket(plain, server_hostname=self.names[number]) as connection:
            return connection.getpeercert(True) == ssl.PEM_cert_to_DER_cert((folder / "hosts" / file).read_text())


def first_write(site):
    assert len(commands(guide("install"), "Install ShardKV").splitlines()) == 5
    site.boot_operator()
    for number in (1, 2, 3):
        site.boot(number)
    site.hosts[1].run("etcdctl put foreign kept")
    print(site.run("".join(FIRST_STEPS)), flush=True)
    site.expect("n1 n2 n3", "e1 e2 e3")
    assert site.hosts[1].run("etcdctl get --print-value-only foreign") == "kept\n"
    site.hosts[1].run("systemd-analyze verify --man=no shardkv@n1.service shardkv-etcd.service")
    assert site.hosts[1].run("find /etc/shardkv -type f -perm /o+r ! -name '*.pem' -o -name '*ca.key'") == ""
    assert "memory limit" in site.evaluate("string.rep('a', 2 ^ 30)")
    assert site.evaluate("return redis.call('incrby', 'count', cjson.decode('42'))") == ":42"
    assert "UNAUTHENTICATED" in failure(site.run, "SHARDKV_TOKEN= shardkv get color")
    failure(site.run, "ETCDCTL_CERT=cluster/hosts/n1/node.pem ETCDCTL_KEY=cluster/hosts/n1/node.key etcdctl get x")


def changes_without_restarts(site):
    before = site.processes()
    assert "installed" not in site.run("".join(FIRST_STEPS))
    other = "shardkv setup create other 10.0.0.1 10.0.0.2 10.0.0.3; shardkv setup install other"
    assert "another cluster" in failure(site.run, other)

    old = site.run("cat cluster/hosts/n1/node.pem")
    site.follow("security", "Renew certificates")
    assert site.run("cat cluster/hosts/n1/node.pem") != old
    for number in site.hosts:
        eventually("the node has reloaded", lambda n=number: site.shows(n, 9000, "ca.pem", f"n{n}/node.pem"))
        for port in (9379, 9380):
            assert site.shows(number, port, "etcd-ca.pem", f"n{number}/etcd-member.pem")

    site.follow("security", "Create a token")
    site.follow("security", "Create a client certificate")
    site.run("shardkv set cart full --token-file shop.token")
    billing = "cd cluster/clients/billing; SHARDKV_TOKEN= SHARDKV_TLS_CERTIFICATE=client.pem SHARDKV_TLS_KEY=client.key"
    assert site.run(f"{billing} shardkv get cart") == "full"
    assert "PERMISSION_DENIED" in failure(site.run, f"{billing} shardkv set cart empty")
    assert list(map(sorted, site.processes())) == list(map(sorted, before))


def scheduled_backups(site):
    site.follow("backup-and-restore", "Schedule backups")
    # The hosts have no rclone, and no other site.
    site.run(f"shardkv setup backups cluster --copy 'cp -r \"$BACKUP\" /srv/copies/.'; {INSTALL}")
    host = site.hosts[1]
    host.run("install -d -o shardkv /srv/copies; systemctl is-active shardkv-backup")
    eventually("status has the backups", lambda: re.search("restorable up to: .* ago", site.run("shardkv status")), 200)
    assert "THROUGH" in host.run("shardkv log check /srv/copies")
    assert "thread priority" not in host.run("journalctl --unit shardkv-backup")
    site.run(f"shardkv setup backups cluster --host 10.0.0.3 --copy ''; {INSTALL}")
    failure(host.run, "systemctl is-active shardkv-backup")
    site.hosts[3].run("systemctl is-active shardkv-backup")


def changes_with_restarts(site):
    before = site.processes()
    for host in site.hosts.values():
        host.run("dpkg --install shardkv_*.deb")
    site.follow("upgrade", "Upgrade")
    assert all(sorted(old) != sorted(new) for old, new in zip(before, site.processes()))
    assert all(b"shardkv_build_info" in site.fetch(number, "/metrics") for number in site.hosts)

    site.run("cp -a cluster older")
    site.follow("security", "Rotate the CAs and keys")
    site.expect("n1 n2 n3", "e1 e2 e3")
    failure(
        site.run, "ETCDCTL_CERT=older/hosts/n1/etcd-client.pem ETCDCTL_KEY=older/hosts/n1/etcd-client.key etcdctl get x"
    )
    assert "changes that this folder lacks" in failure(site.run, "shardkv setup install older")


def changes_of_hosts(site):
    site.boot(4)
    site.follow("change-hosts", "Add a node")
    site.expect("n1 n2 n3 n4", "e1 e2 e3")
    site.follow("change-hosts", "Remove a node")
    site.expect("n1 n2 n3", "e1 e2 e3")
    site.kill(4)

    site.kill(2)
    assert "still in effect on n2" in failure(site.run, f"sed -i /^shop/d cluster/operator/tokens; {INSTALL}")
    assert "shop" not in site.hosts[3].run("cat /etc/shardkv/tokens")
    site.boot(5)
    site.follow("change-hosts", "Replace a node")
    site.expect("n1 n3 n5", "e1 e3 e4")
    running = site.hosts[3].run("cat /proc/$(systemctl show -P MainPID shardkv@n3)/environ")
    assert f"{site.names[5]}:9379" in running

    print("== A host loses its disk, and its folder is installed by hand", flush=True)
    site.kill(1)
    # This needs the new member for etcd's quorum, and the new node for the shard's.
    site.run("shardkv set color green --timeout 60s")
    site.boot(1)
    by_hand = f"""
        shardkv setup replace cluster 10.0.0.1 10.0.0.1
        {INSTALL} --no-ssh >log 2>&1 &
        until grep -s hosts/n1 log; do kill -0 $!; sleep 0.2; done
        scp -r cluster/hosts/n1 10.0.0.1:
        ssh 10.0.0.1 shardkv-install n1
        wait $!
    """
    print(site.run(by_hand))
    site.expect("n1 n3 n5", "e3 e4 e5")

    print("== A running host is replaced", flush=True)
    site.boot(2)
    print(site.run(f"shardkv setup replace cluster n3 10.0.0.2; {INSTALL}"))
    site.kill(3)
    site.expect("n1 n5 n6", "e4 e5 e6")
    assert site.run("shardkv get cart") == "full"


def main():
    with Network() as network, Site(network, Path(sys.argv[1])) as site:
        try:
            first_write(site)
            changes_without_restarts(site)
            scheduled_backups(site)
            changes_with_restarts(site)
            changes_of_hosts(site)
        except (AssertionError, HarnessError):
            for host in site.hosts.values():
                print(host.run("journalctl --unit 'shardkv*' --lines 15"), file=sys.stderr)
            raise
    print("all commands of the manual work")


if __name__ == "__main__":
    main()
