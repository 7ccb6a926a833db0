"""Measure the time and peak process memory needed to copy and back up a volume of many small files.

`python benchmarks/many_files.py [--files N] [--backup] [--directory DIR]`, as root. It copies them within this machine,
with the agent's own code.
"""

import argparse
import asyncio
import resource
import shutil
import sys
import tempfile
import time
from collections.abc import AsyncGenerator, Awaitable
from contextlib import asynccontextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from node_agent.volumes.backup import BackupJob, VolumeBackups
from node_agent.volumes.copy import VolumeReceiver, VolumeSender, digest
from pyswarm.restic.repository import Repository


def fill(data: Path, files: int) -> None:
    """Create files of a few bytes each, a thousand per directory."""
    for first in range(0, files, 1000):
        directory = data / str(first // 1000)
        directory.mkdir(parents=True)
        for number in range(first, min(first + 1000, files)):
            (directory / str(number)).write_text(str(number))


async def step(name: str, work: Awaitable[object]) -> None:
    began = time.monotonic()
    await work
    peak = max(resource.getrusage(who).ru_maxrss for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    print(f"{name}: {time.monotonic() - began:.0f} s, largest process {peak // 1024} MB", flush=True)


async def measure_copies(data: Path, workdir: Path) -> None:
    """Measure a full copy, a copy without changes, and a copy after every file has changed."""
    sender, receiver = (
        VolumeSender(data, workdir / "sent"),
        VolumeReceiver(workdir / "replica", workdir / "receiving"),
    )
    await step("full copy", receiver.receive(sender.send("1"), whole=True))
    await step("no file changed", receiver.receive(sender.send("2", "1"), whole=False))
    for path in data.glob("*/*"):
        path.chmod(0o600)
    await step("every file changed", receiver.receive(sender.send("3", "2"), whole=False))
    assert await digest(data) == await digest(workdir / "replica"), "the copy differs from the volume"


@asynccontextmanager
async def no_freeze() -> AsyncGenerator[None]:
    """A freeze that does nothing, because no container uses the volume."""
    yield


async def measure_backups(data: Path, workdir: Path) -> None:
    backups = VolumeBackups(workdir / "volumes")
    repository = Repository(to=str(workdir / "backups"), secret="RESTIC_PASSWORD=benchmark", volume="data")
    jobs = [BackupJob(repository=repository, data=data, expects_repository=False)]
    await step("first backup", backups.save(jobs, no_freeze))
    await step("second backup", backups.save(jobs, no_freeze))
    await step("restore", backups.load(repository, "latest", workdir / "restored"))


def main() -> None:
    options = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    options.add_argument("--files", type=int, default=100_000)
    options.add_argument("--backup", action="store_true", help="measure backups instead of copies")
    options.add_argument(
        "--directory", default="/var/tmp", help="a directory with space for several copies of the files"
    )
    args = options.parse_args()
    workdir = Path(tempfile.mkdtemp(prefix="psfiles-", dir=args.directory))
    try:
        data = workdir / "data"
        fill(data, args.files)
        asyncio.run((measure_backups if args.backup else measure_copies)(data, workdir))
    finally:
        shutil.rmtree(workdir)


if __name__ == "__main__":
    main()
