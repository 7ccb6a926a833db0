"""`doctor` warns of programs that are newer than the tested ones."""

import pytest
from click.testing import CliRunner

from node_agent import health
from node_agent.health import facts
from pyswarm.host.tested_versions import TESTED, untested
from pyswarm.objects import Cluster, Node, NodeDescription, NodeState, NodeStatus
from tests.unit.cli_manager import CliManager, Program


@pytest.mark.parametrize(
    ("version", "warns"),
    [("1.9.0", False), ("1.28.7+ds1", False), ("", False), ("?", False), ("1.100", True), ("2.0-dev3", True)],
)
def test_only_a_newer_major_or_minor_version_is_untested(monkeypatch, version, warns):
    monkeypatch.setitem(TESTED, "crun", ("1.8.1", "1.28", "1.21"))
    assert bool([*untested({"crun": version})]) == warns


@pytest.fixture
def future_machine(tmp_path, monkeypatch):
    for name, script in {
        "haproxy": '[ "$1" = -v ] && echo HAProxy version 9.0.1-1 2040/01/01',
        "restic": '[ "$1" = version ] && echo restic 7.1.0 compiled with go1.40',
    }.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    for name in ("CONFIG", "STATE_DIR", "RUN_DIR"):
        monkeypatch.setenv(f"PYSWARM_{name}", str(tmp_path / name.lower()))
    monkeypatch.setattr("node_admin.privileges.missing_privilege", lambda: "")
    state = facts.MachineState(now=0.0, programs={"runc": "8.0.0"})
    monkeypatch.setattr(facts, "gather", lambda *_, **__: state)


def test_doctor_warns_and_still_succeeds(future_machine):
    result = CliRunner().invoke(Program("pyswarm"), ["doctor"])
    assert result.exit_code == 0
    assert result.stdout.endswith(": no problems\n")
    for program in ("runc 8.0.0", "haproxy 9.0.1-1", "restic 7.1.0"):
        assert f"{program} is newer than" in " ".join(result.stderr.split())


def test_doctor_warns_of_another_nodes_programs(tmp_path):
    ready = NodeStatus(state=NodeState.READY)
    node = Node(id="w" * 25, description=NodeDescription(hostname="w1"), status=ready)
    with CliManager(tmp_path, objects=[Cluster(id="c"), node]) as pyswarm:
        pyswarm.played.answers["node.doctor"] = [*map(health.as_struct, untested({"crun": "9.1"}))]
        result = pyswarm("doctor", "w1", code=0)
    assert result.stdout == "w1: no problems\n" and "warning: w1: crun 9.1 is newer" in result.stderr
