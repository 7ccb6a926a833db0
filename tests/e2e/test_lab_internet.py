"""Lab machines can be given internet access; a second lab stands in for the internet."""

import os
from pathlib import Path

import pytest

from cli.machine.lab import Lab
from tests import lane

pytestmark = [pytest.mark.e2e, pytest.mark.root]


def test_a_machine_reaches_a_host_that_has_no_route_back(tmp_path: Path) -> None:
    assert os.geteuid() == 0, "the end-to-end tests need root"
    (name, subnet), (beyond, theirs) = lane.lab("i"), lane.lab("j")
    world = Lab.up(name=beyond, directory=tmp_path / "b", subnet=theirs, workers=0, join=False)
    try:
        lab = Lab.up(name=name, directory=tmp_path / "a", subnet=subnet, workers=0, join=False, internet=True)
        try:
            answer = lab.machines[0].exec("busybox", "ping", "-c1", "-W5", world.machines[0].address)
            assert answer.returncode == 0, answer.stdout + answer.stderr
        finally:
            lab.down()
    finally:
        world.down()
