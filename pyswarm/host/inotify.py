"""inotify(7) for the running event loop, through the C library, with one descriptor for any number of directories.

By default a user may have only 128 inotify descriptors, so watchers share one."""

import asyncio
import ctypes
import errno
import os
import struct
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from pyswarm.errors import Unavailable

MODIFY, ATTRIB, CLOSE_WRITE, MOVED_TO, CREATE, DELETE = 0x2, 0x4, 0x8, 0x80, 0x100, 0x200
_OVERFLOW, _IGNORED, _ONLY_DIRECTORIES, _MASK_ADD = 0x4000, 0x8000, 0x01000000, 0x20000000
_HEADER = struct.Struct("iIII")
_libc = ctypes.CDLL(None, use_errno=True)

Changed = Callable[[str], None]


@dataclass(frozen=True, slots=True, eq=False)
class Subscription:
    """A callback that is subscribed to the inotify events of one directory."""

    watch: int
    changed: Changed


class Inotify:
    """Watches directories with inotify, and runs the subscribers' callbacks in the asyncio event loop.

    A callback gets the name of the file that changed. It gets "" if events were lost or the directory was removed, and
    must then recheck everything. This object must be closed in the event loop in which it was created.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._subscriptions: dict[int, list[Subscription]] = {}
        self._descriptor: int = _libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        if self._descriptor < 0:
            raise _error("inotify_init1", ctypes.get_errno())
        self._loop.add_reader(self._descriptor, self._read)

    def add(self, directory: Path, mask: int, changed: Changed) -> Subscription:
        """Watch a directory. Raises FileNotFoundError if it does not exist, and Unavailable if there are too many
        watches."""
        flags = mask | _ONLY_DIRECTORIES | _MASK_ADD
        watch: int = _libc.inotify_add_watch(self._descriptor, os.fsencode(directory), flags)
        if watch < 0:
            raise _error(str(directory), ctypes.get_errno())
        subscription = Subscription(watch, changed)
        self._subscriptions.setdefault(watch, []).append(subscription)
        return subscription

    def remove(self, subscription: Subscription) -> None:
        """Cancel a subscription, even if its directory was removed."""
        others = self._subscriptions.get(subscription.watch, [])
        if subscription in others:
            others.remove(subscription)
            if not others:
                del self._subscriptions[subscription.watch]
                _libc.inotify_rm_watch(self._descriptor, subscription.watch)

    @property
    def idle(self) -> bool:
        """Whether there are no subscriptions."""
        return not self._subscriptions

    def close(self) -> None:
        if self._descriptor >= 0:
            self._loop.remove_reader(self._descriptor)
            os.close(self._descriptor)
            self._descriptor = -1

    def _read(self) -> None:
        try:
            data = os.read(self._descriptor, 1 << 16)
        except BlockingIOError:
            return
        offset = 0
        while offset < len(data):
            watch, mask, _, length = _HEADER.unpack_from(data, offset)
            offset += _HEADER.size
            name = os.fsdecode(data[offset : offset + length].rstrip(b"\0"))
            offset += length
            self._dispatch(watch, mask, name)

    def _dispatch(self, watch: int, mask: int, name: str) -> None:
        if mask & _OVERFLOW:
            groups = list(self._subscriptions.values())  # `add` may be running in a thread
            affected = [subscription for group in groups for subscription in group]
        elif mask & _IGNORED:
            affected = self._subscriptions.pop(watch, [])
        else:
            affected = self._subscriptions.get(watch, [])
        for subscription in list(affected):
            subscription.changed("" if mask & (_OVERFLOW | _IGNORED) else name)


def _error(operation: str, number: int) -> Exception:
    if number == errno.ENOENT:
        return FileNotFoundError(number, os.strerror(number), operation)
    return Unavailable(
        f"inotify: {operation}: {os.strerror(number)}: raise fs.inotify.max_user_instances and max_user_watches"
    )
