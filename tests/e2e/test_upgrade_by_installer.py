"""Each documented way to install pyswarm upgrades a cluster to versions with new dependencies."""

import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from uv import find_uv_bin

from pyswarm import __version__
from pyswarm.self_update import own_wheel
from tests import pinned
from tests.e2e import versions
from tests.e2e.releases import CRASHING_AGENT
from tests.e2e.ssh_site import NOBODY, Site
from tests.e2e.versions import ROOT
from tests.routines import downloads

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


def write_release(source: Path, version: str, library: Path | None = None) -> None:
    """Write a project with this checkout's code. It may depend on one more library."""
    source.mkdir(exist_ok=True)
    call(
        "cp",
        "-r",
        *(ROOT / name for name in (*versions.PACKAGES, "LICENSE", "README.md", "pyproject.toml")),
        source,
    )
    module = source / "pyswarm/__init__.py"
    module.write_text(module.read_text().replace(__version__, version))
    if library is not None:
        project, name = source / "pyproject.toml", library.name.partition("-")[0]
        project.write_text(project.read_text().replace("\ndependencies = [", f'\ndependencies = ["{name}",'))
        with (source / f"pyswarm/bootstrap/{pinned.MACHINE}.txt").open("a") as pins:
            print(versions.pin_of(library), file=pins)


@pytest.fixture(scope="module")
def wheels(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """All dependencies, in place of a package index. The servers do not get this directory."""
    return Path(shutil.copytree(downloads.wheels(), tmp_path_factory.mktemp("index") / "wheels"))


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
    first, second = (versions.library_wheel(wheels, name) for name in ("first_library", "second_library"))
    laptop, (server,) = Laptop(site, wheels), site.servers
    write_release(laptop.source, __version__)
    laptop.publish(__version__)
    laptop.run(install)
    laptop.run("pyswarm init ssh://root@server1")

    write_release(laptop.source, SECOND, first)
    laptop.publish(SECOND)
    laptop.run(upgrade_client)
    assert f"server1: upgraded to {SECOND}" in laptop.run("pyswarm upgrade")
    server.run("/usr/lib/pyswarm/bin/python", "-c", "import first_library")

    assert f"pathspec 'v{THIRD}' did not match" in laptop.run(f"pyswarm upgrade {THIRD}", code=6)
    write_release(laptop.source, THIRD, second)
    laptop.publish(THIRD)
    assert f"server1: upgraded to {THIRD}" in laptop.run(f"pyswarm upgrade {THIRD}")
    server.run("/usr/lib/pyswarm/bin/python", "-c", "import second_library")
    assert "first_library" not in server.run("ls", "/usr/lib/pyswarm/downloads")


def test_a_node_on_the_users_python_moves_to_its_own(site: Site) -> None:
    (server,) = site.servers
    pinned.copy_files(site.share / "wheels")
    python = shutil.copytree(pinned.python(), site.share / "python", symlinks=True) / "bin/python"
    server.run(str(python), "-m", "venv", "/root/env")
    wheel = own_wheel.pack(site.share)
    server.run("/root/env/bin/pip", "install", "--no-index", f"--find-links={site.share}/wheels", str(wheel))
    server.run("/root/env/bin/pyswarm", "init", "--advertise-addr", "127.0.0.1")
    assert "/root/env/bin/python" in server.unit("pyswarm-agent.service", "ExecStart")

    broken = versions.current_wheel(site.share, SECOND, node_agent__main=CRASHING_AGENT)
    assert "was rolled back" in site.pyswarm(f"-H ssh://root@server1 upgrade {broken}", code=1)
    assert "/root/env/bin/python" in server.unit("pyswarm-agent.service", "ExecStart")

    site.pyswarm(f"-H ssh://root@server1 upgrade {versions.current_wheel(site.share, THIRD)}")
    server.run("/root/env/bin/pyswarm", "start", "--restart")
    assert "/usr/lib/pyswarm/bin/python" in server.unit("pyswarm-agent.service", "ExecStart")
    assert THIRD in server.run("/root/env/bin/pyswarm", "--version")
