"""Node commands that report the installed pyswarm version and upgrade it."""

import asyncio
import hashlib
import json
import shutil
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict
from importlib.metadata import PackageNotFoundError
from pathlib import Path
from typing import Any

from node_agent.threads import entered, in_thread
from pyswarm.errors import Conflict, Invalid, Unavailable
from pyswarm.host import durable
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.plumbing.clock import SystemClock
from pyswarm.self_update import installing, packing, standalone

_PACKAGE_LIFETIME = 86_400.0
MAX_PACKAGE_SIZE = 1 << 30
"""Maximum size of a package in bytes. Current packages are 20 to 50 MiB."""
START_TIMEOUT = 30.0


class Upgrades:
    """Handles a node's upgrades. The upgrade files are kept in `program/` under the node's state directory."""

    def __init__(self, config: NodeConfig) -> None:
        self._config = config
        self._directory = config.state / "program"
        self._incoming = self._directory / "incoming"
        self._worker: subprocess.Popen[bytes] | None = None

    def describe(self) -> Mapping[str, Any]:
        """Handle `node.program`: describe the installed version and the progress of the last upgrade."""
        if self._worker is not None:
            self._worker.poll()
        upgrade = asdict(self._progress())
        with suppress(OSError):
            upgrade["since"] = (self._directory / "progress.json").stat().st_mtime
        try:
            installed = packing.installed()
        except PackageNotFoundError:  # pip removes the old version before it installs the new one
            raise Unavailable("this node is installing another version of pyswarm: try again") from None
        return {**asdict(installed), "upgrade": upgrade}

    def _progress(self) -> installing.Progress:
        """Return the installer's progress. An installer that was killed, for example by a reboot, counts as failed."""
        progress = installing.read(self._directory)
        unfinished = progress.phase in ("installing", "trying")
        is_running = installing.holder(self._directory / "lock")
        if unfinished and not is_running and installing.read(self._directory) == progress:
            return installing.Progress(
                "failed",
                "the upgrade's installer was interrupted, for example by a reboot: run `pyswarm upgrade` again",
            )
        return installing.read(self._directory) if unfinished else progress

    async def receive_package(self, name: str, digest: str, pieces: AsyncIterator[bytes]) -> None:
        """Handle `node.take`: store an uploaded package if its digest matches."""
        if Path(name).name != name or not name.endswith((".deb", ".whl")):
            raise Invalid(f"invalid package name {name!r}: use a file name that ends in .deb or .whl")
        if (await in_thread(self._progress)).phase == "installing":  # the installer is reading the packages
            raise Conflict("this node is already being upgraded: wait for that upgrade to finish")
        await in_thread(self._incoming.mkdir, parents=True, exist_ok=True, mode=0o700)
        await asyncio.to_thread(self._remove_old_packages)
        found, size = hashlib.sha256(), 0
        target = self._incoming / name
        async with entered(lambda: target.open("wb")) as file:
            async for piece in pieces:
                size += len(piece)
                if size > MAX_PACKAGE_SIZE:
                    break
                found.update(piece)
                await asyncio.to_thread(file.write, piece)
        if size > MAX_PACKAGE_SIZE or found.hexdigest() != digest:
            await in_thread(target.unlink)
            if size > MAX_PACKAGE_SIZE:
                raise Invalid(f"package {name} is larger than {MAX_PACKAGE_SIZE >> 20} MiB")
            raise Invalid(f"package {name} was damaged in transfer (checksum mismatch): try again")
        await asyncio.to_thread(durable.sync_all, (target, self._incoming))

    def check(self, names: Sequence[str]) -> None:
        """Handle a dry run of `node.upgrade`: raise Invalid unless the uploaded packages can be installed."""
        try:
            installing.check(packing.matching_packages(self._packages(names), packing.installed()))
        except (installing.Failure, packing.Unpackable) as error:
            raise Invalid(f"{', '.join(names)} cannot be installed: {error}") from None

    def start(self, names: Sequence[str], timeout: float) -> None:
        """Handle `node.upgrade`: start the installer as an independent process, and return once it is running. The
        installer will later stop this agent.
        """
        if self._progress().phase in ("installing", "trying"):
            raise Conflict("this node is already being upgraded: wait for that upgrade to finish")
        job = installing.Job(
            state=self._config.state_dir,
            run=self._config.run_dir,
            packages=tuple(self._packages(names)),
            patience=timeout,
        )
        prepare(self._directory, job)
        systemd = self._config.service_manager == "systemd"
        command = installing.installer_command(sys.executable, self._directory, systemd=systemd)
        with (self._directory / "log").open("ab") as log:
            self._worker = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True, cwd="/"
            )
        end = time.monotonic() + START_TIMEOUT
        while installing.read(self._directory).phase == "none" and time.monotonic() < end:
            time.sleep(0.05)

    def confirm(self, *, healthy: bool, text: str) -> None:
        """Handle the `ConfirmUpgrade` command: tell the installer process to keep the new version if `healthy`, and
        otherwise to roll back."""
        if installing.read(self._directory).phase == "trying":
            durable.write(self._directory / ("good" if healthy else "bad"), text.encode())

    def _remove_old_packages(self) -> None:
        """Delete the packages of earlier upgrades."""
        for package in self._incoming.iterdir():
            if package.stat().st_mtime < SystemClock().now() - _PACKAGE_LIFETIME:
                package.unlink(missing_ok=True)

    def _packages(self, names: Sequence[str]) -> list[str]:
        for name in names:
            if not (self._incoming / name).is_file() or Path(name).name != name:
                raise Invalid(
                    f"package {name!r} has not been uploaded to this node: upload it before starting the "
                    "upgrade"
                )
        if not names:
            raise Invalid("the upgrade request lists no packages to install")
        return [str(self._incoming / name) for name in names]


def prepare(directory: Path, job: installing.Job) -> None:
    """Write the upgrade job and the standalone installer that runs it."""
    for name in ("good", "bad", "progress.json"):
        (directory / name).unlink(missing_ok=True)
    shutil.rmtree(directory / "former", ignore_errors=True)
    standalone.bundle(directory / "program.pyz")
    durable.write(directory / "job.json", json.dumps(asdict(job)).encode())
