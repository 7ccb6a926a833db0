"""An update succeeds despite the managers' own changes since it was read, but conflicts with other users' changes."""

from dataclasses import replace

import pytest

from pyswarm.client import Client
from pyswarm.errors import Conflict
from pyswarm.objects import Cluster, Node, NodeDescription, NodeState, NodeStatus, Service, Volume
from pyswarm.specs import ContainerSpec, NodeSpec, ServiceSpec, TaskSpec, VolumeSpec
from tests.unit.cli_manager import CliManager


def web(**labels):
    return ServiceSpec(name="web", labels=labels, task=TaskSpec(container=ContainerSpec(image="web")))


def ready(name):
    return Node(
        id=name,
        spec=NodeSpec(name=name),
        description=NodeDescription(hostname=name),
        status=NodeStatus(state=NodeState.READY),
    )


OBJECTS = (
    Cluster(id="c1"),
    *map(ready, ("n1", "n2", "n3")),
    Service(id="s1", spec=web(v="2"), previous_spec=web(v="1")),
    Volume(id="v1", spec=VolumeSpec(name="data"), node_id="n1"),
)


@pytest.fixture
def manager(tmp_path):
    with CliManager(tmp_path, objects=OBJECTS) as found:
        yield found


def connect(manager):
    return Client.local(manager.run_dir / "pyswarm.sock")


async def test_a_node_can_be_promoted_after_its_certificate_changed(manager):
    async with connect(manager) as client:
        read = await client.get(Node, "n1")
        manager.note(read, certificate_serial="abc")
        written = await client.update(read, replace(read.spec, role="manager"))
        assert (written.spec.role, written.certificate_serial) == ("manager", "abc")


async def test_settings_can_be_updated_after_the_root_ca_changed(manager):
    async with connect(manager) as client:
        read = await client.get(Cluster, "")
        manager.note(read, root_ca=replace(read.root_ca, cert="another"))
        written = await client.update(read, replace(read.spec, task_history_limit=9))
        assert written.spec.task_history_limit == 9


async def test_another_users_change_to_a_spec_is_not_overwritten(manager):
    async with connect(manager) as client:
        read = await client.get(Node, "n1")
        await client.update(read, replace(read.spec, availability="drain"))
        with pytest.raises(Conflict, match="changed meanwhile"):
            await client.update(read, replace(read.spec, role="manager"))
        assert (await client.get(Node, "n1")).spec == replace(read.spec, availability="drain")


async def test_a_second_rollback_from_the_same_version_does_not_undo_the_first(manager):
    async with connect(manager) as client:
        read = await client.get(Service, "web")
        manager.note(read, previous_spec_version=7)
        assert (await client.rollback(read)).spec.labels == {"v": "1"}
        with pytest.raises(Conflict, match="changed meanwhile"):
            await client.rollback(read)
        assert (await client.get(Service, "web")).spec.labels == {"v": "1"}


@pytest.mark.parametrize("send", [Client.move, Client.bind])
async def test_a_volume_move_conflicts_only_with_another_users_move(manager, send):
    async with connect(manager) as client:
        read = await client.get(Volume, "data")
        manager.note(read, copy_trouble="no room for a copy")
        sent = await send(client, read, "n2")
        assert (sent.node_id, sent.move) != (read.node_id, read.move)
        with pytest.raises(Conflict, match="changed meanwhile"):
            await send(client, read, "n3")


async def test_amend_keeps_concurrent_changes(manager):
    async with connect(manager) as client:
        read = await client.get(Service, "web")
        await client.update(read, web(v="3"), resolve_image="never")
        written = await client.amend(read, lambda spec: replace(spec, stopped=True))
        assert (written.spec.labels, written.spec.stopped) == ({"v": "3"}, True)


async def test_a_conflict_that_is_not_about_the_version_is_raised(manager):
    async with connect(manager) as client:
        read = await client.get(Node, "n1")
        manager.note(read, certificate_serial="abc")
        with pytest.raises(Conflict, match="n2 already exists"):
            await client.update(read, replace(read.spec, name="n2"))
