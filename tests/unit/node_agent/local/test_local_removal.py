"""`pyswarm rm` without a manager, on real volumes."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock, create_autospec

import pytest

from node_agent.interfaces import Paths
from node_agent.local.control import LocalControl
from node_agent.local.reserve import Reserve
from node_agent.storage.task_storage import Storage
from node_agent.volumes import LocalVolume
from node_agent.worker import Worker
from pyswarm.api.local_agent import RemoveContainer
from pyswarm.clock import SystemClock
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.objects import Node, Task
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
    worker.unassigned.return_value = []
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
