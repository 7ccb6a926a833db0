"""The places that list the supported versions of Python agree."""

import tomllib
from pathlib import Path

import yaml

from pyswarm.host.tested_versions import untested
from pyswarm.operations.upgrades import fetching

ROOT = Path(__file__).parents[2]


def test_the_workflow_the_classifiers_and_upgrades_name_the_same_versions():
    workflow = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    prefix = "Programming Language :: Python :: "
    declared = [line.removeprefix(prefix) for line in project["classifiers"] if line.startswith(prefix)]
    assert workflow["jobs"]["check"]["strategy"]["matrix"]["python"] == declared == list(fetching._PYTHONS)
    assert project["requires-python"] == f">={declared[0]}"


def test_doctor_counts_the_default_python_as_tested():
    assert not [*untested({"python": (ROOT / ".python-version").read_text()})]
