"""Copies between pyswarm's and Docker's volume directories, with real files. Only Docker's API is simulated."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from node_agent.commands.dockerd import compare_bind, read_secret
from node_agent.volumes.docker_volumes import DockerVolumes
from pyswarm.api import node_commands as ask
from pyswarm.errors import Conflict, Invalid
from tests.recorded_docker import serving
from tests.volume_moves import volume_moves

pytestmark = pytest.mark.root


class Machine:
    """A node, and a Docker daemon with the volume `data`."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.socket = directory, ""
        self.known: dict[str, Any] = {}
        self.running: list[Any] = []
        self.theirs = Path(self.create("data", {})["Mountpoint"])
        self.ours = directory / "volumes/data/_data"
        self.moves = volume_moves(directory / "volumes")
        uses: Any = SimpleNamespace(users_of=lambda name: ())
        self.volumes = DockerVolumes(directory / "volumes", self.moves, uses)

    def create(self, name: str, labels: Any) -> Any:
        path = self.directory / "docker" / name / "_data"
        path.mkdir(parents=True, exist_ok=True)
        return self.known.setdefault(name, {"Driver": "local", "Mountpoint": str(path), "Labels": labels})

    def respond(self, method: str, path: str, body: Any) -> Any:
        if path == "/volumes/create":
            return self.create(body["Name"], body["Labels"])
        assert method == "GET"
        return (
            self.running
            if path.startswith("/containers/json")
            else self.known[path.removeprefix("/volumes/")]
        )

    def pair(self) -> Any:
        return {"socket": self.socket, "name": "data", "docker_name": "data"}

    async def migrate(self) -> None:
        await self.volumes.copy_in(ask.ImportDockerVolume(**self.pair(), number="1", final=True))
        await self.moves.settle("data", {})

    async def copy_out(self, spare: str = "spare") -> int:
        return await self.volumes.copy_out(
            ask.ExportDockerVolume(**self.pair(), spare=spare, number="1", final=True)
        )

    async def swap(self, inode: int) -> None:
        await self.volumes.swap(
            ask.SwapDockerVolume(socket=self.socket, docker_name="data", spare="spare", inode=inode)
        )


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Machine]:
    made = Machine(tmp_path)
    (made.theirs / "file").write_text("docker")
    with serving(made.respond) as made.socket:
        yield made


WRITER = {"Names": ["/db"], "Mounts": [{"Name": "data", "RW": True}]}


async def test_the_last_pass_waits_for_docker_to_stop_and_copies_its_changes(machine: Machine) -> None:
    machine.running = [WRITER]
    await machine.volumes.copy_in(ask.ImportDockerVolume(**machine.pair(), number="1"))
    (machine.theirs / "file").rename(machine.theirs / "renamed")
    os.chown(machine.theirs, 70, 70)
    last = ask.ImportDockerVolume(**machine.pair(), number="2", since="1", final=True)
    with pytest.raises(Conflict, match="container db is running with the volume data"):
        await machine.volumes.copy_in(last)
    machine.running = []
    await machine.volumes.copy_in(last)
    await machine.moves.settle("data", {})
    assert [each.name for each in machine.ours.iterdir()] == ["renamed"] and machine.ours.stat().st_uid == 70
    assert await machine.volumes.is_same(ask.CompareDockerVolume(**machine.pair()))


async def test_going_back_keeps_dockers_data_and_swaps_only_once(machine: Machine) -> None:
    await machine.migrate()
    (machine.ours / "file").write_text("pyswarm")
    assert not await machine.volumes.is_same(ask.CompareDockerVolume(**machine.pair()))
    inode = await machine.copy_out()
    machine.running = [WRITER]
    with pytest.raises(Conflict, match="is running"):
        await machine.swap(inode)
    machine.running = []
    with pytest.raises(Conflict, match="is not the copy"):
        await machine.swap(machine.ours.stat().st_ino)
    assert (machine.theirs / "file").read_text() == "docker"
    for _ in range(2):
        await machine.swap(inode)
        assert (machine.theirs / "file").read_text() == "pyswarm"
        assert (machine.directory / "docker/spare/_data/file").read_text() == "docker"


async def test_no_other_docker_volume_is_used_as_the_spare_one(machine: Machine) -> None:
    await machine.migrate()
    other = Path(machine.create("other", None)["Mountpoint"]) / "file"
    other.write_text("precious")
    with pytest.raises(Conflict, match="already has a volume other"):
        await machine.copy_out("other")
    assert other.read_text() == "precious"


def test_a_secret_is_read_exactly_and_only_inside_the_container(tmp_path: Path) -> None:
    root = tmp_path / "root"
    (root / "run").mkdir(parents=True)
    (root / "run/key").write_bytes(b"\x00\xff\r\n")
    (root / "alias").symlink_to("/run")
    (tmp_path / "outside").write_text("host")
    (root / "leak").symlink_to(tmp_path / "outside")
    os.mkfifo(root / "pipe")
    script = "import os, sys; os.chroot(sys.argv[1]); print(flush=True); sys.stdin.read()"
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", script, root], stdin=pipe, stdout=pipe) as process:
        assert process.stdout and process.stdout.readline()
        assert read_secret(process.pid, "/alias/key") == b"\x00\xff\r\n"
        for path in ("/leak", "/../outside", "/pipe"):
            with pytest.raises(Invalid, match=path):
                read_secret(process.pid, path)


@pytest.mark.parametrize(
    ("change", "target", "state"),
    [
        ("true", "file", "same"),
        ("rm file", "file", "missing"),
        ("rm file; echo new > file", "file", "other-file"),
        ("rm file; echo old > file", "file", "same"),
        ("rm file; mkdir file", "file", "other-file"),
        ("touch data/new", "data", "same"),
        ("rm -r data", "data", "missing"),
        ("rm -r data; mkdir data", "data", "same"),
        ("mv data moved; mkdir data", "data", "other-directory"),
    ],
)
def test_a_bind_source_is_compared_with_what_the_container_has(tmp_path, change, target, state):
    script = """
        mkdir data in-data; echo old | tee file in-file data/row > /dev/null
        mount --bind file in-file; mount --bind data in-data; echo; read _ || true
    """
    pipe = subprocess.PIPE
    command = ["unshare", "--mount", "sh", "-ec", script]
    with subprocess.Popen(command, cwd=tmp_path, stdin=pipe, stdout=pipe) as process:
        assert process.stdout and process.stdout.readline()
        subprocess.run(["sh", "-ec", change], cwd=tmp_path, check=True)
        assert compare_bind(process.pid, f"{tmp_path}/{target}", f"{tmp_path}/in-{target}") == state
