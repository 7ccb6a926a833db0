"""Runs tests with a Debian release's buildah, runc, conmon and etcd, in a chroot on the host's kernel.

python -m tests.machines.distribution {12,13} [PYTEST ARGUMENTS]
"""

import argparse
import shlex
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Mapping
from pathlib import Path

from pyswarm.bootstrap.pins import PYTHON
from tests import pinned
from tests.machines.debian import CHECKOUT, SUPPORTED, Debian, base_system, cached, copy, enter, run

TESTS = (
    "tests/integration/test_build*.py",
    "tests/integration/test_image*.py",
    "tests/integration/test_runtime*.py",
    "tests/integration/test_etcd_process.py",
    "tests/integration/test_membership.py",
    "tests/integration/test_store_contract.py",
)
_IMPORT_EVERYTHING = """
import importlib, pkgutil
for top in ("cli", "compose", "deployer", "engine_api", "manager", "node_admin", "node_agent", "pyswarm", "web"):
    for module in pkgutil.walk_packages([top], top + "."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
"""
_USE_PINNED_PYTHON = f"""
    cd /src
    export PATH=/run/venv/bin:$PATH PYTHONPYCACHEPREFIX=/var/cache/python
    /opt/python/bin/python -m venv --without-pip /run/venv
    printf '%s\\n' /src /opt/libraries > /run/venv/lib/python{PYTHON}/site-packages/tests.pth
    python --version
    python -c {shlex.quote(_IMPORT_EVERYTHING)}
"""


def run_on_pinned_python(root: Path, script: str, mounts: Mapping[str, Path]) -> int:
    """Run a shell script in the checkout, inside `root`, and return its exit code.

    Its `python` is the one that nodes get, with the libraries of this process."""
    libraries = Path(sysconfig.get_path("purelib"))
    mounts = {"/src": CHECKOUT, "/opt/python": pinned.python(), "/opt/libraries": libraries, **mounts}
    return subprocess.run(enter(root, _USE_PINNED_PYTHON + script, mounts)).returncode


def _root(debian: Debian) -> Path:
    """Return the release's root with a node's packages, and those that the tests need."""
    base, installer = base_system(debian), CHECKOUT / "cli/machine/install-deps.sh"
    script = """
        /src/cli/machine/install-deps.sh
        apt-get install -y --no-install-recommends busybox-static docker-registry e2fsprogs git pebble
    """

    def build(root: Path) -> None:
        copy(base, root)
        run(*enter(root, script, {"/src": CHECKOUT}, online=True))

    return cached(f"{debian}-root-tests", (str(base), installer, script), build)


def main() -> int:
    releases = {debian.version: debian for debian in SUPPORTED}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("debian", type=int, choices=releases)
    parser.add_argument("pytest", nargs=argparse.REMAINDER, help="replaces the default choice of tests")
    options = parser.parse_args()
    root = _root(releases[options.debian])
    script = f"""
        dpkg-query -W buildah conmon etcd-server haproxy runc
        python -m pytest -p no:cacheprovider {shlex.join(options.pytest) or " ".join(TESTS)}
    """
    with tempfile.TemporaryDirectory() as scratch:
        return run_on_pinned_python(root, script, {"/tmp": Path(scratch)})


if __name__ == "__main__":
    sys.exit(main())
