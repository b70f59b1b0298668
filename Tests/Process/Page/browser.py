"""Headless Chromium, driven by the DevTools protocol through a pair of pipes."""

import base64
import json
import os
import subprocess
import time
from pathlib import Path
from typing import Any

WIDTH = 1200
NARROW_WIDTH = 500


class Browser:
    def __init__(self, profile: Path) -> None:
        # Chromium reads commands from descriptor 3, and writes to 4.
        script = 'exec chromium "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1'
        options = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--hide-scrollbars"]
        options += ["--no-proxy-server", "--disable-background-networking", "--disable-component-update"]
        options += ["--disable-lcd-text", "--remote-debugging-pipe", f"--user-data-dir={profile}"]
        self._process = subprocess.Popen(["sh", "-c", script, "sh", *options], stdin=-1, stdout=-1, bufsize=0)
        self._received = b""
        self._number = 0
        self._session: dict[str, str] = {}
        self.requests: list[str] = []
        """The URLs that pages have asked for."""
        self.exceptions: list[str] = []
        """What the pages' scripts have thrown."""
        target = self._call("Target.createTarget", url="about:blank")["targetId"]
        self._session = self._call("Target.attachToTarget", targetId=target, flatten=True)
        for domain in ("Network", "Runtime"):
            self._call(f"{domain}.enable")
        self._resize(800)

    def close(self) -> None:
        self._process.terminate()
        self._process.wait()

    def _call(self, method: str, **parameters: Any) -> Any:
        assert self._process.stdin and self._process.stdout
        self._number += 1
        command = {"id": self._number, "method": method, "params": parameters, **self._session}
        self._process.stdin.write(json.dumps(command).encode() + b"\0")
        while True:
            while b"\0" not in self._received:
                if not (piece := os.read(self._process.stdout.fileno(), 1 << 20)):
                    raise RuntimeError("Chromium has ended")
                self._received += piece
            text, self._received = self._received.split(b"\0", 1)
            message = json.loads(text)
            if message.get("method") == "Network.requestWillBeSent":
                self.requests.append(message["params"]["request"]["url"])
            elif message.get("method") == "Runtime.exceptionThrown":
                self.exceptions.append(str(message["params"]["exceptionDetails"]))
            elif message.get("id") == self._number:
                if "error" in message:
                    raise RuntimeError(f"{method}: {message['error']}")
                return message["result"]

    def _resize(self, height: int, width: int = WIDTH) -> None:
        self._call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def open(self, url: str) -> None:
        self._call("Page.navigate", url=url)
        self.wait_for("#nodes tr")

    def evaluate(self, expression: str) -> Any:
        return self._call("Runtime.evaluate", expression=expression, returnByValue=True)["result"].get("value")

    def texts(self, selector: str) -> list[str]:
        """The texts of the elements that a CSS selector finds."""
        return self.evaluate(f"[...document.querySelectorAll({json.dumps(selector)})].map(e => e.textContent)") or []

    def wait_for(self, selector: str, *parts: str) -> str:
        """Waits until an element has these parts, and returns all its text."""
        deadline = time.monotonic() + 120
        while not (found := [each for each in self.texts(selector) if all(part in each for part in parts)]):
            if time.monotonic() > deadline:
                page = self.evaluate("document.body.innerText")
                raise AssertionError(f"no {selector} with {parts}; the dashboard says:\n{page[:4000]}")
            time.sleep(0.2)
        return found[0]

    def photograph(self, stem: Path) -> None:
        """Writes STEM-light.png, STEM-dark.png and STEM-narrow.png of the whole page. Nothing may scroll sideways."""
        for name, width in (("narrow", NARROW_WIDTH), ("dark", WIDTH), ("light", WIDTH)):
            scheme = "dark" if name == "dark" else "light"
            self._call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
            self._resize(800, width)
            self._resize(self.evaluate("document.body.offsetHeight"), width)
            picture = base64.b64decode(self._call("Page.captureScreenshot")["data"])
            stem.with_name(f"{stem.name}-{name}.png").write_bytes(picture)
            wide = "[...document.querySelectorAll('body, .card')].filter(e => e.scrollWidth > e.clientWidth)"
            found = self.evaluate(f"{wide}.map(e => e.id || e.className)")
            assert found == [], f"{stem.name} at {width} pixels: {found} scroll sideways"
