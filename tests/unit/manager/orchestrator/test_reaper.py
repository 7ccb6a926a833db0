"""Standalone containers that are removed when their task exits (`docker run --rm`)."""

from __future__ import annotations

from dataclasses import replace
from typing import Literal

import pytest

from manager.orchestrator.reaper import LINGER, TaskReaper
from pyswarm.objects import Service, Task, TaskState, TaskStatus
from pyswarm.specs import ServiceSpec
from tests.unit.rounds import Rounds


@pytest.mark.parametrize(("standalone", "left"), [("remove", 0), ("keep", 1)])
def test_the_container_stays_briefly_after_it_exits(standalone: Literal["keep", "remove"], left: int) -> None:
    cluster = Rounds(TaskReaper())
    service = Service(id="s1", spec=ServiceSpec(name="once", standalone=standalone))
    task = Task(id="t1", service_id="s1", slot=1, status=TaskStatus(state=TaskState.RUNNING))
    cluster.put(service, task)
    cluster.advance(10 * LINGER)
    assert len(list(cluster.view.services())) == 1, "the service stays while its task runs"
    ended = TaskStatus(state=TaskState.COMPLETE, timestamp=cluster.now, finished_at=cluster.now, exit_code=0)
    cluster.put(replace(task, status=ended))
    cluster.advance(LINGER / 2)
    assert len(list(cluster.view.services())) == 1, "a client may still wait for the exit code"
    cluster.advance(LINGER)
    assert len(list(cluster.view.services())) == left
    assert len(list(cluster.view.tasks())) == left
