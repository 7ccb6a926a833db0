"""In a cluster of amd64 and arm64 nodes, a service runs only where its image can, and the plan says so."""

import hashlib
import json
from dataclasses import replace

import pytest

from pyswarm.api import NodeReply
from pyswarm.client import Client
from pyswarm.objects import Cluster, NodeState, NodeStatus, TaskState
from pyswarm.specs import Platform
from tests.unit.cli_manager import ScriptedStreams
from tests.unit.stack_releases import NODES, QUICK, running, write

ARCHITECTURES = {"intel": "amd64", "intel2": "amd64", "pi": "arm64"}
SKIPS_PI = "service shop_web does not run on pi (linux/arm64), because its image is only for linux/amd64"


def machine(name: str, role: str):
    platform = Platform(os="linux", architecture={"amd64": "x86_64", "arm64": "aarch64"}[ARCHITECTURES[name]])
    return replace(
        NODES[0],
        id=name,
        role=role,
        manager_status=NODES[0].manager_status if role == "manager" else None,
        spec=replace(NODES[0].spec, role=role),
        description=replace(NODES[0].description, hostname=name, platform=platform),
    )


@pytest.fixture
def roles():
    return {"intel": "manager", "pi": "worker"}


@pytest.fixture
def swarm(tmp_path, project, monkeypatch, roles):
    """Agents that build for the requested platform or their own. The registry's image `both` is for both."""
    info, command = Client.info, ScriptedStreams.command
    built = {}

    async def own_info(client):
        return replace(await info(client), node_id=manager.connected)

    async def agent(streams, messages, peer):
        first = await anext(messages)
        request, answers = json.loads(first.args), streams.played.answers
        if first.verb == "image.resolve":
            name = request["reference"].partition("@")[0]
            found = {"both:latest": ("sha256:" + "b" * 64, ["linux/amd64", "linux/arm64"]), **built}.get(name)
            if found:
                answer = {"pinned": f"{name}@{found[0]}", "platforms": found[1], "created": 0}
                yield NodeReply(kind="result", text=json.dumps(answer))
                return
        if first.verb == "image.build":
            manager.builder = first.node
            platforms = request.get("platforms") or [f"linux/{ARCHITECTURES[first.node]}"]
            digest = "sha256:" + hashlib.sha256(f"{first.node} {platforms}".encode()).hexdigest()
            built["app:latest"] = digest, platforms
            answers[first.verb] = {"id": digest, "digests": {"app:latest": digest}}
        answers["path.probe"] = {}

        async def again():
            yield first
            async for message in messages:
                yield message

        async for reply in command(streams, again(), peer):
            yield reply

    monkeypatch.setattr(Client, "info", own_info)
    monkeypatch.setattr(ScriptedStreams, "command", agent)
    (project / "Dockerfile").write_text("FROM scratch\n")
    with running(
        tmp_path / "run", Cluster(id="c" * 25), *(machine(*pair) for pair in roles.items())
    ) as manager:
        manager.connected = "intel"
        yield manager


def web(project, deploy=None, **keys):
    write(project, {"web": {"image": "app", "build": ".", **keys, "deploy": {**QUICK, **(deploy or {})}}})


def stack(swarm, *arguments, **options) -> str:
    return swarm("stack", *arguments, "-c", "compose.yml", "shop", **options).output


def nodes_with_tasks(swarm) -> set[str]:
    tasks = swarm.objects(lambda view: list(view.tasks()))
    return {task.node_id for task in tasks if task.desired_state <= TaskState.RUNNING}


@pytest.mark.parametrize("deploy", [{"replicas": 3}, {"mode": "global"}], ids=["replicated", "global"])
def test_a_built_service_runs_on_the_build_nodes_platform_and_every_plan_says_so(swarm, project, deploy):
    web(project, deploy)
    assert stack(swarm, "plan").count(SKIPS_PI) == 1, "before the first build"
    assert stack(swarm, "deploy", "--timeout", "60s").count(SKIPS_PI) == 1
    assert nodes_with_tasks(swarm) == {"intel"}
    assert stack(swarm, "plan", "--detailed-exitcode").count(SKIPS_PI) == 1
    assert SKIPS_PI[1:] in " ".join(swarm("why", "shop_web").output.split())


def test_a_global_job_does_not_wait_for_nodes_of_another_platform(swarm, project):
    write(project, {"web": {"image": "app", "build": ".", "deploy": {"mode": "global-job"}}})
    stack(swarm, "deploy", "--timeout", "60s")
    assert {task.node_id for task in swarm.objects(lambda view: list(view.tasks()))} == {"intel"}


@pytest.mark.parametrize(
    ("keys", "node", "warns"),
    [
        ({"platform": "linux/amd64"}, "intel", False),
        ({"deploy": {"placement": {"constraints": ["node.platform.arch==amd64"]}}}, "intel", False),
        ({"platform": "linux/arm64"}, "pi", False),
        ({"build": {"context": ".", "platforms": ["linux/arm64"]}}, "pi", True),
        ({"build": {"context": ".", "platforms": ["linux/amd64", "linux/arm64"]}}, "intel", True),
    ],
)
def test_the_file_chooses_the_platform(swarm, project, keys, node, warns):
    web(project, **{**keys, "deploy": {"mode": "global", **keys.get("deploy", {})}})
    assert ("does not run on" in stack(swarm, "plan")) == warns
    assert ("does not run on" in stack(swarm, "deploy", "--timeout", "60s")) == warns
    assert nodes_with_tasks(swarm) == {node}


@pytest.mark.parametrize("deploy", [{"replicas": 2}, {"mode": "global"}], ids=["replicated", "global"])
def test_tasks_follow_a_change_of_platform_alone(swarm, project, deploy):
    for keys, nodes in [({}, {"intel", "pi"}), ({"platform": "linux/arm64"}, {"pi"})]:
        write(project, {"web": {"image": "both", **keys, "deploy": {**QUICK, **deploy}}})
        assert "does not run on" not in stack(swarm, "deploy", "--timeout", "60s")
        assert nodes_with_tasks(swarm) == nodes


def test_a_service_that_must_run_where_its_image_cannot_is_refused(swarm, project):
    web(project, {"placement": {"constraints": ["node.hostname==pi"]}})
    assert "needs a linux/amd64 node, but the nodes that it may use are linux/arm64" in stack(swarm, "plan")
    assert "only available for linux/amd64" in stack(swarm, "deploy", "--timeout", "60s", code=1)
    assert nodes_with_tasks(swarm) == set()


def test_a_new_directory_is_created_on_a_node_that_can_run_the_build(swarm, project):
    web(project, build={"context": ".", "platforms": ["linux/arm64"]}, volumes=["/srv/shop:/data"])
    assert "/srv/shop is created on pi" in stack(swarm, "plan")


@pytest.mark.parametrize("roles", [dict.fromkeys(ARCHITECTURES, "manager")])
class TestWithSeveralManagers:
    def test_a_manager_of_the_requested_platform_builds(self, swarm, project):
        web(project, platform="linux/arm64/v8")
        assert "building on pi, which is arm64" in stack(swarm, "deploy")
        assert "is up to date" in stack(swarm, "deploy")
        assert swarm.builder == "pi"

    def test_the_images_keep_their_platform_when_the_build_node_is_down(self, swarm, project):
        web(project)
        stack(swarm, "deploy")
        swarm.note(machine("intel", "manager"), status=NodeStatus(state=NodeState.DOWN))
        swarm.connected = "pi"
        assert "is down: building on intel2, which is amd64" in stack(swarm, "deploy")
        assert nodes_with_tasks(swarm) == {"intel2"}
