"""Each documented way to install pyswarm upgrades the previous release to versions with new dependencies."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from uv import find_uv_bin

from pyswarm import __version__
from tests.e2e import versions
from tests.e2e.ssh_site import NOBODY, Site
from tests.e2e.versions import ROOT
from tests.machines.packages import CONSTRAINTS, DEPENDENCIES

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(900)]

SECOND, THIRD = f"{__version__}.1", f"{__version__}.2"
INSTALLERS = {
    "uv": ('uv tool install "git+$REPO"', "uv tool upgrade pyswarm"),
    "pipx-with-pip": ('pipx install --backend pip "git+$REPO"', "pipx upgrade pyswarm"),
    "pipx-with-uv": ('pipx install --backend uv "git+$REPO"', "pipx upgrade pyswarm"),
    "pip": (
        'python3 -m venv ~/.local/pyswarm && ~/.local/pyswarm/bin/pip install "git+$REPO"',
        '~/.local/pyswarm/bin/pip install --upgrade "git+$REPO"',
    ),
}
"""The commands that install and upgrade the client."""


def call(*command: str | Path) -> None:
    subprocess.run(command, check=True)


def write_first_release(source: Path) -> None:
    """Write a project with the previous release's code."""
    source.mkdir()
    call("tar", "-xf", versions.PREVIOUS_CODE, "-C", source)
    others = ("docs", "packaging", "scripts", "LICENSE", "README.md", "pyproject.toml")
    call("cp", "-r", CONSTRAINTS, *(ROOT / name for name in others), source)


def write_next_release(source: Path, version: str, new_dependency: str) -> None:
    """Replace the project's code with this checkout's."""
    for marker in [*source.glob("*/__init__.py")]:
        shutil.rmtree(marker.parent)
    call("cp", "-r", *(ROOT / package for package in versions.PACKAGES), source)
    module = source / "pyswarm/__init__.py"
    module.write_text(re.sub(r"(?m)^__version__ = .*", f'__version__ = "{version}"', module.read_text()))
    project = (ROOT / "pyproject.toml").read_text()
    (source / "pyproject.toml").write_text(
        project.replace("\ndependencies = [", f'\ndependencies = ["{new_dependency}",')
    )


@pytest.fixture(scope="module")
def wheels(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """All dependencies, in place of a package index. The servers do not get this directory."""
    directory = tmp_path_factory.mktemp("wheels")
    download = (sys.executable, "-m", "pip", "--python", "/usr/bin/python3", "download", "--quiet")
    call(*download, "--constraint", CONSTRAINTS, "--dest", directory, "setuptools", *DEPENDENCIES)
    for name in ("first_library", "second_library"):
        versions.library_wheel(directory, name)
    return directory


@pytest.fixture
def site() -> Iterator[Site]:
    with closing(Site()) as made:
        made.start(servers=1)
        yield made


class Laptop:
    """A shell on the site's laptop. It has uv, pipx and pyswarm's git repository, but not the tests' pyswarm."""

    def __init__(self, site: Site, wheels: Path) -> None:
        self._site = site
        self.source = site.home / "source"
        shutil.copy(find_uv_bin(), site.home)
        index = site.copy_to_laptop(wheels, "wheels")
        self._profile = f"""
            libraries=$PYTHONPATH
            unset PYTHONPATH
            pipx() {{ PYTHONPATH=$libraries python3 -m pipx "$@"; }}
            export PATH=$HOME/.local/bin:$HOME/.local/pyswarm/bin:$PATH REPO={shlex.quote(self.source.as_uri())}
            export PIP_CONFIG_FILE=/dev/null PIP_NO_INDEX=1 PIP_FIND_LINKS={index}
        """
        settings = site.home / ".config/uv/uv.toml"
        settings.parent.mkdir(parents=True)
        settings.write_text(f'no-index = true\nfind-links = ["{index}"]\npython-downloads = "never"\n')
        call("chown", "-R", str(NOBODY), site.home)

    def run(self, line: str, code: int = 0) -> str:
        return self._site.run("bash", "-ec", self._profile + line, code=code)

    def publish(self, version: str) -> None:
        call("chown", "-R", str(NOBODY), self.source)
        commit = f"git -c user.name=Ann -c user.email=ann@example.org commit -qm {version}"
        self.run(f"cd source; git init -q; git add . ':!*.pyc'; {commit}; git tag v{version}")


@pytest.mark.parametrize("installer", INSTALLERS)
def test_a_client_upgrades_its_cluster_over_ssh(site: Site, wheels: Path, installer: str) -> None:
    install, upgrade_client = INSTALLERS[installer]
    laptop, (server,) = Laptop(site, wheels), site.servers
    write_first_release(laptop.source)
    laptop.publish(versions.PREVIOUS_RELEASE)
    laptop.run(install)
    laptop.run("pyswarm init ssh://root@server1")

    write_next_release(laptop.source, SECOND, "first_library")
    laptop.publish(SECOND)
    laptop.run(upgrade_client)
    # The client has this release's dependencies, so it needs no index.
    assert f"server1: upgraded to {SECOND}" in laptop.run("env -u PIP_FIND_LINKS pyswarm upgrade")
    server.run("/opt/pyswarm/bin/python", "-c", "import first_library")

    assert f"pathspec 'v{THIRD}' did not match" in laptop.run(f"pyswarm upgrade {THIRD}", code=1)
    write_next_release(laptop.source, THIRD, "second_library")
    laptop.publish(THIRD)
    assert f"server1: upgraded to {THIRD}" in laptop.run(f"pyswarm upgrade {THIRD}")
    server.run("/opt/pyswarm/bin/python", "-c", "import second_library")


def test_a_debian_package_upgrades_its_cluster(site: Site, wheels: Path, tmp_path: Path) -> None:
    source, (server,) = tmp_path / "source", site.servers

    def build_package() -> str:
        """Build the package on the server's disk, and return its path there."""
        offline = {**os.environ, "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(wheels)}
        output = subprocess.check_output([source / "packaging/deb.sh", tmp_path], env=offline, text=True)
        shutil.rmtree(source / "build")  # setuptools would add its modules to the next package
        package = Path(output.splitlines()[-1])
        shutil.move(package, server.directory / "state")
        return f"/var/lib/pyswarm/{package.name}"

    write_first_release(source)
    server.run("dpkg", "--force-unsafe-io", "-i", build_package())
    server.run("pyswarm", "init", "--advertise-addr", "127.0.0.1")

    write_next_release(source, SECOND, "first_library")
    assert f"server1: upgraded to {SECOND}" in server.run("pyswarm", "upgrade", build_package())
    server.run("/usr/lib/pyswarm/bin/python", "-c", "import first_library, pip")
    assert f"{SECOND} can be installed" in server.run("pyswarm", "upgrade", "--force", "--check")
