"""How the command's process imports and ends."""

import json
import os
import subprocess
import sys

import pytest

from tests.unit.answers import check_output
from tests.unit.cli_manager import live_manager

LIST_MODULES = """
import atexit, sys
import cli.main

def run(args, run=cli.main.run):
    atexit.register(lambda: print(*sys.modules))
    return run(args)

cli.main.run = run
cli.main.main()
"""
LATE_WORK = """
import atexit, threading
from cli.process import run_and_exit

def command(args):
    atexit.register(print, "handler", end="")
    threading.Thread(target=lambda: (threading.main_thread().join(), print("thread"))).start()
    return 3

run_and_exit(command, [])
"""


def imported_by(directory, *words):
    variables = {"PYSWARM_RUN_DIR": str(directory / "run"), "PYSWARM_CONFIG": str(directory / "config")}
    command = [sys.executable, "-c", LIST_MODULES, *words]
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return set(done.stdout.splitlines()[-1].split())


def test_a_deploy_imports_only_the_modules_that_it_uses(tmp_path):
    (tmp_path / "compose.yml").write_text("services: {web: {image: nginx}}")
    with live_manager(tmp_path / "run"):
        modules = imported_by(tmp_path, "stack", "deploy", "-d", "-c", str(tmp_path / "compose.yml"), "app")
    assert "deployer.deployment" in modules
    unused = {"pyswarm.api.node_commands", "pyswarm.status.wording", "google.protobuf.text_format"}
    assert modules & unused == set()


def test_an_upgrade_imports_its_modules_before_it_replaces_their_files(tmp_path):
    assert "pyswarm.operations.upgrades.rolling" in imported_by(tmp_path, "upgrade", "--help")


WITHOUT_FILES = """
import sys
import cli.main
from pyswarm.operations.upgrades.rolling import UpgradeFailed

def replace_files(app, work):
    for name, module in [*sys.modules.items()]:
        if name.partition(".")[0] in ("cli", "pyswarm") and hasattr(module, "__path__"):
            module.__path__ = []
    sys.stderr.isatty = lambda: True
    raise UpgradeFailed("w1 was rolled back\\nit is broken")

cli.main.App.run = replace_files
cli.main.main()
"""


@pytest.mark.parametrize("format", ["text", "json"])
def test_an_upgrade_reports_its_failure_without_importing_anything(format):
    command = [sys.executable, "-c", WITHOUT_FILES, "upgrade", "--format", format]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.stderr == "Error: w1 was rolled back\nit is broken\n"
    assert format == "text" or check_output("upgrade", done.stdout, done.returncode)["outcome"] == "failed"


def test_a_program_gets_the_web_uis_link_at_once(tmp_path):
    command = [
        sys.executable,
        "-m",
        "cli.main",
        f"--run-dir={tmp_path}",
        "--context=default",
        "ui",
        "--format=json",
    ]
    with live_manager(tmp_path), subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        line = process.stdout.readline()
        process.terminate()
    check_output("ui", line, process.returncode)
    assert json.loads(line)["url"].startswith("http://127.0.0.1:")


def test_the_process_ends_after_its_threads_and_exit_handlers():
    buffered = os.environ | {"PYTHONUNBUFFERED": ""}
    done = subprocess.run([sys.executable, "-c", LATE_WORK], env=buffered, capture_output=True, text=True)
    assert (done.returncode, done.stdout, done.stderr) == (3, "thread\nhandler", "")
