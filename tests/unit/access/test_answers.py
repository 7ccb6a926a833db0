"""Walks all commands, and checks the JSON of each of pyswarm's own against the schema, in success and in failure."""

import asyncio

import pytest
import pytest_asyncio
from click.testing import CliRunner

from cli.output.answers import OwnCommand
from tests.unit.access import commands
from tests.unit.access.requests import filled
from tests.unit.access.valued_cluster import ValuedCluster
from tests.unit.answers import COMMANDS, OWN_COMMANDS, read_answer, with_json
from tests.unit.cli_manager import Program

in_cluster = pytest.mark.asyncio(loop_scope="module")

DOCKERS = """
    build cp completion events exec history images import info inspect kill load login logout ps pull push rmi run save
    stats tag version
    compose.attach compose.build compose.commit compose.config compose.cp compose.create compose.down compose.events
    compose.exec compose.export compose.images compose.kill compose.logs compose.ls compose.pause compose.port
    compose.ps compose.pull compose.push compose.restart compose.rm compose.run compose.scale compose.start
    compose.stats compose.stop compose.top compose.unpause compose.up compose.version compose.volumes compose.wait
    compose.watch
    config.create config.inspect config.ls config.rm secret.create secret.inspect secret.ls secret.rm
    container.cp container.diff container.exec container.inspect container.kill container.ls container.pause
    container.rm container.run container.start container.stats container.stop container.top container.unpause
    context.create context.export context.import context.inspect context.ls context.rm context.show context.update
    context.use
    image.build image.history image.import image.inspect image.load image.ls image.prune image.pull image.push image.rm
    image.save image.tag
    network.create network.inspect network.ls network.prune network.rm
    node.demote node.inspect node.ls node.promote node.ps node.rm node.update
    service.create service.inspect service.ls service.ps service.rm service.rollback service.update
    stack.config stack.ls stack.ps stack.services swarm.update
    system.df system.events system.info system.prune task.exec task.inspect task.ls
    volume.create volume.inspect volume.ls volume.prune volume.rm volume.update
"""
"""They keep Docker's formats and exit codes. `task` has Swarm's tasks as `ps`, `inspect` and `exec` show them."""


def test_every_command_answers_in_json_unless_it_is_dockers():
    others = {
        path.replace(" ", ".") for path, command in COMMANDS.items() if not isinstance(command, OwnCommand)
    }
    assert others == set(DOCKERS.split())


@pytest.mark.parametrize("path", OWN_COMMANDS)
def test_a_mistyped_command_line_is_answered(path):
    result = CliRunner().invoke(Program("pyswarm"), [*path.split(), "--format", "json", "--no-such-option"])
    answer = read_answer(path, result)
    assert (result.exit_code, answer["outcome"], answer["code"]) == (2, "usage", "usage")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    with pytest.MonkeyPatch.context() as monkeypatch:
        async with ValuedCluster(tmp_path_factory.mktemp("v"), monkeypatch) as running:
            yield running


def list_lines(cluster):
    """Yield the path and the line of each use of one of pyswarm's own commands, with `--format json`."""
    for line in commands.LINES:
        path, json_line = with_json(filled(line, cluster.values))
        if path in OWN_COMMANDS:
            yield path, json_line


@in_cluster
@pytest.mark.parametrize("user", ["admin", "viewer"])
async def test_success_and_failure_match_the_schema(cluster, user):
    outcomes = set()
    for path, line in list_lines(cluster):
        await cluster.restore()
        answer = read_answer(path, await cluster.run(user, line, "a password that is long"))
        assert answer is None or answer["code"] not in ("bug", "usage"), answer["message"]
        outcomes.add(answer and answer["outcome"])
    assert {"succeeded", "failed"} <= outcomes and ("not-allowed" in outcomes) == (user == "viewer")


@in_cluster
async def test_an_unreachable_cluster_is_answered(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr("pyswarm.remote.resuming.MAX_OUTAGE", 0.0)
    for path, line in list_lines(cluster):
        words = [f"--host=unix://{tmp_path}/none.sock", *line.split()]
        result = await asyncio.to_thread(
            CliRunner().invoke, Program("pyswarm"), words, "a password that is long"
        )
        answer = read_answer(path, result)
        if path not in ("stack import", "compose check", "compose init"):  # they need no cluster
            assert (result.exit_code, answer["outcome"]) == (7, "unreachable"), line
