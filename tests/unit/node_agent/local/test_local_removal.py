"""`pyswarm rm` and `volume prune` without a manager, on real volumes."""

import asyncio
from contextlib import nullcontext
from pathlib import Path
from unittest.mock import Mock, create_autospec

import pytest

from cli import local_agent
from node_agent.command_exchange import on
from node_agent.commands.run import Commands
from node_agent.disk_reserve import Reserve
from node_agent.interfaces import Paths
from node_agent.local.control import LocalControl
from node_agent.task.controls import TaskControls
from node_agent.task.leftovers import Leftovers
from node_agent.task_storage.storage import Storage
from node_agent.volumes.store import LocalVolume
from node_agent.worker import Worker
from pyswarm.api.local_agent import RemoveContainer
from pyswarm.api.node_commands import ListVolumes, PruneVolumes
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.errors import Conflict, Unavailable
from pyswarm.objects import Node, Task
from pyswarm.operations.volumes import deletion as volume_deletion
from pyswarm.plumbing.clock import SystemClock
from pyswarm.remote import node_client
from pyswarm.specs import ContainerSpec, Mount, TaskSpec


@pytest.mark.parametrize(
    ("volumes", "left"), [(False, {"own", "named", "other"}), (True, {"named", "other"})]
)
async def test_anonymous_volumes_are_removed_on_request(
    tmp_path: Path, volumes: bool, left: set[str]
) -> None:
    paths, anonymous = Paths(state=tmp_path, run=tmp_path / "run"), {ANONYMOUS: ""}
    storage = Storage(paths, Node(id="node"), SystemClock())
    for name in ("own", "named", "other"):
        storage.uses.create(LocalVolume(name=name, labels={} if name == "named" else anonymous))
    storage.uses.note("task", ["own", "named"])
    mounts = Mount(source="own", target="/a", volume_labels=anonymous), Mount(source="named", target="/b")
    worker = create_autospec(Worker, instance=True)
    worker.leftovers = create_autospec(Leftovers, instance=True)
    worker.controls = TaskControls({})
    worker.leftovers.unassigned.return_value = []
    worker.tasks.return_value = {
        "task": Task(id="task", spec=TaskSpec(container=ContainerSpec(mounts=mounts)))
    }
    control = LocalControl(
        config=Mock(session_file=tmp_path / "absent"),
        node=Node(id="node"),
        worker=worker,
        storage=storage,
        reserve=Reserve(paths, worker, lambda: "worker"),
        streams=Mock(),
        commands=Mock(),
        path_reports=Mock(),
    )
    await control._delete(RemoveContainer(name="task", force=True, volumes=volumes), Mock())
    assert {use.volume.name for use in storage.uses.list()} == left


async def test_a_worker_prunes_no_volume_because_a_service_may_name_it(tmp_path: Path) -> None:
    paths, config = Paths(state=tmp_path, run=tmp_path / "run"), Mock(run=tmp_path, session_file=tmp_path)
    storage, worker = Storage(paths, Node(id="node"), SystemClock()), Mock(tasks=dict)
    storage.uses.create(LocalVolume(name="idle"))

    async def rows(*_: object) -> list[dict[str, object]]:
        return [{"Name": "idle", "Labels": {}}]

    control = LocalControl(
        config=config,
        node=Node(id="node"),
        worker=worker,
        storage=storage,
        reserve=Reserve(paths, worker, lambda: "worker"),
        streams=Mock(),
        commands=Commands(on(ListVolumes, rows)),
        path_reports=Mock(),
    )
    async with asyncio.TaskGroup() as group:
        serving = group.create_task(control.serve())
        await asyncio.sleep(0)
        async with local_agent.connect(config) as client:
            everything = Mock(takes=lambda *_: True)
            plan = await volume_deletion.plan_prune(client, everything, named=True)
            assert not await volume_deletion.carry_out(client, plan, nullcontext)
            with pytest.raises(Unavailable, match="needs a manager"):
                await node_client.ask(client, PruneVolumes(all=True))
            with pytest.raises(Conflict, match="connected to the managers"):
                await client.remove("volume", "idle", force=True)
        serving.cancel()
