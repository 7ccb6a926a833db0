"""Docker Compose accepts the files that `compose init` writes."""

import subprocess

import pytest

from compose.starter.writing import prepare_starter
from tests.compose import differ
from tests.starter_projects import PROJECTS, create

pytestmark = pytest.mark.differential


@pytest.mark.parametrize("name", PROJECTS)
def test_docker_compose_reads_it(tmp_path, name):
    prepare_starter(create(tmp_path, PROJECTS[name]), None).write()
    command = [differ.oracle(), "config", "--services"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "web" in done.stdout.split(), done.stderr
