"""The processes that a test starts are the same however the run was started."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

CHECK = """
import signal, subprocess

def test_a_child():
    for name in ("INT", "HUP", "QUIT"):
        child = subprocess.run(["sh", "-c", f"ulimit -c 0; kill -{name} $$"])
        assert child.returncode == -getattr(signal, f"SIG{name}")
    assert subprocess.check_output(["sh", "-c", "umask; echo $COMPOSE_FILE"]).split() == [b"0022"]
"""


@pytest.mark.parametrize(
    ("plugins", "code"), [(("-p", "tests.inherited"), 0), ((), 1)], ids=["reset", "control"]
)
def test_a_background_job_under_nohup(tmp_path, plugins, code):
    (tmp_path / "test_it.py").write_text(CHECK)
    variables = {"PYTHONPATH": str(Path(__file__).parents[2]), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(
        ["sh", "-c", 'umask 077; nohup "$@" & wait $!', "sh", sys.executable, "-m", "pytest", *plugins],
        cwd=tmp_path,
        env={**os.environ, **variables, "COMPOSE_FILE": "other.yml"},
        capture_output=True,
        text=True,
    )
    assert done.returncode == code, done.stdout + done.stderr


def test_this_run_has_the_plugin(request):
    assert request.config.pluginmanager.has_plugin("tests.inherited")
    assert signal.getsignal(signal.SIGINT) != signal.SIG_IGN
