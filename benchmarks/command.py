"""Time whole commands, compared with the interpreter's own startup: `pyswarm service ls` with a hundred services, and
`compose config` of a small file.

    python benchmarks/command.py [--runs 15]
"""

import argparse
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from pyswarm.objects import Meta, Service
from pyswarm.specs import ServiceSpec
from tests.unit.cli_manager import CliManager

FILE = "services:\n  web:\n    image: nginx\n    ports: ['8080:80']\n  db:\n    image: postgres\n"


@dataclass(frozen=True, slots=True)
class Cost:
    """Times in milliseconds. Each is the minimum of several runs, because other load on the machine can only add to
    it."""

    cpu: float
    wall: float


def cost(command: Sequence[str], runs: int, directory: Path) -> Cost:
    found: list[Cost] = []
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    for _ in range(runs):
        before, began = resource.getrusage(resource.RUSAGE_CHILDREN), time.perf_counter()
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, cwd=directory, env=environment)
        after, wall = resource.getrusage(resource.RUSAGE_CHILDREN), time.perf_counter() - began
        used = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
        found.append(Cost(used * 1000, wall * 1000))
    return Cost(min(each.cpu for each in found), min(each.wall for each in found))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=15)
    runs = parser.parse_args().runs
    services = [
        Service(id=f"{number:025}", meta=Meta(version=1), spec=ServiceSpec(name=f"s{number}"))
        for number in range(100)
    ]
    with tempfile.TemporaryDirectory() as name:
        workdir = Path(name)
        (workdir / "compose.yml").write_text(FILE)
        pyswarm = [sys.executable, "-m", "cli.main", "--run-dir", name]
        with CliManager(workdir, objects=services):
            start = cost([sys.executable, "-c", "pass"], runs, workdir)
            print(f"{'':24}CPU ms  wall ms  multiple of Python's startup time")
            for arguments in (["service", "ls"], ["node", "ls"], ["ps"], ["compose", "config"]):
                found = cost([*pyswarm, *arguments], runs, workdir)
                ratio = found.cpu / start.cpu
                print(f"{' '.join(arguments):24}{found.cpu:6.0f}  {found.wall:7.0f}  {ratio:.1f}")


if __name__ == "__main__":
    main()
