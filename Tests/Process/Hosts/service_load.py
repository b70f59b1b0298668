"""Redis clients that write through the chart's Service, and remember what was acknowledged."""

import itertools
import random
import socket
import ssl
import threading

from harness import HarnessError, eventually


class Connection:
    def __init__(self, address, context, name):
        plain = socket.create_connection((address, 6379), timeout=30)
        self._file = context.wrap_socket(plain, server_hostname=name).makefile("rwb")

    def ask(self, *words):
        self._file.write(" ".join(map(str, words)).encode() + b"\r\n")
        self._file.flush()
        return self._reply()

    def _reply(self):
        line = self._file.readline().decode().strip()
        if line[:1] == "*":
            return [self._reply() for _ in range(int(line[1:]))]
        if line[:1] == "$":
            return None if line == "$-1" else self._file.readline().decode().strip()
        if line[:1] != "+":
            raise HarnessError(line or "the connection was closed")
        return line[1:]


class ServiceLoad:
    """Each client sets new keys in a database of its own, until the `with` ends."""

    CLIENTS = 6

    def __init__(self, kubernetes, authority, token, service="kv-client", name="kv-client.default.svc"):
        """authority: the CA's certificate, as text. name: the host name to check, in which {pod} is the pod's."""
        self._kubernetes, self._token, self._service, self._name = kubernetes, token, service, name
        self._context = ssl.create_default_context(cadata=authority)
        self._acknowledged = [[] for _ in range(self.CLIENTS)]
        self._failures = []
        self._has_ended = threading.Event()
        self._threads = [threading.Thread(target=self._write, args=[n], daemon=True) for n in range(self.CLIENTS)]

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        self.wait_for_writes()
        return self

    def __exit__(self, *_):
        self._has_ended.set()

    def endpoints(self):
        """The addresses to which kube-proxy would lead, by the names of their pods."""
        query = f"labelSelector=kubernetes.io/service-name={self._service}"
        slices = self._kubernetes.api(f"/apis/discovery.k8s.io/v1/namespaces/default/endpointslices?{query}")["items"]
        found = [endpoint for each in slices for endpoint in each["endpoints"] or []]
        return {each["targetRef"]["name"]: each["addresses"][0] for each in found if each["conditions"]["ready"]}

    def connect(self, token=None, database=0):
        endpoints = list(self.endpoints().items())
        if not endpoints:
            raise HarnessError("the Service has no ready pod")
        pod, address = random.choice(endpoints)
        connection = Connection(address, self._context, self._name.format(pod=pod))
        connection.ask("AUTH", token or self._token)
        connection.ask("SELECT", database)
        return connection

    def wait_for_writes(self):
        for database, numbers in enumerate(self._acknowledged):
            before = len(numbers)
            try:
                eventually(f"a write to database {database}", lambda: len(numbers) > before, 600, 0.2)  # noqa: B023
            except HarnessError as error:
                raise HarnessError(f"{error}; the last failures: {self._failures[-3:]}") from None

    def check(self):
        """Requires that all clients can write, and that no write is lost. Returns the figures as text."""
        self.wait_for_writes()
        count = 0
        for database, numbers in enumerate(self._acknowledged):
            numbers = list(numbers)
            values = eventually("reading back", lambda: self._read(database, numbers), 600, 1)  # noqa: B023
            lost = [number for number, value in zip(numbers, values, strict=True) if value != str(number)]
            assert not lost, f"database {database} has lost the writes {lost}"
            count += len(numbers)
        failures, self._failures = self._failures, []
        return f"all {count:,} acknowledged writes are there; {len(failures)} calls or connections failed"

    def _read(self, database, numbers):
        connection = self.connect(database=database)
        pages = [numbers[start : start + 200] for start in range(0, len(numbers), 200)]
        return [value for page in pages for value in connection.ask("MGET", *(f"load:{n}" for n in page))]

    def _write(self, database):
        connection = None
        for number in itertools.count():
            if self._has_ended.wait(0.2 if connection else 2):
                return
            try:
                connection = connection or self.connect(database=database)
                connection.ask("SET", f"load:{number}", number)
                self._acknowledged[database].append(number)
            except (HarnessError, OSError) as error:
                self._failures.append(str(error))
                connection = None
