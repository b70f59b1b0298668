"""A disk that can lose its power under any program. The drill's simulated disk knows only ShardKV's system calls."""

from __future__ import annotations

import ctypes
import fcntl
import os
import struct
from functools import cache

from harness import call, eventually
from harness.processes import Resources
from programs import MeasureError

EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH = 0x8004587D, 2
CLONE_NEWNS = 0x20000


@cache
def keep_mounts_private() -> None:
    """The mounts then end with this process, and no other mount namespace can keep a stopped file system alive."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        raise MeasureError(f"cannot create a mount namespace: {os.strerror(ctypes.get_errno())}; use root")
    call("mount", "--make-rprivate", "/")


class Disk(Resources):
    """An ext4 file system in a sparse file, mounted at `folder`. Needs root."""

    def __init__(self) -> None:
        super().__init__()
        keep_mounts_private()
        with self.starting():
            parent = self.folder_or_temporary(None)
            self._image, self.folder = parent / "image", parent / "mounted"
            self.folder.mkdir()
            call("mkfs.ext4", "-q", self._image, "64G")
            self._mount()
            self.callback(call, "umount", "--lazy", self.folder)

    def discard_unflushed(self) -> None:
        """Stops the file system without writing anything, and mounts it again. Its users must have been killed."""
        descriptor = os.open(self.folder, os.O_RDONLY)
        fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        os.close(descriptor)
        # The child of a killed server may still be exiting.
        eventually("the disk is free", lambda: call("umount", self.folder) is not None)
        self._mount()

    def _mount(self) -> None:
        call("mount", "-o", "loop,noinit_itable", self._image, self.folder)
