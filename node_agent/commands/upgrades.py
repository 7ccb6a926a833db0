"""Node commands that report the installed pyswarm version and upgrade it."""

import asyncio
import hashlib
import json
import os
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import Any

from node_agent.threads import entered, in_thread
from pyswarm import __version__
from pyswarm.bootstrap.pins import BootstrapError
from pyswarm.errors import Conflict, Invalid
from pyswarm.host import daemons, durable, interpreter
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.self_update import home, installing, packages

MAX_PACKAGE_SIZE = 1 << 30
"""Maximum size of a package in bytes. The Debian package has about 100 MiB."""
INSTALLER_TIMEOUT = 30.0
"""Seconds that the installer gets to start, and to end after its confirmation."""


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
        return {
            "version": __version__,
            "system": packages.own_system(),
            "python": interpreter.PYTHON_VERSION,
            "openssl": interpreter.OPENSSL_VERSION,
            "kind": "wheel",
            "place": sys.prefix,
            "upgrade": upgrade,
        }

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
        if Path(name).name != name or not name.endswith((".deb", ".whl", ".conda")):
            raise Invalid(f"invalid package name {name!r}: use a file name that ends in .deb, .whl or .conda")
        if (await in_thread(self._progress)).phase == "installing":  # the installer is reading the packages
            raise Conflict("this node is already being upgraded: wait for that upgrade to finish")
        directory = self._incoming if packages.version_of(name) else home.DOWNLOADS
        await in_thread(directory.mkdir, parents=True, exist_ok=True)
        found, size = hashlib.sha256(), 0
        target = directory / name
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
        await asyncio.to_thread(durable.sync_all, (target, directory))

    def prepare(self, names: Sequence[str]) -> Sequence[str]:
        """Handle a dry run of `node.upgrade`: return the pins of the files that the client must still upload.

        Raises Invalid if the package cannot be installed."""
        package = self._package(names)
        try:
            return packages.prepare(package)
        except BootstrapError as error:
            raise Invalid(f"{package.name} cannot be installed: {error}") from None

    def start(self, names: Sequence[str], timeout: float) -> None:
        """Handle `node.upgrade`: start the installer as an independent process, and return once it is running. The
        installer will later stop this agent.
        """
        if self._progress().phase in ("installing", "trying"):
            raise Conflict("this node is already being upgraded: wait for that upgrade to finish")
        job = installing.Job(
            state=self._config.state_dir,
            run=self._config.run_dir,
            package=str(self._package(names)),
            patience=timeout,
        )
        for name in ("good", "bad", "progress.json"):
            (self._directory / name).unlink(missing_ok=True)
        durable.write(self._directory / "job.json", json.dumps(asdict(job)).encode())
        systemd = self._config.service_manager == "systemd"
        command = installing.installer_command(self._directory, systemd=systemd)
        with (self._directory / "log").open("ab") as log:
            self._worker = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True, cwd="/"
            )
        daemons.wait_for(lambda: installing.read(self._directory).phase != "none", INSTALLER_TIMEOUT)

    def confirm(self, *, healthy: bool, text: str) -> None:
        """Handle the `ConfirmUpgrade` command: tell the installer process to keep the new version if `healthy`, and
        otherwise to roll back."""
        installer = installing.holder(self._directory / "lock")
        if not installer or installing.read(self._directory).phase != "trying":
            return
        process = Path(f"/proc/{installer}")
        previous_python = Path(os.fsdecode((process / "cmdline").read_bytes().partition(b"\0")[0]))
        durable.write(self._directory / ("good" if healthy else "bad"), text.encode())
        if healthy:
            daemons.wait_for(lambda: not (process / "exe").exists(), INSTALLER_TIMEOUT)
            if installing.read(self._directory).phase == "done":  # it may have begun to roll back just before
                self._clean_up(previous_python)

    def _clean_up(self, previous_python: Path) -> None:
        for directory in self._directory.glob("*/"):  # the uploaded packages
            shutil.rmtree(directory)
        if home.own_version() is not None:
            installing.finish(previous_python)

    def _package(self, names: Sequence[str]) -> Path:
        package = packages.choose((self._incoming / Path(name).name for name in names), packages.own_system())
        if not package.is_file():
            raise Invalid(
                f"package {package.name!r} has not been uploaded to this node: upload it before starting the upgrade"
            )
        return package
