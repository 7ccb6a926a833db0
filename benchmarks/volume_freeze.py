"""Measure how long updating a volume replica freezes the service, and the bytes sent, on ext4, XFS and btrfs.

`python benchmarks/volume_freeze.py [--size MIB] [--files N] [FILESYSTEM...]`, as root. It uses the agent's own code on
loop devices, with one large file and with many small files. It exits with 1 if either goal is missed. On XFS and btrfs,
a freeze must take under 0.5 s. For the large file, the bytes sent must be at most twice the bytes changed.
"""

import argparse
import asyncio
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncGenerator, Generator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from benchmarks.many_files import fill
from node_agent.volumes.copy import Freeze, PassRequest, Piece, VolumeReceiver, VolumeSender, snapshot
from pyswarm.plumbing.concurrency import run_concurrently

PAGE = 4096
PERIODS = 3
FREEZE_GOAL, BYTES_GOAL = 0.5, 2.0


class Workload:
    """A service that overwrites random pages of one file, 500 a second, except while it is frozen."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._running = asyncio.Lock()
        self.changed = 0
        self.freezes: list[float] = []

    async def run(self) -> None:
        rng, pages = random.Random(1), max(self._file.stat().st_size // PAGE, 1)
        with self._file.open("r+b", buffering=0) as file:
            while True:
                await asyncio.sleep(0.02)
                async with self._running:
                    for _ in range(10):
                        os.pwrite(file.fileno(), rng.randbytes(PAGE), rng.randrange(pages) * PAGE)
                    self.changed += 10 * PAGE

    @asynccontextmanager
    async def freeze(self) -> AsyncGenerator[None]:
        async with self._running:
            began = time.monotonic()
            yield
            self.freezes.append(time.monotonic() - began)


async def measure(data: Path, busy: Path, target: Path) -> tuple[float, float]:
    """Return the median freeze in seconds, and the bytes sent per byte changed."""
    sender = VolumeSender(data, data.with_suffix(".sent"), blocks=True)
    receiver = VolumeReceiver(target, target.with_suffix(".receiving"), blocks=True)
    workload, sent = Workload(busy), 0

    async def counted(number: int, freeze_hook: Freeze | None) -> AsyncGenerator[Piece]:
        nonlocal sent
        request = PassRequest(sender=sender, number=str(number), since=str(number - 1))
        async with AsyncExitStack() as stack:
            if freeze_hook is None:
                prepared = await stack.enter_async_context(sender.prepare_pass(request.number, request.since))
            else:
                (prepared,) = await stack.enter_async_context(snapshot([request], freeze_hook))
            pieces = await stack.enter_async_context(aclosing(sender.pieces(prepared)))
            async for piece in pieces:
                sent += len(piece[1])
                yield piece

    await receiver.receive(sender.send("0"), whole=True)
    changed = 0
    async with run_concurrently(workload.run()):
        for period in range(PERIODS):
            await asyncio.sleep(3)
            await receiver.receive(counted(2 * period + 1, None), whole=False)
            changed = workload.changed  # a lower bound of what the snapshot contains
            await receiver.receive(counted(2 * period + 2, workload.freeze), whole=False)
    return statistics.median(workload.freezes), sent / changed


@contextmanager
def filesystem(kind: str, size: int) -> Generator[tuple[Path, Path]]:
    """Yield a new file system's mount point, and a directory outside of it."""
    with tempfile.TemporaryDirectory(prefix="psfreeze-", dir="/var/tmp") as directory:
        image, point = Path(directory, "disk"), Path(directory, "mounted")
        point.mkdir()
        with image.open("wb") as file:
            file.truncate(size)
        subprocess.run([f"mkfs.{kind}", "-q", image], check=True, capture_output=True)
        subprocess.run(["mount", "-o", "loop", image, point], check=True)
        try:
            yield point, Path(directory)
        finally:
            subprocess.run(["umount", "--lazy", point], check=True)


def main() -> int:
    options = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    options.add_argument("kinds", nargs="*", default=["ext4", "xfs", "btrfs"], metavar="FILESYSTEM")
    options.add_argument("--size", type=int, default=1024, help="size of the large file in MiB")
    options.add_argument("--files", type=int, default=20_000)
    args = options.parse_args()
    missed = False
    for kind in args.kinds:
        with filesystem(kind, (2 * args.size + 1024) << 20) as (point, outside):
            (point / "large").mkdir()
            with (point / "large/db").open("wb") as file:
                file.writelines(os.urandom(1 << 20) for _ in range(args.size))
            fill(point / "small", args.files)
            large, ratio = asyncio.run(measure(point / "large", point / "large/db", outside / "large"))
            small, _ = asyncio.run(measure(point / "small", point / "small/0/0", outside / "small"))
        print(f"{kind}: {args.size} MiB file: freeze {large:.2f} s, sent {ratio:.2f} times the changed bytes")
        print(f"{kind}: {args.files} small files: freeze {small:.2f} s", flush=True)
        missed |= ratio > BYTES_GOAL or (kind != "ext4" and max(large, small) >= FREEZE_GOAL)
    return int(missed)


if __name__ == "__main__":
    sys.exit(main())
