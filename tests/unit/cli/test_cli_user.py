"""`pyswarm user`, and contexts that are exported for a user."""

import json
from dataclasses import replace

import pytest

from pyswarm.contexts import context_store
from pyswarm.errors import Invalid
from pyswarm.objects import Cluster, Grant, ManagerStatus
from pyswarm.rules.users.roles import grants, written
from tests.unit.cli_manager import CliManager
from tests.unit.rounds import node


@pytest.fixture
def swarm(tmp_path):
    with CliManager(tmp_path, objects=[Cluster(id="c1")]) as manager:
        yield manager


def test_users_are_created_changed_listed_and_removed(swarm, tmp_path):
    assert swarm("user", "create", "ann").stdout == "ann\n"
    given = ("--role", "viewer", "--role", "operator=shop,blog", "--password-stdin")
    swarm("user", "create", "bob", *given, input="correct horse battery\n")
    lines = swarm("user", "ls").stdout.splitlines()
    assert lines[0].split() == ["NAME", "ROLES", "CREATED", "CONTEXTS"]
    assert " ".join(lines[1].split()).startswith("ann viewer ")
    assert " ".join(lines[2].split()).startswith("bob operator=blog,shop viewer ")
    swarm("user", "update", "ann", "--role", "admin")
    assert json.loads(swarm("user", "ls", "--format", "json").stdout)["items"][0]["Roles"] == "admin"
    swarm("user", "password", "bob", "--password-stdin", input="battery staple horse\n")
    assert (
        "did you mean bob"
        in swarm("user", "password", "bop", "--password-stdin", input="a much longer one\n", code=6).stderr
    )
    assert "15 characters" in swarm("user", "password", "bob", "--password-stdin", input="x\n", code=1).stderr
    swarm("context", "export", "laptop", str(tmp_path / "file"), "--user", "bob")
    assert swarm("user", "rm", "ann", "bob").stdout == "ann\nbob\n"
    assert "no such user" in swarm("user", "rm", "ann", code=6).stderr.lower()
    events = swarm("events", "--since", "1h", "--until", "0s", "--filter", "type=user").stdout
    assert [line.split()[1:3] for line in events.splitlines()] == [
        ["user", action] for action in ("create", "create", "update", "update", "remove", "remove")
    ]


@pytest.mark.parametrize("text", ["boss", "operator=", "operator=shop,", "=shop", ""])
def test_invalid_roles_are_refused(text):
    with pytest.raises(Invalid, match="role"):
        grants([text])


def test_formatted_roles_parse_back_unchanged():
    given = (Grant(role="operator", stack="a"), Grant(role="operator", stack="b"), Grant())
    assert grants(written(given).split()) == given


def test_an_exported_context_has_the_managers_external_addresses(tmp_path):
    status = ManagerStatus(api="172.31.1.10:2378")
    manager = replace(node("m1"), role="manager", manager_status=status, external_addrs=("203.0.113.1",))
    with CliManager(tmp_path, objects=[Cluster(id="c1"), manager]) as swarm:
        swarm("context", "export", "laptop", str(tmp_path / "file"), "--admin")
    assert "203.0.113.1:2378" in context_store.unpacked((tmp_path / "file").read_bytes()).context.host
