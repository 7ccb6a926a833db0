"""Real packages for the upgrade tests: the previous release on Debian's own Python, and the checkout's Debian package.

They stay under build/ until their sources change."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests import pinned
from tests.e2e.versions import PACKAGES, PREVIOUS_CODE, ROOT
from tests.routines.downloads import cached

DEBIANS_PYTHON = "/usr/bin/python3"


def _call(*command, **variables):
    done = subprocess.run(command, capture_output=True, text=True, env={**os.environ, **variables})
    assert done.returncode == 0, f"{command}:\n{done.stdout[-3000:]}{done.stderr[-3000:]}"


def _unpack_previous(directory):
    source = directory.with_name("source")
    (source / "docs").mkdir(parents=True)
    _call("tar", "-xf", PREVIOUS_CODE, "-C", source)
    (source / "scripts/install-deps.sh").chmod(0o755)
    return source


def previous_client(python=DEBIANS_PYTHON):
    """Return a virtual environment with the previous release."""

    def install(environment):
        source = _unpack_previous(environment)
        _call(python, "-m", "venv", environment)
        _call(environment / "bin/pip", "install", "--constraint", source / "constraints.txt", source)

    return cached(f"previous-client-{Path(python).resolve().name}", [PREVIOUS_CODE], install)


def previous_wheels():
    """Return a directory with the previous release's dependencies, for Debian's Python."""

    def download(directory):
        source, python = _unpack_previous(directory), previous_client() / "bin/python"
        _call(
            python,
            "-m",
            "pip",
            "download",
            "--constraint",
            source / "constraints.txt",
            "--dest",
            directory,
            source,
        )

    return cached("previous-wheels", [PREVIOUS_CODE], download)


def previous_package():
    def build(directory):
        _call(_unpack_previous(directory) / "packaging/deb.sh", directory, PYTHON=DEBIANS_PYTHON)

    (package,) = cached("previous-package", [PREVIOUS_CODE], build).iterdir()
    return package


def current_package():
    def build(directory):
        downloads = pinned.files()[0].parent
        _call(ROOT / "packaging/deb.sh", directory, DOWNLOADS=str(downloads), PYTHON=sys.executable)

    paths = (path for top in (*PACKAGES, "packaging") for path in (ROOT / top).rglob("*"))
    sources = [path for path in paths if path.is_file() and "__pycache__" not in path.parts]
    (package,) = cached("package", sources, build).iterdir()
    return package


def with_crashing_agent(package, directory):
    """Write a copy of a Debian package whose agent can be imported, but exits at once."""
    directory.mkdir()
    with tempfile.TemporaryDirectory(dir=directory) as scratch:
        tree = Path(scratch, "tree")
        _call("dpkg-deb", "--raw-extract", package, tree)
        (agent,) = tree.glob("usr/lib/pyswarm/package/lib/*/site-packages/node_agent/main.py")
        agent.write_text(CRASHING_AGENT)
        _call("dpkg-deb", "--build", "-Zzstd", "-z1", tree, directory / package.name)
    return directory / package.name


CRASHING_AGENT = "import sys\nif __name__ == '__main__':\n    sys.exit('it is broken')\n"
