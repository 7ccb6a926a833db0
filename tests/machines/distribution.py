"""Runs tests with a Debian release's own Python, buildah, runc, conmon and etcd, in a chroot on the host's kernel.

python -m tests.machines.distribution {12,13} [PYTEST ARGUMENTS]
"""

import argparse
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

from pyswarm import __version__
from tests.machines import packages
from tests.machines.debian import CHECKOUT, SUPPORTED, Debian, base_system, cached, copy, enter, run

TESTS = (
    "tests/integration/test_build*.py",
    "tests/integration/test_image*.py",
    "tests/integration/test_runtime*.py",
    "tests/integration/test_etcd_process.py",
    "tests/integration/test_membership.py",
    "tests/integration/test_store_contract.py",
)
_TEST_TOOLS = ("pytest", "pytest-asyncio", "pytest-timeout", "hypothesis")
IMPORT_EVERYTHING = """
import importlib, pkgutil
for top in ("cli", "compose", "deployer", "engine_api", "manager", "node_agent", "pyswarm", "web"):
    for module in pkgutil.walk_packages([top], top + "."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
"""


def _root(debian: Debian) -> Path:
    """Return the release's root with a node's packages, and with an environment in /opt/venv that imports /src."""
    requirements = [*packages.DEPENDENCIES, *_TEST_TOOLS]
    wheels = packages.wheels(debian, "tests", requirements)
    base, installer = base_system(debian), CHECKOUT / "cli/machine/install-deps.sh"
    script = f"""
        /src/cli/machine/install-deps.sh
        apt-get install -y --no-install-recommends busybox-static docker-registry e2fsprogs git pebble
        {packages.OFFLINE_PIP}
        python3 -m venv /opt/venv
        /opt/venv/bin/pip install {shlex.join(requirements)}
        echo /src > /opt/venv/lib/python{debian.python}/site-packages/checkout.pth
    """

    def build(root: Path) -> None:
        copy(base, root)
        run(*enter(root, script, {"/src": CHECKOUT, "/wheels": wheels}, online=True))

    return cached(f"{debian}-root-tests", (str(base), str(wheels), installer, script), build)


def main() -> int:
    releases = {debian.version: debian for debian in SUPPORTED}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("debian", type=int, choices=releases)
    parser.add_argument("pytest", nargs=argparse.REMAINDER, help="replaces the default choice of tests")
    options = parser.parse_args()
    debian = releases[options.debian]
    root = _root(debian)
    # The checkout is only on the path, and `pyswarm init` looks up its installed version.
    metadata = root / f"opt/venv/lib/python{debian.python}/site-packages/pyswarm.dist-info/METADATA"
    metadata.parent.mkdir(exist_ok=True)
    metadata.write_text(f"Metadata-Version: 2.1\nName: pyswarm\nVersion: {__version__}\n")
    script = f"""
        cd /src
        export PATH=/opt/venv/bin:$PATH PYTHONPYCACHEPREFIX=/var/cache/python
        dpkg-query -W buildah conmon etcd-server haproxy python3 runc
        pip freeze | paste -sd ' '
        python -c {shlex.quote(IMPORT_EVERYTHING)}
        python -m pytest -p no:cacheprovider {shlex.join(options.pytest) or " ".join(TESTS)}
    """
    with tempfile.TemporaryDirectory() as scratch:
        return subprocess.run(enter(root, script, {"/src": CHECKOUT, "/tmp": Path(scratch)})).returncode


if __name__ == "__main__":
    sys.exit(main())
