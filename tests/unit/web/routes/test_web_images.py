"""The web UI's list of a node's images."""

from pyswarm.objects import Node, NodeState, NodeStatus, Service, Task, TaskState, TaskStatus
from pyswarm.specs import ContainerSpec, NodeSpec, ServiceMode, ServiceSpec, TaskSpec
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
        ui.manager.played.answers["image.identify"] = {
            "a": ["old"],
            f"api:1{OLD}": ["old"],
            "c": ["db"],
            "db": ["db"],
            "b": ["new"],
        }
        images = await ui("GET", "/api/nodes/n1/images")
    assert [image["other_nodes"] for image in images] == [["n2"], [], ["n3"]]


async def test_an_untagged_image_that_a_service_without_replicas_names_is_in_use(tmp_path):
    node = Node(id="n1", spec=NodeSpec(), status=NodeStatus(state=NodeState.READY))
    spec = ServiceSpec(name="api", task=task("n1", f"api:1{OLD}").spec, mode=ServiceMode(replicas=0))
    async with web_client_over(tmp_path, node, Service(id="s1", spec=spec)) as ui:
        ui.manager.played.answers |= {
            "image.ls": [{"Id": "sha256:aaa", "Size": 2048}, {"Id": "sha256:bbb"}],
            "image.identify": {"sha256:aaa": [OLD[1:]], f"api:1{OLD}": [OLD[1:]], "sha256:bbb": [NEW[1:]]},
            "image.locate": {"present": [f"api:1{OLD}"], "local": [f"api:1{OLD}"], "pulled": []},
        }
        assert [image["services"] for image in await ui("GET", "/api/nodes/n1/images")] == [["s1"], []]
        question = await ui("DELETE", "/api/nodes/n1/images?image=sha256:aaa", status=409)
    assert [(risk["name"], risk["refuses"]) for risk in question["risks"]] == [("last-image-copy", True)]
    assert question["effects"][0]["text"].startswith("Image `aaa` (2KiB on `n1`)")
    assert "image.rm" not in dict(ui.manager.played.asked)
