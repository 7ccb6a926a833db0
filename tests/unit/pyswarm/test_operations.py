"""Operations report events and return data, and print nothing."""

import pytest

from pyswarm.client import Client
from pyswarm.objects import Cluster, Node
from pyswarm.operations.draining import drain_node, wait_until_drained
from pyswarm.operations.events import RestartBegun, RestartSkipped
from pyswarm.operations.restarting import restart_services
from pyswarm.specs import ContainerSpec, RestartPolicy, ServiceMode, ServiceSpec, TaskSpec
from tests.unit.cli_manager import NODE, CliManager


@pytest.fixture
async def client(tmp_path, capsys):
    with CliManager(tmp_path, objects=[Node(id=NODE), Cluster(id="c")]):
        async with Client.local(tmp_path / "pyswarm.sock") as client:
            yield client
    assert capsys.readouterr().out == ""


async def create(client, name, kind="replicated"):
    task = TaskSpec(
        container=ContainerSpec(image="a:1"),
        restart=RestartPolicy(condition="none" if "job" in kind else "any"),
    )
    spec = ServiceSpec(name=name, mode=ServiceMode(kind=kind, replicas=1), task=task)
    return await client.create(spec, resolve_image="never")


async def test_a_restart_skips_jobs_and_continues_after_a_failure(client):
    gone, web = await create(client, "gone"), await create(client, "web")
    job = await create(client, "job", "replicated-job")
    await client.remove("service", gone.id)
    events = []
    result = await restart_services(client, [gone, web, job], events.append)
    assert events == [RestartSkipped(job), RestartBegun(web)]
    assert [service.spec.task.force_update for service in result.restarted] == [1]
    assert result.skipped == [job]
    assert [*result.failures] == ["gone"]


async def test_an_empty_node_drains_at_once(client):
    node, events = await client.get(Node, "self"), []
    assert not (await drain_node(client, node)).moves_volumes
    assert (await client.get(Node, node.id)).spec.availability == "drain"
    assert await wait_until_drained(client, node, events.append) == events == []
