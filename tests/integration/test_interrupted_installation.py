"""The upgrade's installer and the real pip, on a disk that loses power together with all that was not synced."""

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from cli.machine.lab_hardware import Disk, call
from pyswarm.host import durable
from pyswarm.self_update import standalone
from tests.e2e import versions

pytestmark = pytest.mark.root

KILL_SWITCH = """
import fnmatch, os, signal, sys

def kill_at(event, arguments):
    if event == wanted_event and fnmatch.fnmatch(str(arguments[0]), pattern):
        os.killpg(0, signal.SIGKILL)

wanted_event, _, pattern = os.environ.get("KILL_AT", "").partition(" ")
sys.addaudithook(kill_at)
"""
"""Every Python process of the environment loads this, to kill the installer and pip at one audit event."""
INSTALL = """
import sys
program, direction, *wheels = sys.argv[1:]
sys.path.insert(0, program)
from pyswarm.self_update import installing
installing.install(wheels, is_rollback=direction == "rollback")
"""
COMMAND = """
import importlib.metadata, library, manager.main, node_agent.main

def main():
    modules = (library, manager.main, node_agent.main)
    print(*{importlib.metadata.version("pyswarm"), *(module.VERSION for module in modules)})
"""


class Installation:
    """An environment with version 1 of a tiny pyswarm, and of a library that comes from pip's `find-links`."""

    def __init__(self, disk: Disk, scratch: Path) -> None:
        self._disk, self._scratch = disk, scratch
        self.prefix = disk.mount_point / "env"
        standalone.bundle(scratch / "program.pyz")
        versions.create_environment(self.prefix, self.release("1")[0])
        call(f"{self.prefix}/bin/python", "-m", "pip", "install", "--no-index", str(self.release("1")[1]))
        (site,) = self.prefix.glob("lib/*/site-packages")
        (site / "kill_switch.py").write_text(KILL_SWITCH)
        (site / "kill_switch.pth").write_text("import kill_switch\n")
        call("sync", "--file-system", str(self.prefix))

    def release(self, version: str, extra_code: str = "") -> tuple[Path, Path]:
        module = f"VERSION = {version!r}\n{extra_code}".encode()
        files = {
            "manager/main.py": module,
            "node_agent/main.py": module,
            "pyswarm/__init__.py": f"__version__ = {version!r}".encode(),
            "pyswarm/self_update/__main__.py": b"import manager.main, node_agent.main",
            "command.py": COMMAND.encode(),
            f"pyswarm-{version}.dist-info/entry_points.txt": b"[console_scripts]\npyswarm = command:main\n",
        }
        return (
            versions.build_wheel(self._scratch, version, files, needs=f"library=={version}"),
            versions.build_wheel(self._scratch, version, {"library.py": module}, project="library"),
        )

    def install(self, *wheels: Path, direction: str = "upgrade", kill_at: str = "") -> int:
        command = [
            self.prefix / "bin/python",
            "-Ic",
            INSTALL,
            self._scratch / "program.pyz",
            direction,
            *wheels,
        ]
        variables = {**os.environ, "KILL_AT": kill_at, "PIP_FIND_LINKS": str(self._scratch)}
        return subprocess.run(command, env=variables, start_new_session=True, check=False).returncode

    def version_after_power_cut(self) -> str:
        # The worst case: another program's sync commits the new files' names, but not their data.
        durable.write(self._disk.mount_point / "unrelated", b"data")
        self._disk.cut_power()
        self._disk.unmount()
        self._disk.mount()
        return call(f"{self.prefix}/bin/pyswarm").strip()


@pytest.fixture
def installation(tmp_path: Path) -> Iterator[Installation]:
    disk = Disk(tmp_path / "image", tmp_path / "disk")
    disk.create(16 << 20)
    try:
        yield Installation(disk, tmp_path)
    finally:
        disk.unmount()


@pytest.mark.extended
@pytest.mark.parametrize("direction", ["upgrade", "rollback"])
def test_each_power_cut_leaves_a_whole_version(installation: Installation, direction: str) -> None:
    wheels = installation.release("2")
    for kill_at, expected in (
        ("os.rename */pyswarm-1.dist-info*", "1"),  # pip removes the old version
        ("open */site-packages/node_agent/main.py", "1"),  # pip has written half of the new one
        ("subprocess.Popen sync", "1"),
        ("open */env/lib/python3.??", "2"),  # just after the exchange
        ("os.rename */env/bin/.pyswarm.*", "2"),
    ):
        assert installation.install(*wheels, direction=direction, kill_at=kill_at) == -signal.SIGKILL, kill_at
        assert installation.version_after_power_cut() == expected, kill_at


def test_a_repeated_installation_finishes(installation: Installation) -> None:
    wheel, _ = installation.release("2")
    assert installation.install(wheel, kill_at="open */site-packages/node_agent/main.py") == -signal.SIGKILL
    assert installation.version_after_power_cut() == "1"
    assert installation.install(wheel) == 0
    assert installation.version_after_power_cut() == "2"
    assert not (installation.prefix / ".pyswarm-upgrade").exists()


@pytest.mark.extended
def test_a_version_that_does_not_import_is_never_in_place(installation: Installation) -> None:
    assert installation.install(*installation.release("2", "import missing_module")) == 1
    assert installation.version_after_power_cut() == "1"


@pytest.mark.extended
def test_an_environment_in_an_image_layer_is_upgraded_in_place(
    installation: Installation, capfd: pytest.CaptureFixture[str]
) -> None:
    prefix = installation.prefix
    upper, work = prefix.with_name("upper"), prefix.with_name("work")
    upper.mkdir()
    work.mkdir()
    options = f"lowerdir={prefix},upperdir={upper},workdir={work},redirect_dir=off"
    call("mount", "-t", "overlay", "-o", options, "overlay", str(prefix))
    assert installation.install(*installation.release("2")) == 0
    assert "installing in place" in capfd.readouterr().err
    assert call(f"{prefix}/bin/pyswarm") == "2\n"
