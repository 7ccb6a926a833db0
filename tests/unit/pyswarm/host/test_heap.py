"""Freed buffers leave a daemon's resident memory."""

import platform
import subprocess
import sys

import pytest

from tests.unit.timing import DEADLINE

UPLOAD = """
import asyncio, pathlib
from pyswarm.host import heap

def resident_mib():
    return int(pathlib.Path("/proc/self/status").read_text().split("RssAnon:")[1].split()[0]) // 1024

async def main():
    heap.TRIM_PERIOD = 0.01
    buffers = [b"x" * size for size in [64 * 1024] * 512]
    del buffers[:-1]
    before = resident_mib()
    trimming = asyncio.create_task(heap.keep_trimming())
    while resident_mib() > before - 24:
        await asyncio.sleep(0.01)

asyncio.run(main())
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs glibc")
def test_buffers_below_a_live_block_are_returned_to_the_kernel() -> None:
    assert subprocess.run([sys.executable, "-c", UPLOAD], timeout=DEADLINE, check=False).returncode == 0
