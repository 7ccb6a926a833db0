"""The web UI's list of a node's images."""

from __future__ import annotations

from pyswarm.objects import Node, NodeState, NodeStatus, Task, TaskState, TaskStatus
from pyswarm.specs import ContainerSpec, NodeSpec, TaskSpec
from tests.unit.web_client import web_client_over

OLD, NEW = (f"@sha256:{digit * 64}" for digit in "12")


def task(node, image, state=TaskState.RUNNING):
    spec = TaskSpec(container=ContainerSpec(image=image))
    return Task(id=node + image[:3], node_id=node, spec=spec, status=TaskStatus(state=state))


async def test_an_image_names_the_other_nodes_that_run_it(tmp_path):
    node = Node(id="n1", spec=NodeSpec(), status=NodeStatus(state=NodeState.READY))
    tasks = (
        task("n1", "db"),
        task("n2", f"api:1{OLD}"),
        task("n3", "db"),
        task("n4", "db", TaskState.FAILED),
    )
    async with web_client_over(tmp_path, node, *tasks) as ui:
        ui.manager.played.answers["image.ls"] = [
            {"Id": "a", "RepoTags": [], "RepoDigests": [f"api{OLD}"]},
            {"Id": "b", "RepoTags": ["api:1"], "RepoDigests": [f"api{NEW}"]},
            {"Id": "c", "RepoTags": ["db:latest"]},
        ]
        images = await ui("GET", "/api/nodes/n1/images")
    assert [image["other_nodes"] for image in images] == [["n2"], [], ["n3"]]
