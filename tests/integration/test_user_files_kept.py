"""pyswarm never removes or disables what it did not create."""

import socket
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from cli.machine import leaving
from cli.machine.lab import Lab
from node_admin import disk
from node_agent.network import link_messages, netlink
from pyswarm.errors import Conflict
from pyswarm.host import tmpfs
from pyswarm.host.nodeconfig import NodeConfig
from tests import lane
from tests.integration import network_lab

pytestmark = pytest.mark.root


def create(directory: Path, *names: str) -> None:
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).touch()


def files(directory: Path) -> list[str]:
    return sorted(str(path.relative_to(directory)) for path in directory.rglob("*") if path.is_file())


@pytest.mark.parametrize("purge", [False, True])
def test_leaving_keeps_the_users_files_in_the_state_directory(tmp_path: Path, purge: bool) -> None:
    create(tmp_path, "photos/a.jpg", "node.json", "certs/node.key", "agent/tasks/t", "agent/volumes/v")
    config = NodeConfig(node_id="n", cluster_id="c", state_dir=str(tmp_path), run_dir=str(tmp_path / "run"))
    leaving.forget(config, purge=purge)
    assert files(tmp_path) == [*([] if purge else ["agent/volumes/v"]), "photos/a.jpg"]
    leaving.leave(tmp_path, tmp_path / "run", force=True, purge=True)
    assert files(tmp_path) == ["photos/a.jpg"]


def test_a_directory_with_the_users_own_log_and_certs_is_neither_taken_nor_purged(tmp_path: Path) -> None:
    create(tmp_path, "certs/site.pem", "log/access.log", "www/index.html")
    with pytest.raises(Conflict, match="would take over these entries: certs, log"):
        disk.check_state_directory(tmp_path)
    leaving.leave(tmp_path, tmp_path / "run", force=True, purge=True)
    assert files(tmp_path) == ["certs/site.pem", "log/access.log", "www/index.html"]


def test_a_lab_does_not_take_a_directory_with_files(tmp_path: Path) -> None:
    create(tmp_path, "notes.txt")
    with pytest.raises(Conflict, match="is not empty"):
        Lab.up(name="psnone", directory=tmp_path, workers=0, join=False)
    assert files(tmp_path) == ["notes.txt"]


def test_a_tmpfs_that_the_system_mounted_stays_mounted(tmp_path: Path) -> None:
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", tmp_path], check=True)
    try:
        tmpfs.ensure(tmp_path)
        tmpfs.remove(tmp_path)
        assert tmpfs.mounted(tmp_path)
    finally:
        subprocess.run(["umount", tmp_path], check=False)


async def test_forwarding_stays_on_for_a_docker_that_was_installed_later() -> None:
    with closing(network_lab.Lab(1)) as lab:
        await lab.open()
        (machine,) = lab.machines
        with closing(machine.inside(netlink.Socket)) as route:
            route.run([link_messages.bridge("docker0", index=50, mac="02:42:00:00:00:01", mtu=1500)])
        await machine.call("stop", remove=True)
        assert machine.inside(Path("/proc/thread-self/root/proc/sys/net/ipv4/ip_forward").read_text) == "1\n"


@pytest.mark.root
def test_lab_up_leaves_a_lab_of_the_same_name_in_another_directory_alone(tmp_path: Path) -> None:
    name, subnet = lane.lab("t")
    first = Lab.up(name=name, directory=tmp_path / "first", subnet=subnet, workers=0, join=False)
    try:
        with pytest.raises(Conflict, match="choose another name"):
            Lab.up(name=name, directory=tmp_path / "second", subnet=subnet, workers=0, join=False)
        assert {first.bridge, first.machines[0].link} <= {link for _, link in socket.if_nameindex()}
    finally:
        first.down()
