"""Downloads pinned files: wheels with pip, and Python's packages with py-rattler.

Both take their addresses, mirrors and proxies from this machine's own settings. The files may be for another CPU."""

import asyncio
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

from pyswarm.bootstrap import programs
from pyswarm.bootstrap.pins import CHANNEL, PYTHON, BootstrapError, Pin, missing

STALL_TIMEOUT = 10
"""Seconds without data after which a download fails. A server's firewall may drop its packets without an answer."""


def download_wheels(pins: Iterable[Pin], directory: Path) -> None:
    """Download the wheels among `pins` that the directory lacks. Raises BootstrapError with pip's error."""
    wheels = missing((pin for pin in pins if pin.is_wheel), directory)
    if not wheels:
        return
    requirements: list[str] = []
    platforms: set[str] = set()
    for wheel in wheels:
        project, version, *_, platform_tags = wheel.name.removesuffix(".whl").split("-")
        requirements.append(f"{project}=={version} --hash=sha256:{wheel.sha256}\n")
        platforms.update(platform_tags.split("."))
    with tempfile.TemporaryDirectory() as scratch:
        listing = Path(scratch, "requirements.txt")
        listing.write_text("".join(requirements))
        programs.run(
            *(sys.executable, "-m", "pip", "download", "--quiet", "--disable-pip-version-check"),
            *("--no-cache-dir", "--retries=1", f"--timeout={STALL_TIMEOUT}"),
            *("--no-deps", "--only-binary=:all:", f"--python-version={PYTHON}"),
            *(f"--platform={platform}" for platform in sorted(platforms)),
            *(f"--requirement={listing}", f"--dest={directory}"),
        )


def download_python(pins: Iterable[Pin], directory: Path) -> None:
    """Download the conda packages among `pins` that the directory lacks. Raises BootstrapError."""
    for package in missing((pin for pin in pins if not pin.is_wheel), directory):
        try:
            asyncio.run(_download_package(package, directory / package.name))
        except Exception as error:  # py-rattler's errors have no common class
            raise BootstrapError(f"cannot download {package.name} from {CHANNEL}: {error}") from None
        if not package.is_in(directory):
            raise BootstrapError(f"{package.name} from {CHANNEL} does not have its pinned checksum")


async def _download_package(package: Pin, target: Path) -> None:
    from rattler import Channel, Client, Config
    from rattler.package_streaming import download_to_path

    client = Client.from_config(Config.load_from_default_locations("rattler"), max_retries=1)
    url = Channel(CHANNEL).base_url + package.path
    target.write_bytes(b"")
    await _wait_while_growing(asyncio.create_task(download_to_path(client, url, target)), target)


async def _wait_while_growing(download: asyncio.Task[None], target: Path) -> None:
    """Wait for a download, unless it stalls. py-rattler's own timeout would also end a slow one."""
    size = 0
    while not download.done():
        await asyncio.wait([download], timeout=STALL_TIMEOUT)
        previous_size, size = size, target.stat().st_size
        if size == previous_size and not download.done():
            raise TimeoutError(f"no data for {STALL_TIMEOUT} s")
    download.result()
