"""The command that a refusal advises takes its `--accept`."""

import re

import pytest
from click.testing import CliRunner

from cli.main import cli
from engine_api.structs.errors import refusal_message
from pyswarm.errors import Unconfirmed


@pytest.mark.parametrize(
    "route",
    [
        "POST /containers/create",
        "POST /containers/db/start",
        "POST /containers/db/restart",
        "POST /services/create",
        "POST /services/db/update",
        "DELETE /services/db",
        "POST /nodes/w1/update",
        "DELETE /nodes/w1",
        "POST /swarm/update",
        "DELETE /images/team/app:1",
    ],
)
def test_a_docker_client_is_sent_to_a_command_that_accepts(route):
    method, path = route.split()
    message = refusal_message(Unconfirmed("", ["port-closed"]), method, f"/v1.47{path}")
    commands = re.findall("`pyswarm ([^`]*) --accept port-closed`", message)
    assert commands
    for command in commands:
        assert "--accept RISK" in CliRunner().invoke(cli, [*command.split(), "--help"]).output


def test_a_migration_over_ssh_passes_the_acceptance_on(monkeypatch):
    sent = []
    monkeypatch.setattr("cli.ssh.remote_command._run", lambda _, arguments: sent.extend(arguments) or 0)
    CliRunner().invoke(cli, ["-H", "ssh://server.test", "migrate", "--apply", "--accept", "guard-bypassed"])
    assert sent == ["migrate", "--apply", "--accept=guard-bypassed"]


def test_a_rejoin_over_ssh_passes_the_address_on(monkeypatch):
    sent = []
    monkeypatch.setattr("cli.ssh.remote_command._run", lambda _, arguments: sent.extend(arguments) or 0)
    CliRunner().invoke(cli, ["-H", "ssh://server.test", "rejoin", "192.0.2.1"])
    assert sent == ["rejoin", "--", "192.0.2.1"]
