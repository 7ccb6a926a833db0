"""What `join` prints when a user runs it, and when `node add` does."""

from unittest.mock import AsyncMock, Mock

import pytest
from click.testing import CliRunner

from cli.commands import cluster
from cli.machine import joining, tunnels
from tests.unit.answers import read_answer
from tests.unit.cli_manager import Program


@pytest.mark.parametrize(("variables", "count"), [({}, 1), ({"PYSWARM_NO_PATHS": "1"}, 0)])
def test_join_leaves_the_paths_to_node_add(variables, count, monkeypatch):
    monkeypatch.setattr(cluster, "current_app", lambda: Mock(host=""))
    monkeypatch.setattr(joining, "join", Mock())
    monkeypatch.setattr(
        tunnels, "own_paths", AsyncMock(return_value={"cut_off": False, "lines": ["Path to m1: direct"]})
    )
    result = CliRunner().invoke(cluster.join, ["--token", "t", "127.0.0.1"], env=variables)
    assert result.exit_code == 0, result.exception
    assert result.stderr.count("Path to m1") == count


@pytest.mark.parametrize(("cut_off", "code"), [(False, None), (True, "unhealthy")])
def test_join_names_the_node_even_if_it_is_cut_off(cut_off, code, monkeypatch):
    config = Mock(node_id="n", role="worker", advertise_addr="10.0.0.2")
    monkeypatch.setattr(joining, "join", Mock(return_value=config))
    monkeypatch.setattr(tunnels, "own_paths", AsyncMock(return_value={"cut_off": cut_off, "lines": []}))
    result = CliRunner().invoke(Program("pyswarm"), ["join", "--format=json", "--token", "t", "127.0.0.1"])
    answer = read_answer("join", result)
    assert (answer["node_id"], answer["code"], result.exit_code) == ("n", code, int(cut_off))
