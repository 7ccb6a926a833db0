"""Time `pyswarm compose` beside Docker Compose on a real dockerd: `make bench NAME=compose_commands`.

Each round plays the same commands on both engines, which take turns to go first. All services but the first depend on
the first. dockerd needs iptables.
"""

import argparse
import tempfile
import time
from pathlib import Path

import yaml

from benchmarks.rounds import in_turn, report
from tests.compose.differ import oracle
from tests.scenarios.shell import Shell, docker_shell, pyswarm_shell

COMMANDS = {
    "up -d": "up -d",
    "unchanged up -d": "up -d",
    "ps": "ps",
    "exec": "exec -T s1 true",
    "restart": "restart",
    "down": "down",
}


def write_project(directory: Path, size: int) -> Path:
    service = {"image": "scenario", "command": "sleep 100000", "init": True}
    services = {f"s{number}": {**service, "depends_on": ["s1"]} for number in range(2, size + 1)}
    project = directory / f"bench{size}"
    project.mkdir()
    (project / "compose.yml").write_text(yaml.safe_dump({"services": {"s1": service, **services}}))
    return project


def install_plugin(shell: Shell) -> None:
    """Make `docker compose` work. Users run that, and it starts slower than the plugin's own binary."""
    Path(shell.environment["DOCKER_CONFIG"], "cli-plugins/docker-compose").symlink_to(oracle())


def play(shell: Shell, compose: str, project: Path, size: int) -> dict[str, float]:
    """Return each command's seconds."""
    seconds: dict[str, float] = {}
    for title, arguments in COMMANDS.items():
        start = time.perf_counter()
        result = shell.run(f"{compose} {arguments}", project)
        seconds[f"{title}, {size} services"] = time.perf_counter() - start
        if result.returncode:
            raise SystemExit(f"{compose} {arguments} failed:\n{result.stderr}")
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sizes", nargs="*", type=int, default=[5, 50], help="the numbers of services")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, pyswarm_shell() as ours, docker_shell() as theirs:
        install_plugin(theirs)
        engines = {"pyswarm": (ours, "compose"), "Docker": (theirs, "docker compose")}
        for size in options.sizes:
            project = write_project(Path(directory), size)
            results: dict[str, list[dict[str, float]]] = {title: [] for title in engines}
            for number in range(options.rounds):
                for title in in_turn(engines, number):
                    results[title].append(play(*engines[title], project, size))
            report(results, "seconds")


if __name__ == "__main__":
    main()
