"""The example of a CI workflow passes actionlint. test_named_commands checks its commands."""

import subprocess
from pathlib import Path

import pytest

from tests.databases.packages import from_conda_forge

pytestmark = [pytest.mark.extended, pytest.mark.needs("micromamba")]

WORKFLOW = Path(__file__).parents[2] / "examples/ci/deploy.yml"


def test_actionlint_and_shellcheck_find_nothing() -> None:
    programs = from_conda_forge(["actionlint", "shellcheck"], "/opt/actionlint") / "bin"
    command = [programs / "actionlint", "-shellcheck", programs / "shellcheck", WORKFLOW]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout + done.stderr) == (0, "")
