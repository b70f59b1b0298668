"""Disks that can lose power, fail, slow down or rot, and wrong clocks, by a library preloaded into the server."""

from __future__ import annotations

import mmap
import os
import random
import shutil
import struct
from pathlib import Path

from .cluster import Node
from .programs import ROOT, call

PAGE_BYTES = 4096
UNDO_RECORD = struct.Struct(f"<qq{PAGE_BYTES}s")
"""`struct undo` of machine.c: the file's size, a page's position, and that page's contents before a write."""
SETTINGS = ("clock_offset_seconds", "is_full", "flush_delay_milliseconds", "unreadable_page")
"""The fields of `struct settings` of machine.c, each of 8 bytes."""


def preload(node: Node, source: Path, *compiler_options: str) -> None:
    """Compiles a C file, and loads it into the node's server from its next start on."""
    library = node.folder / f"{source.stem}.so"
    call("cc", "-shared", "-fPIC", "-O1", *compiler_options, "-o", library, source)
    node.environment["LD_PRELOAD"] = str(library)


def flip_bits(node: Node, text: bytes) -> int:
    """Flips a bit in each of the node's valid files that has this text, at a random place. Returns their number."""
    count = 0
    listed = [line.split() for line in (node.data / "manifest").read_text().splitlines()]
    for name in (f"{words[0]}-{words[1]}" for words in listed if words[0] in ("checkpoint", "log")):
        with (node.data / name).open("r+b") as file, mmap.mmap(file.fileno(), 0) as contents:
            if (last := contents.rfind(text)) >= 0:
                contents[contents.find(text, random.randint(0, last))] ^= 1
                count += 1
    return count


class SimulatedDisk:
    """Tracks which bytes a node has not flushed. Tests/Tools/ChaosPreload/machine.c does that, and has details."""

    def __init__(self, node: Node) -> None:
        """The node must not be running. All that its data directory holds now counts as flushed."""
        self._data, self._journal, self._settings = node.data, node.folder / "journal", node.folder / "settings"
        self._data.mkdir(exist_ok=True)
        self._journal.mkdir()
        self._settings.write_bytes(bytes(8 * len(SETTINGS)))
        with (self._journal / "names").open("w") as names:
            for file in self._files():
                os.link(file, self._journal / str(file.stat().st_ino))
                print(file.stat().st_ino, file.name, file=names)
        preload(node, ROOT / "Tests/Tools/ChaosPreload/machine.c")
        node.environment["CHAOS_MACHINE"] = str(node.folder)

    def set_failing(self, is_failing: bool) -> None:
        """A failing disk refuses every write with ENOSPC."""
        self._set("is_full", is_failing)

    def set_flush_delay(self, seconds: float) -> None:
        self._set("flush_delay_milliseconds", round(1000 * seconds))

    def set_clock_offset(self, seconds: int) -> None:
        """Sets the wall clock of the disk's host so far ahead."""
        self._set("clock_offset_seconds", seconds)

    def _set(self, name: str, value: int) -> None:
        with self._settings.open("r+b") as settings:  # in place, because the server has mapped the file
            os.pwrite(settings.fileno(), struct.pack("<q", value), 8 * SETTINGS.index(name))

    def replace(self) -> None:
        """Puts an empty disk in its place. The server must have been killed."""
        for folder in (self._data, self._journal):
            shutil.rmtree(folder)
            folder.mkdir()
        (self._journal / "names").touch()

    def discard_unflushed(self) -> None:
        """Restores the names and contents of the last flush. The server must have been killed."""
        flushed = [line.split() for line in (self._journal / "names").read_text().splitlines()]
        for file in self._files():
            file.unlink()
        for inode, name in flushed:
            _undo(self._journal / inode)
            os.link(self._journal / inode, self._data / name)
        kept = {"names", *(inode for inode, _ in flushed)}
        for file in self._journal.iterdir():
            if file.name not in kept:
                file.unlink()

    def _files(self) -> list[Path]:
        return [file for file in self._data.iterdir() if file.is_file() and not file.name.startswith(".")]


def _undo(path: Path) -> None:
    """Applies a file's undo records from the last to the first, one at a time: there may be gigabytes of them."""
    journal = path.with_suffix(".undo")
    count = journal.stat().st_size // UNDO_RECORD.size if journal.exists() else 0
    if count == 0:
        return
    with journal.open("rb") as records, path.open("r+b") as file:
        flushed_size = UNDO_RECORD.unpack(os.pread(records.fileno(), UNDO_RECORD.size, 0))[0]
        for index in reversed(range(count)):
            record = os.pread(records.fileno(), UNDO_RECORD.size, index * UNDO_RECORD.size)
            _, position, page = UNDO_RECORD.unpack(record)
            if position < flushed_size:
                os.pwrite(file.fileno(), page, position)
        file.truncate(flushed_size)
