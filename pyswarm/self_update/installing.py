"""The installer: replaces this machine's pyswarm with another version, and rolls back unless the upgrade is
confirmed in time.

It runs as its own process, independent of the daemons that it restarts: `python -I program.pyz DIRECTORY`. The
directory holds the job (`job.json`) and its packages, and the installer writes its progress there
(`progress.json`). The agent creates the file `good` to confirm the upgrade, or `bad` to reject it.
"""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from importlib import metadata
from pathlib import Path
from typing import Literal

from pyswarm.host import durable, json_records, startup
from pyswarm.host.deadline import IdleDeadline
from pyswarm.host.supervisor import hold, holder
from pyswarm.self_update import dpkg_recovery, packing, staging

RECONNECT_TIMEOUT = 180.0
"""Seconds within which the upgraded agent must reconnect to a manager. The upgrade must be confirmed within
twice this time.
"""
LOCK = 120
"""Seconds that apt waits for another apt process to release the package lock."""
_QUIET = {"DEBIAN_FRONTEND": "noninteractive", "PIP_ROOT_USER_ACTION": "ignore", "PYSWARM_NO_RESTART": "1"}
"""PYSWARM_NO_RESTART keeps the Debian package from restarting the daemons itself."""
_APT = ("apt-get", "install", "-y", "--no-remove", "--allow-downgrades", "--reinstall")
_PIP = ("-m", "pip", "install", "-q", "--disable-pip-version-check", "--no-index")
"""pip runs without an index, because nodes need not be able to reach one."""
Phase = Literal["none", "installing", "trying", "done", "taken back", "failed"]

_ENTRY_POINT = ("-m", "pyswarm.self_update")


@dataclass(frozen=True, slots=True)
class Job:
    state: str
    """The node's state directory."""
    run: str
    packages: tuple[str, ...]
    """The uploaded package files. This machine installs the ones that match its system (see
    `packing.matching_packages`)."""
    patience: float = RECONNECT_TIMEOUT


@dataclass(frozen=True, slots=True)
class Progress:
    phase: Phase = "none"
    text: str = ""
    """Why the upgrade failed or was rolled back."""


class Failure(Exception):
    pass


def read(directory: Path) -> Progress:
    """Return the progress of the most recent upgrade, as recorded in `directory`."""
    return json_records.read(directory / "progress.json", Progress) or Progress()


def note(directory: Path, phase: Phase, text: str = "") -> None:
    durable.write(directory / "progress.json", json.dumps(asdict(Progress(phase, text))).encode())


def installer_command(python: str, directory: Path, *, systemd: bool) -> list[str]:
    """Return the command that runs the installer. Under systemd, the installer runs in a separate unit, so that it
    keeps running when the agent's unit is stopped."""
    unit = ["systemd-run", "--quiet", "--collect", "--unit=pyswarm-upgrade"] if systemd else []
    return [*unit, python, "-I", str(directory / "program.pyz"), str(directory)]


def read_job(directory: Path) -> Job:
    raw = json.loads((directory / "job.json").read_text())
    return Job(raw["state"], raw["run"], tuple(raw["packages"]), raw["patience"])


def perform(directory: Path) -> None:
    """Run the upgrade job in `directory`, and record its progress there.

    The job replaces the pyswarm installation that this interpreter belongs to.
    """
    job, installed = read_job(directory), packing.installed()
    note(directory, "installing")
    try:
        packages = packing.matching_packages(job.packages, installed)
        check(packages)
        previous = _pack_previous(installed, packages, directory)
    except (Failure, packing.Unpackable) as error:
        note(directory, "taken back", str(error))  # nothing was changed yet
        return
    try:
        _restart(install(packages), job)
        note(directory, "trying")
        _wait_until_confirmed(job, directory)
    except Failure as error:
        note(directory, *_roll_back(job, previous, str(error)))
        return
    note(directory, "done")


def _pack_previous(installed: packing.Installed, packages: Sequence[str], directory: Path) -> Sequence[str]:
    """Pack pyswarm and the dependencies that the upgrade replaces, for a rollback, and return the package files.

    Returns an empty list if the new version (`packages`) is a Debian package and the installed one is not. No copy is
    needed then, because the Debian package is installed next to the current installation and leaves it intact.
    """
    if installed.kind != "deb" and packages[0].endswith(".deb"):
        return []
    target = directory / "former"
    target.mkdir(exist_ok=True)
    previous = {packing.pack(installed.kind, target)}
    if installed.kind != "deb":
        report = directory / "report.json"  # also names what pip takes from `find-links`
        _run(sys.executable, *_PIP, "--dry-run", "--report", str(report), *packages)
        names = {entry["metadata"]["name"] for entry in json.loads(report.read_bytes())["install"]}
        for name in names.union(Path(file).name.partition("-")[0] for file in packages) - {"pyswarm"}:
            # A dependency that is new, incomplete or not from pip has no wheel to go back to.
            with suppress(metadata.PackageNotFoundError, FileNotFoundError, packing.Unpackable):
                previous.add(packing.repack(metadata.distribution(name), target))
    durable.sync_all((*previous, target, directory))
    return sorted(map(str, previous))


def _roll_back(job: Job, previous: Sequence[str], reason: str) -> tuple[Phase, str]:
    try:
        if previous:
            install(previous, is_rollback=True)
        _restart(sys.executable, job)
    except Failure as error:
        return "failed", f"{reason}; and the previous version no longer starts: {error}"
    return "taken back", reason


# ------------------------------------------------------------------------------ its steps


def check(packages: Sequence[str]) -> None:
    """Raise Failure unless every dependency of the packages is either installed already or is one of the packages.
    Changes nothing.
    """
    if packages[0].endswith(".deb"):
        _run(*_APT, "--simulate", *packages)
    else:
        _run(sys.executable, *_PIP, "--dry-run", *packages)


def install(packages: Sequence[str], *, is_rollback: bool = False) -> str:
    """Install the packages, and return the interpreter that has the new version."""
    try:
        if packages[0].endswith(".deb"):
            _install_deb(packages)
            return f"{packing.PACKAGED}/bin/python"
        _install_wheels(packages, is_rollback=is_rollback)
    except (OSError, subprocess.CalledProcessError) as error:  # a full disk, for example
        raise Failure(str(error)) from error
    return sys.executable


def _install_deb(packages: Sequence[str]) -> None:
    with dpkg_recovery.finishing_at_boot(packages[0]):
        _run(*_APT, "-o", f"DPkg::Lock::Timeout={LOCK}", *packages)
        _run("sync", "--file-system", packing.PACKAGED)  # dpkg syncs only the files that it unpacks


def _install_wheels(wheels: Sequence[str], *, is_rollback: bool) -> None:
    real = staging.current()
    try:
        with staging.replacing(real) as copy:
            _run_pip(copy, wheels, is_rollback=is_rollback)
            _enter(str(copy.python), "check")  # after a power cut, no installer is left to roll back
    except staging.Unsupported as reason:
        sys.stderr.write(f"installing in place, because {reason}\n")
        _run_pip(real, wheels, is_rollback=is_rollback)
        _run("sync", "--file-system", sys.prefix)  # pip does not sync what it installs


def _run_pip(target: staging.Environment, wheels: Sequence[str], *, is_rollback: bool) -> None:
    origin = packing.origin()
    _run(str(target.python), *_PIP, "--force-reinstall", "--no-deps", *wheels)
    if not is_rollback:  # `check` also accepts dependencies from this machine's `find-links`
        _run(str(target.python), *_PIP, *wheels)
    packing.keep_origin(origin, target.site_packages)


def _enter(python: str, *arguments: str) -> None:
    """Call the entry point (see `__main__.py`) of the version that `python` has."""
    _run(python, *_ENTRY_POINT, *arguments)


def _restart(python: str, job: Job) -> None:
    # No daemon is stopped for a version that does not import. After a manual install, that may be the previous one too.
    _enter(python, "check")
    _enter(python, "restart", job.state)


def _wait_until_confirmed(job: Job, directory: Path) -> None:
    """Wait until `pyswarm upgrade` confirms that the newly installed version works. Raises Failure if:

    - the upgrade is rejected;
    - a daemon keeps crashing;
    - the agent does not connect to a manager in time;
    - no confirmation arrives in time.

    The timeouts are paused while the daemons are using or waiting for the CPU or a disk, so that an upgrade does not
    fail just because the machine is slow.
    """
    state, run = Path(job.state), Path(job.run)
    systemd = json.loads((state / "node.json").read_text()).get("service_manager") == "systemd"
    watch = startup.StartupWatch(state, run, 2 * job.patience, systemd=systemd)
    disconnected: IdleDeadline | None = None
    while not (directory / "good").exists():
        if (directory / "bad").exists():
            raise Failure((directory / "bad").read_text())
        if (run / "session").exists() and holder(run / "agent.lock"):
            disconnected = None
        elif disconnected is None:
            disconnected = IdleDeadline(job.patience, lambda: startup.daemons_busy(state))
        if daemon := watch.crashing():
            problem = f"the new version's {daemon} exited {startup.MAX_CRASHES} times"
        elif disconnected is not None and disconnected.expired():
            problem = (
                f"the new version's agent did not connect to a manager within {disconnected.elapsed:.0f} s"
            )
        elif watch.deadline.expired():
            problem = (
                f"`pyswarm upgrade` did not confirm the new version within {watch.deadline.elapsed:.0f} s"
            )
        else:
            time.sleep(0.1)
            continue
        raise Failure(f"{problem}\n{startup.recent_logs(state, systemd=systemd, lines=2)}")


def _run(*command: str) -> str:
    """Run a command, and return its output. Raises Failure with the last lines of its output."""
    done = subprocess.run(
        command,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
        env={**os.environ, **_QUIET},
        cwd="/",
    )
    if done.returncode:
        lines = (done.stderr.strip() or done.stdout.strip()).splitlines()
        raise Failure("\n".join(lines[-4:]) or f"{command[0]} exited with code {done.returncode}")
    return done.stdout


def main() -> None:
    directory = Path(sys.argv[1])
    if sys.argv[2:] == ["check"]:
        try:
            check(packing.matching_packages(read_job(directory).packages, packing.installed()))
        except (Failure, packing.Unpackable) as error:
            raise SystemExit(str(error)) from None
        return
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    if hold(directory / "lock") is None:
        return  # another installer is running
    try:
        perform(directory)
    except Exception as error:
        note(directory, "failed", f"{type(error).__name__}: {error}")
        raise
