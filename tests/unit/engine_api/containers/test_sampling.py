"""`docker stats` asks a node about many containers at once."""

import asyncio

from engine_api.containers.sampling import sample
from pyswarm.client import Client
from pyswarm.objects import Cluster, Task, TaskState, TaskStatus
from tests.unit.leader import node
from tests.unit.rest_client import rest_over

RUNNING = TaskStatus(state=TaskState.RUNNING, container_id="c")
TASKS = [Task(id=f"t{number}", service_id="s", node_id="n1", status=RUNNING) for number in range(20)]


async def test_concurrent_samples_share_a_command(tmp_path):
    async with rest_over(tmp_path, Cluster(id="c"), node("n1"), *TASKS) as rest:
        played = rest.manager.played
        played.answers["task.stats-of"] = {task.id: {"task_id": task.id, "pids": 7} for task in TASKS}
        async with Client.local(tmp_path / "pyswarm.sock") as client:
            samples = await asyncio.gather(*(sample(client, task) for task in TASKS))
        assert [(each.node.id, each.stats.pids) for each in samples] == [("n1", 7)] * 20
        assert len(played.asked) == 2
        shown = await rest("GET", "/containers/t3/stats?stream=0&one-shot=1")
        assert shown["pids_stats"]["current"] == 7
