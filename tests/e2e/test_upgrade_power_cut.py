"""A machine with systemd loses power during an upgrade."""

import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from pyswarm.self_update import packing, standalone
from tests.e2e.systemd_machine import SystemdMachine

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(900)]

INSTALL = "import sys; from pyswarm.self_update import installing; installing.install(sys.argv[1:])"


@pytest.fixture
def shared(tmp_path: Path) -> Path:
    (tmp_path / "shared").mkdir()
    return tmp_path / "shared"


@pytest.fixture
def machine(tmp_path: Path, shared: Path) -> Iterator[SystemdMachine]:
    with closing(SystemdMachine(tmp_path / "machine", [shared])) as made:
        made.boot()
        yield made


def cut_power_when(machine: SystemdMachine, shell_condition: str) -> None:
    machine.run("sh", "-c", f"until {shell_condition}; do sleep 0.1; done")
    machine.cut_power()
    machine.boot()


def tiny_package(directory: Path, version: str) -> str:
    """Build a Debian package with one file. While /run/pause exists, dpkg halts with both versions' files in place."""
    tree = directory / version
    files = {
        "DEBIAN/control": f"Package: pyswarm\nVersion: {version}\nArchitecture: all\nMaintainer: x\nDescription: x\n",
        "DEBIAN/postrm": "#!/bin/sh\nif [ -e /run/pause ]; then touch /run/paused; sleep infinity; fi\n",
        f"usr/lib/pyswarm/version-{version}": "",
    }
    for name, text in files.items():
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_text(text)
    (tree / "DEBIAN/postrm").chmod(0o755)
    subprocess.run(["dpkg-deb", "--build", tree], check=True)
    return f"{tree}.deb"


def test_dpkg_finishes_at_the_next_boot(machine: SystemdMachine, shared: Path) -> None:
    standalone.bundle(shared / "program.pyz")
    install = ("env", f"PYTHONPATH={shared}/program.pyz", "python3", "-c", INSTALL)
    old, new = tiny_package(shared, "1"), tiny_package(shared, "2")
    machine.run("dpkg", "--install", old)
    machine.run("touch", "/run/pause")
    machine.run("systemd-run", *install, new)
    cut_power_when(machine, "test -e /run/paused")
    assert machine.run("ls", packing.PACKAGED) == "version-2\n"
    assert machine.run("dpkg", "--audit", "pyswarm") == ""
    assert machine.run("find", "/etc/systemd/system", "-name", "pyswarm-*") == ""

    machine.run(*install, old)
    assert machine.run("ls", packing.PACKAGED) == "version-1\n"
    assert machine.run("find", "/etc/systemd/system", "-name", "pyswarm-*") == ""
