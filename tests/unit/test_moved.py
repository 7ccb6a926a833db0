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


def test_what_is_in_a_package_moves_with_it():
    assert today("pyswarm.engine.fields") == "engine_api.structs.fields"
    fields = importlib.import_module("pyswarm.engine.fields")
    assert fields is importlib.import_module("engine_api.structs.fields")
    assert fields.__spec__.name == "engine_api.structs.fields", "it can be reloaded, and pickled"


def test_what_never_was_is_missed_by_the_name_that_was_asked_for():
    with pytest.raises(ModuleNotFoundError, match=r"pyswarm\.engine\.nonsense"):
        importlib.import_module("pyswarm.engine.nonsense")
    assert today("pyswarm.specs") == ""


def test_a_program_is_started_by_its_old_name():
    """As a manager of the former release does, whose files were replaced while it ran."""
    done = subprocess.run(
        [sys.executable, "-m", "pyswarm.cli.main", "--version"], capture_output=True, text=True
    )
    assert done.stdout.startswith("pyswarm version"), done.stderr
