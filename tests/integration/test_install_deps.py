"""Installing a node's packages never removes another package. Real dpkg-query and apt run on a package database
of the test's own, and apt only simulates."""

from __future__ import annotations

import fcntl
import os
import subprocess
from hashlib import sha256

import pytest

from cli.machine.setup import PROGRAM

DOCKER = {"docker-ce": "Depends: containerd.io\n", "containerd.io": "Provides: runc\nConflicts: runc\n"}
"""The relations of the packages in Docker's own repository."""


def stanza(name, fields):
    return f"Package: {name}\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: none\n{fields}\n"


@pytest.fixture
def environment(tmp_path):
    return {**os.environ, "DPKG_ADMINDIR": f"{tmp_path}/dpkg", "APT_CONFIG": f"{tmp_path}/apt.conf"}


@pytest.fixture
def install(tmp_path, environment):
    """Run the script on a machine that has every required package except `without`, and the `extra` ones."""
    required = [*subprocess.check_output([PROGRAM, "--list"], text=True).split(), "wireguard-go"]
    for directory in ("dpkg", "repository", "lists/partial", "cache/archives/partial", "etc"):
        (tmp_path / directory).mkdir(parents=True)
    available = (
        stanza(name, f"Filename: {name}.deb\nSize: 1\nSHA256: {sha256(b' ').hexdigest()}\n")
        for name in required
    )
    (tmp_path / "repository/Packages").write_text("".join(available))
    (tmp_path / "etc/sources.list").write_text(f"deb [trusted=yes] file:{tmp_path}/repository ./\n")
    (tmp_path / "apt.conf").write_text(
        f'Dir::Etc "{tmp_path}/etc"; Dir::Cache "{tmp_path}/cache"; Dir::State::lists "{tmp_path}/lists";\n'
        f'Dir::State::status "{tmp_path}/dpkg/status"; APT::Get::Simulate "true"; APT::Sandbox::User "root";\n'
    )

    def run(*arguments, without, extra):
        installed = {name: "" for name in required if name not in without} | extra
        status = (stanza(name, f"Status: install ok installed\n{more}") for name, more in installed.items())
        (tmp_path / "dpkg/status").write_text("".join(status))
        return subprocess.run([PROGRAM, *arguments], env=environment, capture_output=True, text=True)

    return run


def test_runc_from_dockers_repository_counts_as_installed(install):
    assert install("--missing", without={"runc", "conmon"}, extra=DOCKER).stdout == "conmon\n"
    done = install(without={"runc", "conmon"}, extra=DOCKER)
    assert (done.returncode, done.stdout) == (0, "installing conmon\n"), done.stderr


def test_a_conflict_stops_the_installation(install):
    done = install(without={"conmon"}, extra={"other-monitor": "Conflicts: conmon\n"})
    assert done.returncode == 1
    assert "other-monitor" in done.stderr
    assert "pyswarm never removes a package" in done.stderr


def test_a_lock_on_the_package_lists_is_awaited(install, environment, tmp_path):
    install("--missing", without={"conmon"}, extra={})
    (tmp_path / "repository/conmon.deb").write_text(" ")
    with (tmp_path / "apt.conf").open("a") as settings:  # a simulation takes no locks
        settings.write('APT::Get { Simulate "false"; Download-Only "true"; };\n')
    with (tmp_path / "lists/lock").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        with subprocess.Popen([PROGRAM], env=environment, stdout=subprocess.PIPE, text=True) as script:
            assert any("waiting for another package installation" in line for line in script.stdout)
            lock.close()
            assert script.wait() == 0
