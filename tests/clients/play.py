"""Runs a session of real clients against an engine, and normalizes its output for comparison."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import docker

from tests.compose.differ import oracle
from tests.e2e.cluster import busybox_context

HERE = Path(__file__).parent
SESSIONS: Mapping[str, tuple[str, Sequence[str]]] = {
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
"""For each session, the command that runs it and the clients that it needs (see `install.sh`)."""
LONG = ("ansible",)
"""Sessions that take minutes, and run only in `make compare-clients`."""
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
"""Patterns for output that differs on every run, and their replacements."""


@dataclass(frozen=True, slots=True)
class Engine:
    """The engine that a session runs against."""

    address: str
    port: int
    """A free port for the session to publish."""
    inside: Sequence[str] = ()
    """The command prefix that gives access to published ports (`tests.dockerd.namespace`)."""


def expected(session: str) -> Path:
    """Return the output that was recorded from dockerd."""
    return HERE / "answers" / f"{session}.txt"


def play(session: str, engine: Engine, directory: Path, *, seconds: float = 280) -> str:
    """Run the session in an empty `directory`, and return its masked output."""
    wants, command = SESSIONS[session]
    if wants:
        subprocess.run([HERE / "install.sh", wants], check=True)
    directory.mkdir(parents=True)
    load_images(engine, directory, reapers="testcontainers" in session)
    program, *arguments = command
    (directory / "work").mkdir()
    done = subprocess.run(
        [*engine.inside, program, HERE / "sessions" / arguments[0], *arguments[1:]],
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
    """Replace the parts of the output that differ on every run."""
    for word, name in words.items():
        text = text.replace(word, name)
    for pattern, name in MASKS:
        text = re.sub(pattern, name, text)
    return text


def environment(engine: Engine, directory: Path) -> dict[str, str]:
    """Return an environment with Docker's CLI, its plugins, and a separate home directory."""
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
        # Otherwise Testcontainers would decide by whether the machine looks like a container.
        "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
        "TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1",
    }


def load_images(engine: Engine, directory: Path, *, reapers: bool) -> None:
    """Load the images that the sessions need."""
    with closing(docker.DockerClient(base_url=engine.address, timeout=120)) as client:
        if not client.images.list("busybox"):
            client.images.build(path=str(busybox_context(directory)), tag="busybox", rm=True)
        if reapers and not client.images.list(RYUK[0]):
            context = directory / "ryuk"
            shutil.copytree(HERE / "sessions" / "ryuk", context)
            libraries = ("/lib/x86_64-linux-gnu/libc.so.6", "/lib64/ld-linux-x86-64.so.2")
            for file in (oracle("docker"), *libraries):
                shutil.copy(file, context)
            image, _ = client.images.build(path=str(context), tag=RYUK[0], rm=True)
            for name in RYUK[1:]:
                image.tag(*name.split(":"))
