"""Cuts a test off from every network, so that it can run programs with built-in public URLs or fixed ports."""

import ctypes
import os
import subprocess
from collections.abc import Generator
from contextlib import contextmanager

import pytest

_CLONE_NEWNET = 0x40000000


@contextmanager
def only_loopback() -> Generator[None]:
    """Move this thread to a new network namespace. Threads and processes that it starts inherit the namespace."""
    libc = ctypes.CDLL(None)
    with pytest.MonkeyPatch.context() as monkeypatch, open("/proc/thread-self/ns/net") as original:
        for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
            monkeypatch.delenv(name)
        assert libc.unshare(_CLONE_NEWNET) == 0
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            assert libc.setns(original.fileno(), _CLONE_NEWNET) == 0
