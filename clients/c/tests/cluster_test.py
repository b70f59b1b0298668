"""The examples against a cluster with TLS and tokens, in which no node has every shard."""

import os
import signal
import socket
import ssl
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import Cluster, call, free_port, make_certificates

EXAMPLES = Path(os.environ["EXAMPLES"]).resolve()


class ClusterTests(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(3, shard_map=[["n1"], ["n2"]], etcd_members=0, disks=False, start=False)
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.credentials.add_certificate("web", "read,write")
        cls.files = cls.cluster.credentials.folder
        cls.cluster.start()
        cls.cluster.wait_ready()

    def run_example(self, name, *arguments, given=b"", **variables):
        """`variables` replace the cluster's, and are named without SHARDKV_."""
        environment = {**self.cluster.environment, "SHARDKV_URL": self.cluster.url}
        environment |= {f"SHARDKV_{name}": str(value) for name, value in variables.items()}
        command = [EXAMPLES / name, *arguments]
        return subprocess.run(command, input=given, env=environment, capture_output=True, timeout=120)

    def assert_stores(self, key, value, **variables):
        file = self.cluster.folder / key
        file.write_text(key)
        for action, output in (("set", b""), ("get", value)):
            ended = self.run_example("bytes", action, file, given=value, **variables)
            self.assertTrue((ended.returncode, ended.stdout) == (0, output), ended.stderr)

    def assert_fails(self, message, **variables):
        self.assertIn(message, self.run_example("example", "key", "value", **variables).stderr.decode())

    def test_each_node_serves_every_key(self):
        for name, node in self.cluster.nodes.items():
            for key in "ab":
                self.assert_stores(key, name.encode(), URL=f"shardkv://{node.address}")

    def test_a_large_value(self):
        self.assert_stores("large", os.urandom(4 << 20))

    def test_dead_and_hung_addresses_are_passed_over(self):
        nodes = self.cluster.nodes
        self.cluster.send(signal.SIGSTOP, "n3")
        self.addCleanup(self.cluster.send, signal.SIGCONT, "n3")
        url = f"shardkv://127.0.0.1:{free_port()},{nodes['n3'].address},{nodes['n1'].address}"
        # Each client begins at a random address.
        with ThreadPoolExecutor(6) as pool:
            list(pool.map(lambda key: self.assert_stores(key, b"value", URL=url), "abcdef"))

    def test_a_forwarded_port_needs_a_name_from_the_certificate(self):
        url = f"shardkv://localhost:{self.cluster.nodes['n1'].port}"
        self.assert_stores("a", b"value", URL=url, TLS_SERVER_NAME="n1")
        self.assert_fails("must be a host name", TLS_SERVER_NAME=".example")
        # The certificates have the host of this URL, but only the given name counts.
        self.assert_fails("set SHARDKV_TLS_SERVER_NAME", TLS_SERVER_NAME="other")

    def test_a_client_certificate(self):
        files = {"TLS_CERTIFICATE": self.files / "web.pem", "TLS_KEY": self.files / "web.key"}
        self.assert_stores("a", b"value", TOKEN="", **files)

    def test_wrong_credentials_are_explained(self):
        self.assert_fails("does not know the token", TOKEN="shardkv_" + 64 * "0")
        self.assert_fails("UNAUTHENTICATED", TOKEN="")
        self.assert_fails("missing.pem: No such file", TLS_CA="missing.pem")
        old_mac = self.cluster.folder / "cr.pem"
        old_mac.write_bytes((self.files / "ca.pem").read_bytes().replace(b"\n", b"\r"))
        self.assert_fails("with LF or CRLF", TLS_CA=old_mac)
        self.assert_fails("give all of", TLS_KEY=self.files / "web.key")
        locked = self.cluster.folder / "locked.key"
        call("openssl", "pkey", "-in", self.files / "web.key", "-aes128", "-passout", "pass:secret", "-out", locked)
        self.assert_fails("PEM key, not encrypted", TLS_CERTIFICATE=self.files / "web.pem", TLS_KEY=locked)

    def received_by_impostor(self, certificate):
        """All that a client sends to a server that shows this certificate, and has its name in the HELLO."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{certificate}.pem", f"{certificate}.key")
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.settimeout(60)
            url = {"SHARDKV_URL": f"shardkv://127.0.0.1:{listener.getsockname()[1]}"}
            client = subprocess.Popen([EXAMPLES / "bytes", "get", __file__], env=self.cluster.environment | url)
            self.addCleanup(client.wait)
            self.addCleanup(client.kill)
            with context.wrap_socket(listener.accept()[0], server_side=True) as peer:
                preface = peer.recv(4096)
                peer.sendall(bytes([4, 0, 0, 0, 1]) + bytes(11) + b"\x32\x02" + certificate.name.encode())
                return preface + peer.recv(4096)

    def test_an_impostor_gets_no_token(self):
        self.assertIn(self.cluster.credentials.token.encode(), self.received_by_impostor(self.files / "n1"))
        make_certificates(self.files, "n9@10.0.0.1")
        make_certificates(self.files / "foreign", "n1@127.0.0.1")
        for certificate in ("n9", "foreign/n1"):
            with self.assertRaises(OSError):
                self.received_by_impostor(self.files / certificate)


if __name__ == "__main__":
    unittest.main()
