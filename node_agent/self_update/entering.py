"""For nodes whose version knows nothing of upgrades: a container takes the packages there, and begins the upgrade from
outside of itself.

It is privileged, sees the machine's processes, and has its /usr. By its monitor it finds the agent that has started it,
and goes to where that runs: `python3 -I /enter.pyz check|begin PATIENCE`.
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
from pathlib import Path

from node_agent.self_update.installing import Job
from pyswarm.host.supervisor import holder


@dataclass(frozen=True, slots=True)
class Agent:
    pid: int
    run: str
    command: Sequence[str]
    environment: Mapping[str, str]

    @property
    def state(self) -> str:
        return self.command[-1]

    def seen(self, path: str) -> Path:
        """A path of the agent's, as this container reaches it."""
        return Path(f"/proc/{self.pid}/root") / path.lstrip("/")


def agent_of(process: int) -> Agent:
    """The agent whose container this process is in: the container's monitor, which is among the process' ancestors, was
    told directories of the agent's."""
    while process > 1:
        process = int(Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[1])
        if found := _told_to(process):
            return found
    raise SystemExit("this container finds no agent that it belongs to")


def _told_to(monitor: int) -> Agent | None:
    for word in _words(monitor, "cmdline"):
        for place in Path(word).parents if word.startswith("/") else ():
            if pid := holder(Path(f"/proc/{monitor}/root") / str(place).lstrip("/") / "agent.lock"):
                pairs = (each.partition("=") for each in _words(pid, "environ"))
                return Agent(
                    pid, str(place), _words(pid, "cmdline"), {name: value for name, _, value in pairs}
                )
    return None


def _words(pid: int, name: str) -> Sequence[str]:
    return [word.decode() for word in Path(f"/proc/{pid}/{name}").read_bytes().split(b"\0") if word]


def main() -> None:
    agent = agent_of(os.getpid())
    directory = agent.seen(f"{agent.state}/program")
    if sys.argv[1] == "check":
        _lay_down(agent, directory)
    program = f"{agent.state}/program/program.pyz"
    command = [agent.command[0], "-I", program, f"{agent.state}/program"]
    if sys.argv[1] == "check":
        raise SystemExit(
            subprocess.run(_there(agent, [*command, "check"]), env=agent.environment, check=False).returncode
        )
    if agent.seen("/run/systemd/system").is_dir():
        command = ["systemd-run", "--quiet", "--collect", "--unit=pyswarm-upgrade", *command]
    else:
        _join_groups(agent)
    with (directory / "log").open("ab") as log:
        subprocess.Popen(
            _there(agent, command),
            env=agent.environment,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )


def _there(agent: Agent, command: Iterable[str]) -> Sequence[str]:
    """A command line that runs in the agent's namespaces."""
    return ["nsenter", f"--target={agent.pid}", "--mount", "--uts", "--ipc", "--net", "--pid", "--", *command]


def _lay_down(agent: Agent, directory: Path) -> None:
    incoming = directory / "incoming"
    for name in ("good", "bad", "progress.json"):  # of an upgrade that was rolled back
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
    """Leave the container's control groups for the agent's: what is in the former ends with the container."""
    for line in _groups(agent.pid):
        _, names, path = line.split(":", 2)
        for name in (names.removeprefix("name="),) if names else ("", "unified"):
            group = agent.seen("/sys/fs/cgroup") / name / path.lstrip("/")
            # Never made: where the hierarchies lie side by side, their parent is an ordinary directory.
            with contextlib.suppress(OSError), (group / "cgroup.procs").open("r+") as file:
                file.write(str(os.getpid()))
                break


def _groups(pid: int) -> Sequence[str]:
    return Path(f"/proc/{pid}/cgroup").read_text().splitlines()


if __name__ == "__main__":
    main()
