"""The drill's load, sent through the chart's Service."""

import contextlib
import random
import socket
import socketserver
import ssl
import threading

from access import Access, Ports
from checked_load import WAIT_SECONDS, CheckedLoad
from harness import HarnessError, eventually

NATIVE_PORT, REDIS_PORT = 9000, 6379


class Proxy(socketserver.ThreadingTCPServer):
    """Stands in for kube-proxy: it leads each connection to the socket that `dial` returns."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, dial):
        super().__init__(("127.0.0.1", 0), None)
        self._dial = dial
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self):
        self.shutdown()
        super().server_close()

    def finish_request(self, client, _):
        with contextlib.suppress(HarnessError, OSError), self._dial() as server:
            server.settimeout(None)
            threading.Thread(target=self._forward, args=[client, server], daemon=True).start()
            self._forward(server, client)

    @staticmethod
    def _forward(source, target):
        with contextlib.suppress(OSError):
            while piece := source.recv(1 << 16):
                target.sendall(piece)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


class ServiceLoad(contextlib.ExitStack):
    """The load runs until the `with` ends."""

    def __init__(self, kubernetes, authority, token, service="kv-client", name="kv-client.default.svc"):
        """authority: the CA's certificate, as text. name: the host name to check, in which {pod} is the pod's."""
        super().__init__()
        self._kubernetes, self._token, self._service, self._name = kubernetes, token, service, name
        self._authority = kubernetes.folder / "load-ca.crt"
        self._authority.write_text(authority)
        self._wait_for_service()
        ports = Ports(service, "127.0.0.1", self._start_proxy(NATIVE_PORT), self._start_proxy(REDIS_PORT))
        url = f"shardkv://{ports.host}:{ports.native}?routed=true"
        access = Access(url, self._authority, token, checks_name=False, is_slow=True)
        self._load = self.enter_context(CheckedLoad(access, [ports]))
        self.wait_for_writes()

    def endpoints(self):
        """The addresses to which kube-proxy would lead, by the names of their pods."""
        query = f"labelSelector=kubernetes.io/service-name={self._service}"
        slices = self._kubernetes.api(f"/apis/discovery.k8s.io/v1/namespaces/default/endpointslices?{query}")["items"]
        found = [endpoint for each in slices for endpoint in each["endpoints"] or []]
        return {each["targetRef"]["name"]: each["addresses"][0] for each in found if each["conditions"]["ready"]}

    def write_with(self, token):
        """Sets a key at the Redis port. Unlike the load, it checks the name in the pod's certificate."""
        pod, address = self._choose_endpoint()
        context = ssl.create_default_context(cafile=self._authority)
        plain = socket.create_connection((address, REDIS_PORT), timeout=30)
        with context.wrap_socket(plain, server_hostname=self._name.format(pod=pod)) as connection:
            for command in (f"AUTH {token}", "SET shop open"):
                connection.sendall(command.encode() + b"\r\n")
                if (reply := connection.recv(1000)) != b"+OK\r\n":
                    raise HarnessError(reply.decode() or "the connection was closed")
        return True

    def wait_for_writes(self):
        self._load.wait_for()

    def paused(self):
        return self._load.paused()

    def check(self):
        """Requires that the clients can write, and that no write is lost. Returns the figures as text."""
        self._wait_for_service()
        self.wait_for_writes()
        self._load.check()
        ledger = self._load.ledger
        failures, ledger.failures = ledger.failures, []
        return f"all {len(ledger.keys()):,} keys of the ledger are right; {len(failures)} calls failed"

    def _wait_for_service(self):
        eventually("a write through the Service", lambda: self.write_with(self._token), WAIT_SECONDS, 1)

    def _choose_endpoint(self):
        if not (endpoints := self.endpoints()):
            raise HarnessError("the Service has no ready pod")
        return random.choice(list(endpoints.items()))

    def _start_proxy(self, port):
        """Returns the local port that stands for this one of the Service."""
        proxy = Proxy(lambda: socket.create_connection((self._choose_endpoint()[1], port), timeout=5))
        return self.enter_context(proxy).server_address[1]
