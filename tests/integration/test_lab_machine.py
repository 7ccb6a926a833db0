"""A machine of the lab, without a cluster."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from cli.machine.lab import Lab, Machine
from cli.machine.lab_hardware import Disk, call
from pyswarm.errors import Fatal
from tests import lane
from tests.e2e.cluster import until
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root


def test_a_power_cut_kills_frozen_processes(tmp_path: Path) -> None:
    """Containers are frozen briefly while their volume is copied."""
    machine = Machine(name="w1", address="", link=f"frozen{os.getpid()}", directory=tmp_path)
    hierarchy = Path("/sys/fs/cgroup/freezer")
    group = (hierarchy if hierarchy.exists() else hierarchy.parent) / machine.link / "task"
    group.mkdir(parents=True)
    file, word = ("freezer.state", "FROZEN") if hierarchy.exists() else ("cgroup.freeze", "1")
    try:
        with subprocess.Popen(["sleep", "1000"]) as process:
            (group / "cgroup.procs").write_text(str(process.pid))
            (group / file).write_text(word)
            machine.end_processes()
            assert process.wait(DEADLINE) == -9
    finally:
        group.rmdir()
        group.parent.rmdir()


def test_machines_with_private_directories_share_no_files(tmp_path: Path, monkeypatch) -> None:
    project = tmp_path / "project"
    project.mkdir()
    (project / "given").touch()
    monkeypatch.chdir(project)
    name, subnet = lane.lab("n")
    lab = Lab.up(
        name=name, directory=tmp_path / "lab", subnet=subnet, workers=1, join=False, private_dirs=["."]
    )
    try:
        first, second = Lab.load(name, lab.directory).machines
        assert first.exec("touch", "written", str(first.directory / "own")).returncode == 0
        assert first.exec("ls").stdout.split() == ["given", "written"]
        assert second.exec("ls").stdout.split() == ["given"]
        assert second.exec("ls", str(first.directory)).stdout == ""
        assert (first.directory / "own").exists()
        assert [each.name for each in project.iterdir()] == ["given"]
    finally:
        lab.down()
    assert str(tmp_path) not in Path("/proc/self/mounts").read_text()


@pytest.fixture
def small_machine(tmp_path: Path) -> Iterator[Machine]:
    name, subnet = lane.lab("n")
    lab = Lab.up(
        name=name, directory=tmp_path / "lab", subnet=subnet, workers=0, join=False, disk=2**26, memory=2**26
    )
    yield Lab.load(name, lab.directory).machines[0]
    lab.down()
    assert not lab.machines[0].cgroups()
    until(lambda: str(tmp_path) not in call("losetup", "--list"), "the loop devices are free")


def test_a_power_cut_loses_exactly_the_unsynced_data(small_machine: Machine) -> None:
    synced, unsynced = small_machine.state / "synced", small_machine.state / "unsynced"
    synced.write_text("kept")
    call("sync", str(synced), str(small_machine.state))
    unsynced.write_text("lost")
    small_machine.kill()
    small_machine.start()
    assert synced.read_text() == "kept"
    assert not unsynced.exists() or not unsynced.read_text()


def test_a_disk_works_after_a_power_cut_while_the_host_has_a_file_open(small_machine: Machine) -> None:
    with (small_machine.state / "open").open("w"):
        small_machine.kill()
        assert small_machine.exec("touch", str(small_machine.state / "new")).returncode == 0


def test_a_power_cut_refuses_another_file_system(small_machine: Machine, tmp_path: Path) -> None:
    (tmp_path / "other").touch()
    with pytest.raises(Fatal, match="is not mounted at"):
        Disk(tmp_path / "other", small_machine.state).cut_power()
    (small_machine.state / "still-writable").touch()


def test_each_boot_has_a_new_id_and_the_same_memory_limit(small_machine: Machine) -> None:
    boot_ids = set()
    for _ in range(3):
        script = "from pyswarm.host.boot import boot_id; print(boot_id(), flush=True); b'x' * 2**27"
        result = small_machine.exec(sys.executable, "-c", script)
        assert result.returncode == -9, result.stderr
        boot_ids.add(result.stdout)
        small_machine.kill()
        small_machine.start()
    assert len(boot_ids) == 3
