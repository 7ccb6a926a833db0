"""`deploy --watch` with real builds and containers."""

import os
import subprocess

import pytest

from tests.deploy_watch import watching
from tests.e2e.cluster import until

pytestmark = [pytest.mark.e2e, pytest.mark.root]

DOCKERFILE = "FROM busybox\nCOPY data page /\n"
COMPOSE = """name: saves
services:
  web:
    build: .
    command: sleep 1d
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 1ms}}
"""
MEGABYTE = 1 << 20


@pytest.mark.timeout(900)
@pytest.mark.parametrize("rounds", [2, pytest.param(100, marks=pytest.mark.extended)])
def test_saves_go_live_and_leave_little_behind(own, tmp_path, rounds):
    def save(text):
        (project / "data").write_bytes(os.urandom(MEGABYTE))
        (project / "page").write_text(text)

    def served():
        return own.cli("exec", own.wait_running("saves_web", 1)[0].id, "cat", "/page")

    def image_megabytes():
        # du fails if a file is removed meanwhile, but still prints the total.
        return int(
            subprocess.run(["du", "-smx", own.state], capture_output=True, check=False).stdout.split()[0]
        )

    (project := tmp_path / "project").mkdir()
    (project / "Dockerfile").write_text(DOCKERFILE)
    (project / "compose.yml").write_text(COMPOSE)
    save("release")
    own.cli("deploy", str(project))
    before = image_megabytes()
    with watching(own.environment, str(project)) as output_until:
        output_until("up to date")
        (project / "Dockerfile").write_text(f"{DOCKERFILE}RUN echo no compiler; false\n")
        assert "not deployed" in output_until("  no compiler")
        assert served() == "release"
        (project / "Dockerfile").write_text(DOCKERFILE)
        for number in range(rounds):
            save(str(number))
            output_until("deployed in")
        assert served() == str(rounds - 1)
    until(lambda: image_megabytes() < before + 30 or None, "the images of old rounds are removed")
    own.cli("stack", "rollback", "saves", "1")
    assert served() == "release"
