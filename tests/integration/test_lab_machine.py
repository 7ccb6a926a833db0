"""A machine of the lab, without a cluster."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from cli.machine.lab import Lab, Machine
from tests import lane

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
            assert process.wait(5) == -9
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
