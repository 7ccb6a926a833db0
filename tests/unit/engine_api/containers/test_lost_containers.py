"""The containers of a node that is down."""

import asyncio
import time
from dataclasses import replace

from engine_api.events.to_json import messages, watched
from manager.dispatcher import records
from pyswarm.api import EventMessage, TaskStatusUpdate
from pyswarm.objects import Cluster, Service, Task, TaskState, TaskStatus
from pyswarm.specs import ServiceSpec, with_container
from tests.unit.cli_manager import NODE
from tests.unit.leader import peer
from tests.unit.rest_client import Rest, rest_over
from tests.unit.stack_releases import NODES, pinned


def actions(before: Task, after: Task) -> list[tuple[str, str | None]]:
    events = messages(EventMessage(action="update", kind="task"), after, watched(before))
    return [(event["Action"], event["Actor"]["Attributes"].get("exitCode")) for event in events]


async def running_counts(rest: Rest) -> set[int]:
    return {
        len(await rest("GET", "/containers/json")),
        len(await rest("GET", '/containers/json?filters={"status":["running"]}')),
        (await rest("GET", "/info"))["ContainersRunning"],
        (await rest("GET", "/metrics")).count("container_start_time_seconds{"),
        len((await asyncio.to_thread(rest.manager, "ps", "-q")).stdout.split()),
    }


async def test_a_container_has_exited_until_its_node_reports_it_again(tmp_path):
    node = replace(NODES[0], id=NODE)
    async with rest_over(tmp_path, Cluster(id="c" * 25), node, live=True) as rest:
        manager = rest.manager
        manager.played.answers["image.ls"] = []
        await asyncio.to_thread(manager, "service", "create", "-d", "--name", "web", pinned(1))
        (task,) = manager.objects(lambda view: list(view.tasks()))
        status = TaskStatus(
            state=TaskState.RUNNING, container_id=task.id, started_at=time.time(), health="healthy"
        )
        manager.report(task, status)
        assert await running_counts(rest) == {1}

        manager._call(lambda tx: records.mark_down(tx, NODE))
        assert await running_counts(rest) == {0}
        state = (await rest("GET", f"/containers/{task.id}/json"))["State"]
        assert (state["Status"], state["ExitCode"], state["Health"]["Status"]) == ("exited", 255, "unhealthy")
        lost = manager.objects(lambda view: view.get(Task, task.id))
        assert actions(replace(task, status=status), lost) == [("die", "255")]
        assert actions(lost, replace(lost, status=replace(status, state=TaskState.FAILED))) == []

        manager.note(node, status=node.status)
        manager._call(
            lambda tx: records.report(tx, [TaskStatusUpdate(task_id=task.id, status=status)], peer(NODE))
        )
        assert await running_counts(rest) == {1}
        assert actions(lost, replace(task, status=status)) == [("start", None)]


async def test_a_lost_standalone_container_is_not_discarded_as_a_stopped_one(tmp_path):
    service = Service(id="s" * 25, spec=ServiceSpec(name="lone", standalone="keep"))
    service = replace(service, spec=with_container(service.spec, image=pinned(1)))
    status = TaskStatus(state=TaskState.RUNNING, started_at=1.0, lost_at=2.0)
    task = Task(id="t" * 25, service_id=service.id, node_id=NODE, status=status)
    async with rest_over(tmp_path, service, task) as rest:
        await rest("POST", "/containers/lone/start", status=409)
        await rest("DELETE", "/containers/lone", status=409)
        assert not (await rest("POST", "/containers/prune"))["ContainersDeleted"]
        await rest("POST", "/containers/lone/stop", status=204)
        assert rest.manager.objects(lambda view: view.get(Service, service.id)).spec.stopped
