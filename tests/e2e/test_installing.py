"""Installs pyswarm from a Debian package, and from a wheel that pip builds from a git repository. Each installation
creates a cluster, runs a service and leaves nothing behind."""

import shutil
import subprocess
import sys
import sysconfig
from contextlib import closing
from pathlib import Path

import pytest

from pyswarm import __version__
from tests.e2e import releases
from tests.e2e.cluster import SLEEPER, Cluster, busybox_context, until
from tests.e2e.demo_flags import init_flags
from tests.e2e.systemd_machine import SystemdMachine

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.timeout(900)]

ROOT = Path(__file__).parents[2]
PACKAGED = "/usr/lib/pyswarm"


def run(*command: str | Path, **more: object) -> str:
    """Run a command and return its output. If it fails, the test fails."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, **more)  # type: ignore[call-overload]
    assert done.returncode == 0, f"{command}: {done.stdout[-2000:]}{done.stderr[-2000:]}"
    return done.stdout


@pytest.mark.extended
def test_a_debian_package_installs_runs_and_uninstalls(tmp_path: Path) -> None:
    package = releases.current_package()
    with closing(SystemdMachine(tmp_path / "machine")) as machine:
        machine.boot()
        disk = machine.directory / "state"
        shutil.copy(package, disk / package.name)
        installed = f"/var/lib/pyswarm/{package.name}"
        busybox_context(tmp_path).rename(disk / "image")
        machine.run("dpkg", "--force-unsafe-io", "-i", installed)
        assert machine.run("getent", "group", "pyswarm")
        output = machine.run("pyswarm", "init", "--advertise-addr", "127.0.0.1")
        assert f"apt install ./pyswarm_{__version__}*.deb" in output, (
            "the output explains how to install the next machine"
        )
        assert "pyswarm node add ssh://" in output and " | pyswarm join --token - " in output
        assert f"{PACKAGED}/bin/python" in machine.unit("pyswarm-manager.service", "ExecStart")
        machine.run("pyswarm", "image", "build", "-t", "bb", "/var/lib/pyswarm/image")
        machine.run("pyswarm", "service", "create", "--name", "s", "bb", *SLEEPER)

        container = machine.run("pyswarm", "ps", "-q", "--no-trunc")
        current = machine.run("readlink", f"{PACKAGED}/bin/python")
        releases.with_crashing_agent(package, disk / "broken")
        upgrade = f"pyswarm upgrade --force /var/lib/pyswarm/broken/{package.name} 2>&1"
        assert "was rolled back" in machine.run("sh", "-c", upgrade, ok=False)
        assert machine.run("readlink", f"{PACKAGED}/bin/python") == current
        output = machine.run("pyswarm", "upgrade", "--force", installed)
        assert f"upgraded to {__version__} in" in output
        assert machine.run("pyswarm", "ps", "-q", "--no-trunc") == container, "the container keeps running"

        machine.run("dpkg", "-r", "pyswarm")
        assert machine.run("pgrep", "-f", PACKAGED, ok=False) == "", "all pyswarm processes have exited"
        assert machine.run("pgrep", "-x", "conmon", ok=False) == ""
        machine.run("dpkg", "--force-unsafe-io", "-i", installed)
        until(
            lambda: "1/1" in machine.run("pyswarm", "service", "ls", ok=False),
            "the node and its service are running again",
        )

        machine.run("pyswarm", "leave", "--force", "--purge")
        machine.run("ln", "-s", f"{PACKAGED}/bin/docker", "/usr/local/bin/shim")  # as over SSH
        machine.run("dpkg", "-P", "pyswarm")
        assert "shim" not in machine.run("ls", "/usr/local/bin").split()
        assert list(disk.iterdir()) == []
        assert machine.run("ls", "-d", PACKAGED, ok=False) == ""


@pytest.mark.parametrize(("codename", "needed"), [("bookworm", False), ("trixie", True), ("noble", True)])
def test_later_distributions_get_netavark(tmp_path: Path, codename: str, needed: bool) -> None:
    (tmp_path / "os-release").write_text(f"VERSION_CODENAME={codename}\n")
    script = 'mount --bind "$1" /etc/os-release && "$2" --list'
    listed = run(
        *("unshare", "--mount", "sh", "-c", script, "sh"),
        tmp_path / "os-release",
        ROOT / "scripts" / "install-deps.sh",
    )
    assert ("netavark" in listed.split()) == needed


@pytest.mark.extended
def test_a_wheel_built_from_a_git_repository_runs_a_service(tmp_path: Path) -> None:
    run(sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "-w", tmp_path, f"git+file://{ROOT}")
    run(sys.executable, "-m", "venv", "--without-pip", tmp_path / "env")
    python = tmp_path / "env" / "bin" / "python"
    run(
        sys.executable, "-m", "pip", "--python", python, "install", "-q", "--no-deps", *tmp_path.glob("*.whl")
    )
    # It uses the tests' own dependencies, so that no package index is needed.
    (site,) = (tmp_path / "env" / "lib").glob("python*/site-packages")
    (site / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n")

    cluster = Cluster(tmp_path / "c")
    cluster.directory.mkdir()

    def pyswarm(*words: str) -> str:
        return run(tmp_path / "env" / "bin" / "pyswarm", *words, env=cluster.environment, cwd=tmp_path)

    assert run(python, "-c", "import cli; print(cli.__file__)", cwd=tmp_path).startswith(str(site))
    assert "Nothing is missing" in pyswarm("setup", "--check")
    try:
        pyswarm("init", *init_flags(cluster).split())
        pyswarm("image", "build", "-t", "bb", str(busybox_context(tmp_path)))
        pyswarm("service", "create", "--name", "s", "bb", *SLEEPER)
        assert "1/1" in pyswarm("service", "ls")
    finally:
        if cluster.state.exists():
            pyswarm("leave", "--force", "--purge")
    assert not cluster.state.exists()
