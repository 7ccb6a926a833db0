"""Commands over real sshd servers on loopback, each in front of a manager of `tests/unit/cli_manager.py`."""

import asyncio
import json
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from manager.startup.locked import local_server, locked_control, not_locked
from pyswarm.specs import NodeSpec
from tests.integration.ssh_servers import NODES, Servers

pytestmark = pytest.mark.root


@pytest.fixture
def servers() -> Iterator[Servers]:
    with ExitStack() as stack:
        directory = Path(tempfile.mkdtemp(dir="/tmp"))  # short, for the sockets in it
        stack.callback(shutil.rmtree, directory)
        yield Servers(directory, stack)


def test_commands_share_one_connection_and_leave_no_socket(servers: Servers) -> None:
    servers.start(1)
    servers.pyswarm("-H", servers.url(1), "service", "create", "-d", "--name", "web", "nginx")
    assert "web" in servers.pyswarm("-H", servers.url(1), "service", "ls").stdout
    missing = servers.pyswarm("-H", servers.url(1), "service", "inspect", "other", "web", code=1)
    assert json.loads(missing.stdout)[0]["Spec"]["Name"] == "web", "a call works after a failed one"
    assert servers.logins(1) == 1
    assert not list(servers.directory.glob("pyswarm-ssh-*/tunnel-*"))


def test_a_context_checks_the_cluster_once_for_each_start_of_a_manager(servers: Servers) -> None:
    sessions, config = servers.directory / "sessions", servers.directory / "config"
    # `ssh` evaluates this whenever it starts, also on a shared connection.
    config.write_text(f'{config.read_text()}Match exec "echo >>{sessions}"\n')

    def count_ssh_runs(*flags: str) -> int:
        sessions.write_text("")
        servers.pyswarm(*flags, "service", "ls")
        return len(sessions.read_text())

    servers.start(1, nodes=NODES[:1])
    servers.use_context()
    assert servers.answering() == "m1"
    unchecked = count_ssh_runs("-H", servers.url(1))
    assert count_ssh_runs() == unchecked
    servers.stop(1)
    servers.start(1, nodes=NODES[:1])
    assert [count_ssh_runs(), count_ssh_runs()] == [unchecked + 1, unchecked]


def test_a_context_learns_of_a_manager_and_fails_over_to_it(servers: Servers) -> None:
    first = servers.start(1, nodes=(NODES[0], replace(NODES[1], role="worker", spec=NodeSpec())))
    servers.start(2)
    servers.use_context()
    assert servers.answering() == "m1"
    first.note(NODES[1], role="manager", spec=NODES[1].spec)
    assert servers.answering() == "m1"
    servers.stop(1)
    assert f"{servers.url(1)} is unavailable; used {servers.url(2)}" in servers.pyswarm("info").stderr
    servers.start(1)
    assert servers.answering() == "m2", "the context stays with the manager that answered last"
    servers.stop(1)
    servers.stop(2)
    errors = servers.pyswarm("node", "ls", code=1).stderr
    assert all(f"no pyswarm manager is running on {servers.url(number)}" in errors for number in (1, 2))


def test_a_context_does_not_fail_over_to_another_cluster(servers: Servers) -> None:
    servers.start(1)
    stranger = servers.start(2, cluster="theirs")
    servers.use_context()
    assert servers.answering() == "m1"
    servers.stop(1)
    refused = servers.pyswarm("service", "create", "-d", "--name", "web", "nginx", code=1)
    assert f"{servers.url(2)} belongs to another cluster" in refused.stderr
    assert not stranger.objects(lambda view: list(view.services()))


def test_an_unknown_host_key_is_not_accepted(servers: Servers) -> None:
    servers.start(1)
    (servers.directory / "known_hosts").write_text("")
    refused = servers.pyswarm("-H", servers.url(1), "node", "ls", code=1)
    assert "Host key verification failed" in refused.stderr
    assert f"`ssh -l root -p {servers.port} 127.0.0.1`" in refused.stderr
    assert servers.logins(1) == 0


def test_a_command_for_one_machine_runs_on_the_server_with_its_flags_and_arguments(servers: Servers) -> None:
    servers.start(1)
    program = servers.directory / "run1/pyswarm"
    program.write_text("#!/bin/sh\nprintf '%s\\n' \"$@\"; [ $1 = --version ] || exit 3\n")
    program.chmod(0o755)
    line = ("migrate", "shop", "--apply", "-o", "my stacks", "--timeout=1m", "blog")
    ran = servers.pyswarm("-H", servers.url(1), *line, code=3).stdout.splitlines()
    flags = ["--apply", "--output=my stacks", "--timeout=60.000000s"]
    assert ran == ["Welcome", "migrate", *flags, "--", "shop", "blog"]
    assert (
        json.loads(servers.pyswarm("-H", servers.url(1), *line, "--format=json", code=1).stdout)["code"]
        == "fatal"
    )
    answer = json.dumps({"next": [{"command": ["pyswarm", "status"]}]})
    program.write_text(
        f"#!/bin/sh\n[ $1 = --version ] || {{ [ $2 = --format=json ] && echo '{answer}'; exit 4; }}\n"
    )
    relayed = json.loads(servers.pyswarm("-H", servers.url(1), "leave", "--format=json", code=4).stdout)
    assert relayed["next"] == [{"command": ["pyswarm", f"--host={servers.url(1)}", "status"]}]
    program.write_text("#!/missing/python\n")
    assert "pyswarm does not run on" in servers.pyswarm("-H", servers.url(1), *line, code=1).stderr


def test_a_jump_host_in_the_users_configuration_is_used(servers: Servers) -> None:
    servers.start(1)
    servers.start(2)
    config = servers.directory / "config"
    hidden = (
        f"Host hidden\nHostName 127.0.0.1\nPort {servers.port}\nProxyJump root@127.0.0.2:{servers.port}\n"
    )
    config.write_text(config.read_text().replace("RemoteCommand tmux\n", "") + hidden)
    for _ in range(2):
        assert "m1" in servers.pyswarm("-H", "ssh://root@hidden", "node", "ls").stdout
    assert (servers.logins(1), servers.logins(2)) == (1, 1)


def test_servers_with_one_address_behind_different_proxies_share_no_connection(servers: Servers) -> None:
    config = servers.directory / "config"
    common = config.read_text()
    for number in (1, 2):
        servers.start(number)
        proxy = f"/usr/sbin/sshd -i -f {servers.directory}/run{number}/config"
        config.write_text(f"{common}Host hidden\nHostName 127.0.0.9\nProxyCommand {proxy}\n")
        answer = servers.pyswarm("-H", "ssh://root@hidden", "node", "inspect", "self")
        assert json.loads(answer.stdout)[0]["Description"]["Hostname"] == f"m{number}"


def test_a_context_refuses_a_new_cluster_at_its_address_until_it_is_updated(servers: Servers) -> None:
    servers.start(1, nodes=NODES[:1])
    servers.use_context()
    assert servers.answering() == "m1"
    servers.stop(1)
    stranger = servers.start(1, cluster="theirs")
    servers.pyswarm("context", "update", "prod", "--description", "shop")
    refused = servers.pyswarm("service", "create", "-d", "--name", "web", "nginx", code=1)
    assert f"pyswarm context update prod --host {servers.url(1)}" in refused.stderr
    assert not stranger.objects(lambda view: list(view.services()))
    servers.pyswarm("context", "update", "prod", "--host", servers.url(1))
    assert servers.answering() == "m1"


@pytest.mark.parametrize(("cluster_id", "error"), [("", "not locked"), ("other", "another cluster (other)")])
async def test_unlock_reaches_a_locked_manager_unless_it_reports_another_cluster(
    servers: Servers, cluster_id: str, error: str
) -> None:
    servers.start(1, nodes=NODES[:1])
    servers.use_context()
    assert servers.answering() == "m1"
    path = servers.directory / "run1/pyswarm.sock"
    path.unlink()
    server = local_server(path, Control=locked_control(cluster_id), Lock=not_locked())
    await server.start()
    try:
        answer = await asyncio.to_thread(servers.pyswarm, "unlock", code=7 if cluster_id else 1)
    finally:
        await server.stop(0)
    assert error in answer.stderr
