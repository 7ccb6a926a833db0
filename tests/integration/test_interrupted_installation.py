"""A real version directory is built, switched to and left again, on a disk that loses all that was not synced."""

import json
import os
import signal
import subprocess
import sys

import pytest

from cli.machine.lab_hardware import Disk
from pyswarm.host import durable
from tests import pinned
from tests.e2e import versions

pytestmark = [pytest.mark.root, pytest.mark.timeout(900)]

KILL_SWITCH = """
import fnmatch, os, signal, sys

def kill_at(event, arguments):
    if event == wanted_event and fnmatch.fnmatch(str(arguments[:2]), pattern):
        os.killpg(0, signal.SIGKILL)

wanted_event, _, pattern = os.environ.get("KILL_AT", "").partition(" ")
sys.addaudithook(kill_at)
"""
"""Kills an installer at one audit event."""
INSTALL = "import pathlib, sys; from pyswarm.self_update import packages; packages.install(pathlib.Path(sys.argv[1]))"
ACTIVATE = KILL_SWITCH + "from pyswarm.self_update.__main__ import activate; activate()"
DESCRIBE = """
import json, ssl, sys, zoneinfo
import click, manager.main, node_agent.main
print(json.dumps({"prefix": sys.prefix, "cas": len(ssl.create_default_context().get_ca_certs()),
    "zones": zoneinfo.TZPATH[0], "click": click.__file__}))
"""


class Machine:
    def __init__(self, disk):
        self.disk, self.home = disk, disk.mount_point / "pyswarm"
        self.python = self.home / "bin/python"

    def run(self, *command, **variables):
        variables = {"PATH": os.environ["PATH"], "PYSWARM_LAB_HOME": str(self.home), **variables}
        return subprocess.run(
            command, env=variables, cwd="/", capture_output=True, text=True, start_new_session=True
        )

    def describe(self, **variables):
        done = self.run(self.python, "-c", DESCRIBE, **variables)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def cut_power(self):
        # The worst case: another program's sync commits the new files' names, but not their data.
        durable.write(self.disk.mount_point / "unrelated", b"data")
        self.disk.cut_power()
        self.disk.unmount()
        self.disk.mount()

    def versions(self):
        return [str(path) for path in (self.home / "versions").iterdir()]


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    directory = tmp_path_factory.mktemp("installation")
    disk = Disk(directory / "image", directory / "disk")
    disk.create(1536 << 20)
    try:
        made = Machine(disk)
        pinned.copy_files(made.home / "downloads")
        done = made.run(sys.executable, "-c", INSTALL, versions.current_wheel(directory, "99.0"))
        assert done.returncode == 0, done.stderr
        made.cut_power()
        yield made
    finally:
        disk.unmount()


def test_the_command_runs_the_version_with_the_systems_certificates_and_time_zones(machine):
    assert machine.run(machine.home / "bin/pyswarm", "--version").stdout.split()[-1] == "99.0"
    described = machine.describe()
    assert described["prefix"] in machine.versions()
    assert described["cas"] > 0 and os.path.realpath(described["zones"]) == "/usr/share/zoneinfo"


def test_a_users_own_packages_do_not_replace_the_pinned_ones(machine, tmp_path):
    packages = tmp_path / ".local/lib/python3.15/site-packages"
    packages.mkdir(parents=True)
    (packages / "click.py").touch()
    assert machine.describe(HOME=str(tmp_path))["click"].startswith(str(machine.home))


@pytest.mark.parametrize(
    ("kill_at", "is_switched"),
    [
        ("subprocess.Popen *sync*", False),
        ("os.rename *.python.new*", False),
        ("os.rename */bin/.pyswarm.*", True),
    ],
)
def test_each_power_cut_leaves_a_whole_version(machine, kill_at, is_switched):
    before = machine.describe()["prefix"]
    assert machine.run(machine.python, "-c", ACTIVATE, KILL_AT=kill_at).returncode == -signal.SIGKILL
    machine.cut_power()
    assert (machine.describe()["prefix"] != before) == is_switched


def test_a_version_is_deleted_only_when_nothing_runs_on_it(machine):
    clean_up = (machine.python, "-c", "from pyswarm.self_update import home; home.remove_unused_versions()")
    old = machine.describe()["prefix"]
    with subprocess.Popen([machine.python, "-c", "input()"], stdin=subprocess.PIPE, text=True) as daemon:
        machine.run(machine.python, "-c", ACTIVATE)
        new = machine.describe()["prefix"]
        machine.run(*clean_up)
        assert sorted(machine.versions()) == sorted([old, new])
        daemon.communicate("\n")
    machine.run(*clean_up)
    assert machine.versions() == [new]


@pytest.mark.extended
def test_a_version_that_does_not_import_is_never_current(machine, tmp_path):
    before = machine.describe()["prefix"]
    wheel = versions.current_wheel(tmp_path, "100.0", manager__main="import missing_module")
    assert "missing_module" in machine.run(machine.python, "-c", INSTALL, wheel).stderr
    assert machine.describe()["prefix"] == before and not (machine.home / "unfinished").exists()
