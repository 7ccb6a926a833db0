"""Starts the installer from inside a container, on a node that runs pyswarm 0.1.0, which has no upgrade command.

The container holds the new packages. It is privileged, shares the host's PID namespace, and mounts the host's /usr.
This script uses the container's monitor process (conmon) to find the agent that started the container, and enters
that agent's namespaces.

Usage: `python3 -I /enter.pyz check|begin TIMEOUT`.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path

from pyswarm.host.supervisor import holder
from pyswarm.self_update.installing import Job, installer_command


@dataclass(frozen=True, slots=True)
class Agent:
    pid: int
    run: str
    command: Sequence[str]
    environment: Mapping[str, str]

    @property
    def state(self) -> str:
        return self.command[-1]

    def host_path(self, path: str) -> Path:
        """Return the path at which this script, which runs in a container, can access the agent's file `path`. The
        result leads into the agent's mount namespace through `/proc/<pid>/root`."""
        return Path(f"/proc/{self.pid}/root") / path.lstrip("/")


def agent_of(process: int) -> Agent:
    """Return the pyswarm agent that started the container in which `process` runs.

    The container's monitor (conmon) is an ancestor of the process. The agent is identified by its directories, which
    appear in conmon's command-line arguments.
    """
    while process > 1:
        process = int(Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[1])
        if found := _agent_of_monitor(process):
            return found
    raise SystemExit("cannot find the agent that started this container")


def _agent_of_monitor(monitor: int) -> Agent | None:
    for argument in _proc_strings(monitor, "cmdline"):
        for directory in Path(argument).parents if argument.startswith("/") else ():
            if pid := holder(Path(f"/proc/{monitor}/root") / str(directory).lstrip("/") / "agent.lock"):
                pairs = (each.partition("=") for each in _proc_strings(pid, "environ"))
                return Agent(
                    pid,
                    str(directory),
                    _proc_strings(pid, "cmdline"),
                    {name: value for name, _, value in pairs},
                )
    return None


def _proc_strings(pid: int, name: str) -> Sequence[str]:
    return [word.decode() for word in Path(f"/proc/{pid}/{name}").read_bytes().split(b"\0") if word]


def main() -> None:
    agent = agent_of(os.getpid())
    directory = agent.host_path(f"{agent.state}/program")
    installer = partial(installer_command, agent.command[0], Path(agent.state) / "program")
    if sys.argv[1] == "check":
        _write_job(agent, directory)
        raise SystemExit(_run(agent, [*installer(systemd=False), "check"]))
    if agent.host_path("/run/systemd/system").is_dir():
        # Wait until systemd has started the unit: systemd-run itself is killed when this container exits.
        raise SystemExit(_run(agent, installer(systemd=True)))
    _join_groups(agent)
    with (directory / "log").open("ab") as log:
        subprocess.Popen(
            _in_namespaces(agent, installer(systemd=False)),
            env=agent.environment,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )


def _run(agent: Agent, command: Iterable[str]) -> int:
    return subprocess.run(_in_namespaces(agent, command), env=agent.environment, check=False).returncode


def _in_namespaces(agent: Agent, command: Iterable[str]) -> Sequence[str]:
    """Return a command line that runs `command` in the agent's namespaces."""
    return ["nsenter", f"--target={agent.pid}", "--mount", "--uts", "--ipc", "--net", "--pid", "--", *command]


def _write_job(agent: Agent, directory: Path) -> None:
    incoming = directory / "incoming"
    for name in ("good", "bad", "progress.json"):  # left by an earlier upgrade that was rolled back
        (directory / name).unlink(missing_ok=True)
    incoming.mkdir(parents=True, exist_ok=True, mode=0o700)
    names = sorted(path.name for path in Path("/packages").iterdir())
    for name in names:
        shutil.copy(Path("/packages", name), incoming / name)
    shutil.copy("/program.pyz", directory / "program.pyz")
    packages = tuple(f"{agent.state}/program/incoming/{name}" for name in names)
    (directory / "job.json").write_text(
        json.dumps(asdict(Job(agent.state, agent.run, packages, float(sys.argv[2]))))
    )


def _join_groups(agent: Agent) -> None:
    """Move this process from the cgroups of the container that it started in to the agent's cgroups. Otherwise it would
    be killed when that container stops."""
    for line in Path(f"/proc/{agent.pid}/cgroup").read_text().splitlines():
        _, names, path = line.split(":", 2)
        for name in (names.removeprefix("name="),) if names else ("", "unified"):
            group = agent.host_path("/sys/fs/cgroup") / name / path.lstrip("/")
            # Never create the file: with cgroup v1, the hierarchies' parent is an ordinary directory.
            with contextlib.suppress(OSError), (group / "cgroup.procs").open("r+") as file:
                file.write(str(os.getpid()))
                break


if __name__ == "__main__":
    main()
