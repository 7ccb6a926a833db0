"""An installation's copy of Python, against changes to the distribution's Python on an overlay of /usr."""

import subprocess
from pathlib import Path

import pytest

from pyswarm.host import interpreter

pytestmark = pytest.mark.root

_SETUP = """
mount -t tmpfs tmpfs "$PWD"
cd "$PWD"
mkdir upper work
mount -t overlay -o lowerdir=/usr,upperdir=upper,workdir=work overlay /usr
python=$(readlink /usr/bin/python3)
/usr/bin/python3 -m venv --without-pip venv
keep=$PWD/venv/lib/$python/site-packages/pyswarm/host/keep-python.sh
install -D "$0" "$keep"
"""


def run(directory: Path, script: str) -> str:
    command = ["unshare", "--mount", "bash", "-euc", _SETUP + script, interpreter.SCRIPT]
    return subprocess.check_output(command, cwd=directory, env={"PATH": "/usr/bin"}, text=True)


def test_the_copy_follows_updates_and_outlasts_the_removal_of_the_original(tmp_path: Path) -> None:
    script = """
        $keep
        echo 'print("updated")' > /usr/lib/$python/security_fix.py
        $keep
        rm -r /usr/lib/$python/lib-dynload # apt is halfway through the removal
        $keep
        rm -r /usr/lib/$python /usr/bin/$python
        $keep
        venv/bin/python -c 'import ssl, pyswarm.host, security_fix'
        ls -d venv/.python* | wc -l
    """
    assert run(tmp_path, script).split() == ["updated", "1"]


def test_a_damaged_installation_says_how_to_repair_it(tmp_path: Path) -> None:
    output = run(tmp_path, "$keep; ! venv/bin/pyswarm 2>&1")
    assert "pyswarm init ssh://HOST" in output and "Traceback" not in output


def test_a_python_that_is_not_the_distributions_is_left_alone(tmp_path: Path) -> None:
    script = "echo 'home = /usr/local/bin' > venv/pyvenv.cfg; $keep; cat venv/pyvenv.cfg"
    assert run(tmp_path, script) == "home = /usr/local/bin\n"
