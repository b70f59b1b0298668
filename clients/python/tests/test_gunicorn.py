"""The example's web application under gunicorn, which imports it before gevent patches the workers."""

from __future__ import annotations

import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.request import HTTPCookieProcessor, ProxyHandler, build_opener

import pytest
from harness import ROOT, Process, eventually, free_port
from servers import small_cluster

APPLICATION = """
import sessions
from shardkv import Client, Options

# On a busy machine, 30 TLS handshakes at once would all miss the default connect timeout, again and again.
sessions.client = Client(options=Options(timeout=120, attempt_timeout=2, connect_timeout=60))

def application(request, respond):
    if request["PATH_INFO"] != "/locked":
        return sessions.application(request, respond)
    with sessions.client.lock("counter:lock", ttl=600):
        count = b"%d" % (int(sessions.client.get("counter") or 0) + 1)
        sessions.client.set("counter", count)
    respond("200 OK", [])
    return [count]
"""


@pytest.mark.parametrize("at_import", ["", "sessions.client.set('counter', '0')"], ids=["unused", "used"])
def test_gevent_workers_with_preload_and_tls_through_a_failover(tmp_path: Path, at_import: str) -> None:
    """A waiter that blocked its worker would also block the holder of the lock."""

    def visit(number: int) -> int:
        if number == 30:
            cluster.kill("n1")
        browser, pages = build_opener(ProxyHandler({}), HTTPCookieProcessor()), []
        for path, form in (("login", b"user=%d" % number), ("", None), ("locked", None)):
            with browser.open(f"http://{address}/{path}", form, timeout=240) as page:
                pages.append(page.read())
        assert pages[1] == b"hello, %d\n" % number
        return int(pages[2])

    (tmp_path / "web.py").write_text(APPLICATION + at_import)
    address = f"127.0.0.1:{free_port()}"
    gunicorn = [sys.executable, "-m", "gunicorn", "--preload", "--worker-class=gevent", "--workers=2", "--timeout=0"]
    with small_cluster(tmp_path, secure=True) as cluster:
        paths = {"PYTHONPATH": f"{tmp_path}:{ROOT / 'examples'}", "HOME": str(tmp_path)}
        variables = cluster.environment | paths | {"SHARDKV_URL": cluster.url}
        with Process(*gunicorn, "--bind", address, "web", environment=variables) as web, ThreadPoolExecutor(30) as pool:
            eventually("gunicorn listens", lambda: "Listening" in web.errors, 60)
            assert sorted(pool.map(visit, range(60))) == list(range(1, 61))
            assert "Traceback" not in web.errors
