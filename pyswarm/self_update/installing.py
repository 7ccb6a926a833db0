"""The installer: switches this node to another version, and back unless the upgrade is confirmed in time.

It runs as its own process of the old version, independent of the daemons that it restarts:
`python -m pyswarm.self_update.installing DIRECTORY`. The directory holds the job (`job.json`), and the installer writes
its progress there (`progress.json`). The agent creates the file `good` to confirm the upgrade, or `bad` to reject it.
"""

import json
import os
import signal
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Literal

from pyswarm.bootstrap import programs
from pyswarm.bootstrap.pins import BootstrapError
from pyswarm.host import durable, json_records, startup
from pyswarm.host.deadline import IdleDeadline
from pyswarm.host.supervisor import hold, holder
from pyswarm.self_update import commands, home, packages

RECONNECT_TIMEOUT = 180.0
"""Seconds within which the upgraded agent must reconnect to a manager. The upgrade must be confirmed within
twice this time.
"""
Phase = Literal["none", "installing", "trying", "done", "taken back", "failed"]


@dataclass(frozen=True, slots=True)
class Job:
    state: str
    """The node's state directory."""
    run: str
    package: str
    """The path of the wheel or Debian package."""
    patience: float = RECONNECT_TIMEOUT


@dataclass(frozen=True, slots=True)
class Progress:
    phase: Phase = "none"
    text: str = ""
    """Why the upgrade failed or was rolled back."""


def read(directory: Path) -> Progress:
    """Return the progress of the most recent upgrade, as recorded in `directory`."""
    return json_records.read(directory / "progress.json", Progress) or Progress()


def note(directory: Path, phase: Phase, text: str = "") -> None:
    durable.write(directory / "progress.json", json.dumps(asdict(Progress(phase, text))).encode())


def installer_command(directory: Path, *, systemd: bool) -> list[str]:
    """Return the command that runs the installer. Under systemd, the installer runs in a separate unit, so that it
    keeps running when the agent's unit is stopped."""
    unit = ["systemd-run", "--quiet", "--collect", "--unit=pyswarm-upgrade"] if systemd else []
    return [*unit, sys.executable, "-m", "pyswarm.self_update.installing", str(directory)]


def perform(directory: Path) -> None:
    """Run the upgrade job in `directory`, and record its progress there."""
    job = Job(**json.loads((directory / "job.json").read_text()))
    note(directory, "installing")
    try:
        packages.install(Path(job.package))
    except BootstrapError as error:
        _switch_back()  # apt may fail after the switch. The daemons still run the old version
        note(directory, "taken back", str(error))
        return
    try:
        _restart(home.PYTHON, job)
        note(directory, "trying")
        _wait_until_confirmed(job, directory)
    except BootstrapError as error:
        # Once the link is back, a crashing daemon restarts as the old version, which must not be confirmed as the new.
        note(directory, "installing")
        note(directory, *_roll_back(job, str(error)))
        return
    note(directory, "done")


def finish(previous_python: Path | None = None) -> None:
    """Clean up after an upgrade that will not be rolled back. `previous_python` ran the node before it."""
    if "PYSWARM_LAB_MACHINE" not in os.environ:  # a lab shares its commands with the machine that it runs on
        commands.redirect(commands.USUAL_ENVIRONMENT)
        if previous_python is not None:
            commands.redirect(previous_python.parents[1])
    home.remove_unused_versions()
    home.remove_unused_downloads()


def _switch_back() -> None:
    """Make this process's version the current one. A node on the user's own Python does not run through the link."""
    if version := home.own_version():
        home.switch_to(version)


def _roll_back(job: Job, reason: str) -> tuple[Phase, str]:
    try:
        _switch_back()
        _restart(Path(sys.executable), job)
    except BootstrapError as error:
        return "failed", f"{reason}; and the previous version no longer starts: {error}"
    return "taken back", reason


def _restart(python: Path, job: Job) -> None:
    # No daemon is stopped for a version that does not import. After a manual install, that may be the previous one too.
    programs.run(python, "-m", "pyswarm.self_update", "check")
    programs.run(python, "-m", "pyswarm.self_update", "restart", job.state)


def _wait_until_confirmed(job: Job, directory: Path) -> None:
    """Wait until `pyswarm upgrade` confirms that the newly installed version works. Raises BootstrapError if:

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
            raise BootstrapError((directory / "bad").read_text())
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
        raise BootstrapError(f"{problem}\n{startup.recent_logs(state, systemd=systemd, lines=2)}")


def main() -> None:
    directory = Path(sys.argv[1])
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    if hold(directory / "lock") is None:
        return  # another installer is running
    try:
        perform(directory)
    except Exception as error:
        note(directory, "failed", f"{type(error).__name__}: {error}")
        raise


if __name__ == "__main__":
    main()
