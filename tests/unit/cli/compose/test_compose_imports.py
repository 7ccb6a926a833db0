"""The modules that `compose` commands do without, because imports take most of their time (benchmarks/PROFILES.md)."""

import os
import subprocess
import sys

LIST_MODULES = """
import sys
from cli.main import run
assert run(["compose", *sys.argv[1:]]) == 0
print(*sys.modules)
"""


def imported_by(shop, *arguments):
    result = subprocess.run(
        [sys.executable, "-c", LIST_MODULES, *arguments],
        env={**os.environ, "PYSWARM_RUN_DIR": str(shop.run_dir)},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=True,
    )
    return set(result.stdout.splitlines()[-1].split())


def test_ps_and_exec_import_nothing_that_only_changes_a_project(shop):
    unneeded = {"pydantic", "compose.convert", "deployer.projects.steps", "cli.commands"}
    for arguments in (["ps"], ["exec", "-T", "web", "true"]):
        modules = imported_by(shop, *arguments)
        assert "compose.load" in modules
        assert unneeded & modules == set(), arguments


def test_restart_and_down_build_no_models_of_the_file(shop):
    for command in ("restart", "down"):
        assert "pydantic" not in imported_by(shop, command), command
