"""Moved modules can still be imported under the names of earlier releases."""

from __future__ import annotations

import importlib
import subprocess
import sys

import pytest

from pyswarm.moved import MOVED, today


@pytest.mark.parametrize("old", MOVED)
def test_both_names_are_one_module(old):
    assert importlib.import_module(old) is importlib.import_module(MOVED[old])


def test_modules_move_with_their_package():
    assert today("pyswarm.engine.fields") == "engine_api.structs.fields"
    fields = importlib.import_module("pyswarm.engine.fields")
    assert fields is importlib.import_module("engine_api.structs.fields")
    assert fields.__spec__.name == "engine_api.structs.fields", "the module can be reloaded and pickled"


def test_an_unknown_module_is_reported_by_the_requested_name():
    with pytest.raises(ModuleNotFoundError, match=r"pyswarm\.engine\.nonsense"):
        importlib.import_module("pyswarm.engine.nonsense")
    assert today("pyswarm.specs") == ""


def test_a_program_is_started_by_its_old_name():
    """A manager of the previous release does this if its files are replaced while it runs."""
    done = subprocess.run(
        [sys.executable, "-m", "pyswarm.cli.main", "--version"], capture_output=True, text=True
    )
    assert done.stdout.startswith("pyswarm version"), done.stderr


@pytest.mark.parametrize("old", {name.partition(".")[0]: name for name in MOVED}.values())
def test_an_old_name_can_be_a_programs_first_import(old):
    """The `docker` script that 0.3.0 installed on servers is such a program."""
    subprocess.run([sys.executable, "-c", f"import {old}"], check=True)
