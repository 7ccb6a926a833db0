"""Runs a session of real clients against an engine, and normalizes its output for comparison."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import docker

from tests.compose.differ import oracle
from tests.e2e.cluster import busybox_context

HERE = Path(__file__).parent
DAYS: Mapping[str, tuple[str, Sequence[str]]] = {
    "docker": ("", ("bash", "docker.sh")),
    "swarm": ("", ("bash", "swarm.sh")),
    "compose": ("", ("bash", "compose.sh")),
    "builds": ("", ("bash", "builds.sh")),
    "docker_py": ("", (sys.executable, "docker_py.py")),
    "single_requests": ("", (sys.executable, "single_requests.py")),
    "details": ("", (sys.executable, "details.py")),
    "dockerode": ("node", ("node", "dockerode.mjs")),
    "testcontainers_node": ("node", ("node", "testcontainers_node.mjs")),
    "testcontainers_python": ("python", (sys.executable, "testcontainers_python.py")),
    "ansible": ("python", (sys.executable, "ansible_plays.py")),
    "ansible_short": ("python", (sys.executable, "ansible_plays.py", "short")),
}
"""What plays each day, and what it wants installed (`install.sh`)."""
LONG = ("ansible",)
"""Minutes of the client's own time: for `make compare-clients` alone."""
RYUK = ("testcontainers/ryuk:0.8.1", "testcontainers/ryuk:0.11.0")
"""The reapers that Testcontainers for Python and for node ask for."""
MASKS: Sequence[tuple[str, str]] = (
    (r"sha256:[0-9a-f]{12,64}", "sha256:ID"),
    (r"\b[0-9a-f]{64}\b", "ID"),
    (r"\b(?=[a-z]*[0-9])(?=[0-9]*[a-z])[0-9a-z]{25}\b", "ID"),
    (r"\b(?=[a-f]*[0-9])(?=[0-9]*[a-f])[0-9a-f]{12}\b", "ID"),
    (r"\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d[.\d]*( \+0000 UTC|Z)", "TIME"),
    (r"Up (\d+ (seconds?|minutes?)|Less than a second|About a minute)", "Up TIME"),
    (r"(\d+ (seconds?|minutes?)|Less than a second|About a minute) ago", "TIME ago"),
    (r"([0-9a-f]{2}:){5}[0-9a-f]{2}", "MAC"),
    (r"rpc error: code = \w+ desc = ", ""),
    (r"volume (\S+) not found", r"get \1: no such volume"),
)
"""What is another at every play."""


@dataclass(frozen=True, slots=True)
class Engine:
    """Where a day is played."""

    address: str
    port: int
    """Free, for what is published."""
    inside: Sequence[str] = ()
    """What a command begins with to reach published ports (`tests.dockerd.namespace`)."""


def expected(day: str) -> Path:
    """What dockerd answered."""
    return HERE / "answers" / f"{day}.txt"


def play(day: str, engine: Engine, directory: Path, *, seconds: float = 280) -> str:
    """What the day's program printed, in an empty `directory`; masked."""
    wants, command = DAYS[day]
    if wants:
        subprocess.run([HERE / "install.sh", wants], check=True)
    directory.mkdir(parents=True)
    furnish(engine, directory, reapers="testcontainers" in day)
    program, *arguments = command
    (directory / "work").mkdir()
    done = subprocess.run(
        [*engine.inside, program, HERE / "days" / arguments[0], *arguments[1:]],
        cwd=directory / "work",
        env=environment(engine, directory),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        timeout=seconds,
        check=False,
    )
    ended = "" if done.returncode == 0 else f"(ended with {done.returncode})\n"
    return masked(done.stdout + ended, {str(directory): "FOLDER", str(engine.port): "PORT"})


def masked(text: str, words: Mapping[str, str]) -> str:
    """Without what is another at every play."""
    for word, name in words.items():
        text = text.replace(word, name)
    for pattern, name in MASKS:
        text = re.sub(pattern, name, text)
    return text


def environment(engine: Engine, directory: Path) -> dict[str, str]:
    """With docker's command line and its plugins, and a home of its own."""
    plugins = directory / "home" / ".docker" / "cli-plugins"
    if not plugins.exists():
        plugins.mkdir(parents=True)
        for plugin in ("docker-compose", "docker-buildx"):
            (plugins / plugin).symlink_to(oracle(plugin))
    build = HERE.parent.parent / "build" / "clients"
    return {
        **os.environ,
        "PATH": f"{Path(oracle('docker')).parent}:{os.environ['PATH']}",
        "HOME": str(directory / "home"),
        "DOCKER_HOST": engine.address,
        "PORT": str(engine.port),
        "NODE_MODULES": str(build / "node" / "node_modules"),
        "PYTHONPATH": str(build / "python"),
        "PYTHONWARNINGS": "ignore",
        # Else Testcontainers goes by whether the machine looks like a container.
        "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
        "TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1",
    }


def furnish(engine: Engine, directory: Path, *, reapers: bool) -> None:
    """The images that the days begin with."""
    client = docker.DockerClient(base_url=engine.address, timeout=120)
    try:
        if not client.images.list("busybox"):
            client.images.build(path=str(busybox_context(directory)), tag="busybox", rm=True)
        if reapers and not client.images.list(RYUK[0]):
            context = directory / "ryuk"
            shutil.copytree(HERE / "days" / "ryuk", context)
            libraries = ("/lib/x86_64-linux-gnu/libc.so.6", "/lib64/ld-linux-x86-64.so.2")
            for file in (oracle("docker"), *libraries):
                shutil.copy(file, context)
            image, _ = client.images.build(path=str(context), tag=RYUK[0], rm=True)
            for name in RYUK[1:]:
                image.tag(*name.split(":"))
    finally:
        client.close()
