"""Image resolution during a deploy or update: logins, digests, and images that do not exist."""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace
from typing import Any

import pytest

from manager.images import lookup as image_lookup
from manager.images.lookup import Images
from pyswarm.api import DeployRequest, NodeCommand, NodeReply
from pyswarm.errors import Invalid, NotFound, PermissionDenied, PyswarmError, Unavailable
from pyswarm.images.access import is_withdrawn
from pyswarm.objects import ManagerStatus, NodeState, NodeStatus, Service, Task, TaskState
from pyswarm.specs import (
    ContainerSpec,
    Placement,
    Platform,
    ServiceSpec,
    TaskSpec,
    marked_as_built,
    with_container,
)
from pyswarm.transport.rpc import Peer
from tests.unit.leader import Leader, leading, node, task
from tests.unit.timing import DEADLINE

AUTH = "YWRhOnMzY3JldA=="
OLD, NEW = "sha256:" + "0" * 64, "sha256:" + "1" * 64


def web(image: str, auth: str = "") -> ServiceSpec:
    return ServiceSpec(name="web", task=TaskSpec(container=ContainerSpec(image=image), registry_auth=auth))


class Nodes:
    """Fake agents that have some images. For other images, the registry's response is `answer`."""

    def __init__(self, answer: str | PyswarmError, **local: str) -> None:
        self.answer = answer
        self.local = local
        self.extra: Mapping[str, Any] = {}
        self.asked: list[Mapping[str, Any]] = []

    async def __call__(self, messages: AsyncIterator[NodeCommand], peer: Peer) -> AsyncIterator[NodeReply]:
        command = await anext(messages)
        question = json.loads(command.args)
        self.asked.append(question)
        if command.verb == "image.inspect" and question["name"] in self.local.values():
            yield NodeReply(kind="result", text="{}")
        elif command.verb == "image.inspect":
            yield NodeReply(kind="error", text="no such image", error_class="NotFound")
        elif isinstance(self.answer, PyswarmError) and self.local.get(command.node) != "registry":
            yield NodeReply(kind="error", text=str(self.answer), error_class=type(self.answer).__name__)
        else:
            pinned = f"{question['reference']}@{NEW}"
            yield NodeReply(kind="result", text=json.dumps({"pinned": pinned, **self.extra}))


def ready(id: str) -> Any:
    return replace(node(id), status=NodeStatus(state=NodeState.READY))


async def pinned(leader: Leader, nodes: Nodes, image: str, *, keep: bool = False) -> tuple[str, list[str]]:
    specs, warnings = await Images(leader.controller, nodes).pinned([web(image)], "always", keep=keep)
    return specs[0].task.container.image, [warning.text for warning in warnings]


def running(state: TaskState = TaskState.RUNNING) -> Task:
    return task("t1", "n1", state, service_id="s1")


def service(image: str, auth: str = "") -> Service:
    return Service(id="s1", spec=web(image, auth))


async def test_a_deploy_without_a_login_keeps_the_stored_one() -> None:
    async with leading(objects=[service(f"reg.example/app:1@{OLD}", AUTH)]) as leader:

        async def deployed(image: str) -> str:
            request = DeployRequest(stack="web", services=(web(image),), resolve_image="never")
            await leader.control.deploy(request, Peer("admin"))
            found = await leader.controller.read(lambda view: view.get(Service, "s1"))
            assert found is not None and found.spec.task.container.image == image
            return found.spec.task.registry_auth

        assert await deployed("reg.example/app:2") == AUTH
        assert await deployed("other.example/app:2") == "", "a login is used only for its own registry"


async def test_the_login_is_used_to_look_the_image_up() -> None:
    async with leading(objects=[service("reg.example/app:1", AUTH), ready("n1")]) as leader:
        nodes = Nodes(NEW)
        assert await pinned(leader, nodes, "reg.example/app:2") == (f"reg.example/app:2@{NEW}", [])
        assert nodes.asked == [{"reference": "reg.example/app:2", "auth": AUTH}]


async def test_nothing_is_stopped_for_an_image_that_does_not_exist() -> None:
    missing = NotFound("registry has no image app:1.99")
    async with leading(objects=[service(f"app:1@{OLD}"), running(), ready("n1")]) as leader:
        with pytest.raises(
            Invalid, match=r"service web: registry has no image app:1\.99\nNothing was changed"
        ):
            await pinned(leader, Nodes(missing), "app:1.99")
        image, warnings = await pinned(leader, Nodes(missing, n1="app:1.99"), "app:1.99")
        assert (image, len(warnings)) == ("app:1.99", 1), "a node has the image"
        with pytest.raises(Invalid, match=r"no registry\n.* Try again when the registry is available"):
            await pinned(leader, Nodes(Unavailable("no registry")), "app:1.99")
        behind = Nodes(Unavailable("no registry"), n1="registry")
        assert (await pinned(leader, behind, "app:1.99"))[0] == "app:1.99", (
            "the task's node can reach the registry"
        )
        await leader.put(running(TaskState.FAILED))
        assert (await pinned(leader, Nodes(missing), "app:1.99"))[0] == "app:1.99", (
            "there is no running task to protect"
        )


async def test_a_silent_node_does_not_delay_an_image_that_another_node_has(monkeypatch) -> None:
    monkeypatch.setattr(image_lookup, "BUILT_TIMEOUT", 3600.0)
    answering = Nodes(NotFound("no such image"), n1="app:2")

    async def nodes(messages, peer):
        command = await anext(messages)
        if command.node == "n0":
            await asyncio.Event().wait()

        async def again():
            yield command

        async for reply in answering(again(), peer):
            yield reply

    async with leading(objects=[service(f"app:1@{OLD}"), running(), ready("n0"), ready("n1")]) as leader:
        async with asyncio.timeout(DEADLINE):
            assert (await pinned(leader, nodes, "app:2"))[0] == "app:2"


async def test_the_pinned_image_is_kept_if_its_tag_is_gone() -> None:
    async with leading(objects=[service(f"app:1@{OLD}"), running(), ready("n1")]) as leader:
        image, warnings = await pinned(leader, Nodes(NotFound("the tag is gone")), "app:1", keep=True)
        assert (image, len(warnings)) == (f"app:1@{OLD}", 1)
        assert await pinned(leader, Nodes(NEW), "app:1", keep=True) == (f"app:1@{NEW}", [])


def of_architecture(id: str, architecture: str) -> Any:
    machine = ready(id)
    return replace(
        machine,
        description=replace(machine.description, platform=Platform(os="linux", architecture=architecture)),
    )


async def test_an_image_that_no_node_can_run_is_refused() -> None:
    nodes = Nodes(NEW)
    nodes.extra = {"platforms": ["linux/arm64"]}
    async with leading(
        objects=[service(f"app:1@{OLD}"), running(), of_architecture("n1", "x86_64")]
    ) as leader:
        for each in await leader.controller.read(lambda view: list(view.nodes())):
            await leader.put(replace(each, description=of_architecture("", "x86_64").description))
        for image in ("app:2", f"app:2@{NEW}"):
            with pytest.raises(
                Invalid,
                match=r"app:2 is only available for linux/arm64\nNothing was changed.*nodes are linux/amd64",
            ):
                await pinned(leader, nodes, image)
        await leader.put(of_architecture("n2", "aarch64"))
        (spec,), _ = await Images(leader.controller, nodes).pinned([web("app:2")], "always")
        assert spec.task.placement.image_platforms == (Platform(os="linux", architecture="arm64"),)


async def test_the_platforms_stay_with_their_image() -> None:
    placement = Placement(image_platforms=(Platform(os="linux", architecture="arm64"),))
    old = web(f"app:1@{OLD}")
    old = replace(old, task=replace(old.task, placement=placement))
    async with leading(objects=[Service(id="s1", spec=old)]) as leader:
        images = Images(leader.controller, Nodes(Unavailable("no registry")))
        for resolve in ("always", "never"):
            assert await images.pinned([web(f"app:1@{OLD}")], resolve) == ([old], [])
            (spec,), _ = await images.pinned([with_container(old, image="app:2")], resolve)
            assert spec.task.placement.image_platforms == ()


async def test_a_nodes_warning_reaches_the_user() -> None:
    nodes = Nodes(NEW)
    nodes.extra = {"warning": "image app:1 may be out of date"}
    async with leading(objects=[ready("n1")]) as leader:
        assert await pinned(leader, nodes, "app:1") == (f"app:1@{NEW}", ["image app:1 may be out of date"])


@pytest.mark.parametrize(
    ("image", "built", "policy"), [("site:1", True, "build"), ("site:1", False, ""), ("ada/site:1", True, "")]
)
async def test_a_built_image_is_pulled_only_if_it_may_have_been_pushed(
    image: str, built: bool, policy: str
) -> None:
    async with leading(objects=[ready("n1")]) as leader:
        spec = marked_as_built(web(image), [image] if built else [])
        (result,), _ = await Images(leader.controller, Nodes(NEW)).pinned([spec], "always")
    assert result.task.pull_policy == policy
    assert with_container(result, image=f"nginx:1@{NEW}").task.pull_policy == ""


@pytest.mark.parametrize("name", ["site:1", "ada/site:1"])
def test_a_service_that_never_pulls_gets_its_built_image_from_other_nodes(name: str) -> None:
    spec = with_container(web(f"{name}@{NEW}"), pull_policy="never")
    assert marked_as_built(spec, [name]).task.pull_policy == "build"
    assert marked_as_built(spec, []).task.pull_policy == "never"


@pytest.mark.parametrize("resolve", ["always", "changed", "never"])
@pytest.mark.parametrize(
    ("name", "last_build", "planned"),
    [
        ("site:1", NEW, f"site:1@{NEW}"),
        ("site:1", NotFound("not built"), f"site:1@{OLD}"),
        ("site:2", NotFound("not built"), "site:2"),
        ("reg.example/site:2", NotFound("not built"), "reg.example/site:2"),
    ],
)
async def test_a_dry_run_asks_no_registry_for_an_image_that_the_deploy_builds(
    name, last_build, planned, resolve, monkeypatch
):
    async with leading(objects=[service(f"site:1@{OLD}"), running(), ready("n1")]) as leader:
        nodes = Nodes(last_build)
        monkeypatch.setattr(leader.parts.images, "_command", nodes)
        request = DeployRequest(
            stack="web", services=(web(name),), built_images=(name,), resolve_image=resolve, dry_run=True
        )
        response = await leader.control.deploy(request, Peer("admin"))
    assert nodes.asked and all(question.get("built") for question in nodes.asked)
    assert [action.image for action in response.actions if action.kind == "service"] == [planned]
    assert not response.warnings


async def test_a_dry_run_of_a_deploy_that_skips_its_builds_asks_the_registry(monkeypatch):
    async with leading(objects=[ready("n1")]) as leader:
        nodes = Nodes(NEW)
        monkeypatch.setattr(leader.parts.images, "_command", nodes)
        request = DeployRequest(
            stack="web", services=(web("site:1"),), built_images=("site:1",), dry_run=True
        )
        await leader.control.deploy(replace(request, skips_builds=True), Peer("admin"))
    assert [question.get("built", False) for question in nodes.asked] == [False]


async def test_pull_policy_always_warns_of_a_built_image() -> None:
    spec = ServiceSpec(name="web", task=TaskSpec(container=ContainerSpec(image="app", pull_policy="always")))
    async with leading(objects=[ready("n1")]) as leader:
        nodes = Nodes(NEW)
        nodes.extra = {"created": 1.0}
        _, (warning,) = await Images(leader.controller, nodes).pinned([spec], "always")
    assert "is not pulled" in warning.text


def answering(answer):
    """Return fake agents that reply with `answer(node id, question)`, where None means that there is no such image."""

    async def nodes(messages, peer):
        command = await anext(messages)
        if result := answer(command.node, json.loads(command.args)):
            yield NodeReply(kind="result", text=json.dumps(result))
        else:
            yield NodeReply(kind="error", text="no such image", error_class="NotFound")

    return nodes


@pytest.mark.parametrize(
    ("keep", "warning", "age", "build_age", "digest"),
    [
        (True, "outage", 2, None, OLD),
        (True, "outage", -2, None, NEW),
        (True, "outage", 2, 1, OLD),
        (True, "outage", 2, 3, NEW),
        (True, "", 2, 1, NEW),
        (False, "outage", 2, None, NEW),
    ],
)
async def test_only_a_deploy_whose_registry_fails_rejects_an_older_copy(
    keep, warning, age, build_age, digest
):
    deployed = Service(id="s1", spec=marked_as_built(web(f"app:1@{OLD}"), ["app:1"]))
    async with leading(objects=[deployed, ready("n1")]) as leader:
        stored = await leader.controller.read(lambda view: view.get(Service, "s1"))
        assert stored is not None
        copy = {"pinned": f"app:1@{NEW}", "warning": warning, "created": stored.meta.updated_at - age}
        build = build_age and {"created": stored.meta.updated_at - build_age}

        def answer(_, question):
            return copy if question.get("loaded") or not question.get("built") else build

        nodes = answering(answer)
        (spec,), _ = await Images(leader.controller, nodes).pinned([web("app:1")], "always", keep=keep)
    assert spec.task.container.image == f"app:1@{digest}"


@pytest.mark.parametrize(
    ("pulled_at", "policy", "source"), [(1, "", "build"), (3, "", "registry"), (3, "never", "pull")]
)
async def test_the_last_build_or_pull_on_any_manager_wins(pulled_at, policy, source):
    def answer(node_id, question):
        if node_id != "n2":
            return {"pinned": "app@build", "created": 2}
        if question.get("local"):
            return {"pinned": "app@pull", "created": pulled_at, "built": False}
        return None if question.get("built") else {"pinned": "app@registry", "created": 0}

    managers = [replace(ready(id), manager_status=ManagerStatus()) for id in ("n1", "n2")]
    async with leading(objects=managers) as leader:
        images = Images(leader.controller, answering(answer))
        (spec,), _ = await images.pinned([with_container(web("app"), pull_policy=policy)], "always")
    assert spec.task.container.image == f"app@{source}"


@pytest.mark.parametrize("state", [TaskState.RUNNING, TaskState.FAILED])
async def test_an_outage_leaves_no_automatic_deploy_without_a_digest(state: TaskState) -> None:
    async with leading(objects=[service(f"app:1@{OLD}"), running(state), ready("n1")]) as leader:

        async def pin(on_node: str) -> str:
            images = Images(leader.controller, Nodes(Unavailable("answered 503"), n1=on_node))
            [spec], _ = await images.pinned([web("app:2")], "always", keep=True, is_automatic=True)
            return spec.task.container.image

        assert await pin("registry") == f"app:2@{NEW}"
        with pytest.raises(Unavailable, match="answered 503"):
            await pin("app:2")


async def test_a_deploy_warns_of_a_rate_limit_that_only_downloads_meet() -> None:
    async with leading(objects=[ready("n1")]) as leader:
        nodes = Nodes(NEW)
        nodes.extra = {"rate_limit": "registry r answered 429"}
        image, [warning] = await pinned(leader, nodes, "app:1")
        assert image == f"app:1@{NEW}" and "answered 429" in warning


LIMITED = Unavailable("registry r answered 429")
PULLED = {"pinned": f"r.example/app:1@{OLD}", "created": 1.0}


def without_registry(leader_has, *, made_on=None, reaches_registry=None, error=LIMITED):
    """Return fake agents whose registry fails. n2 has the image, and with `leader_has` the leader's node too."""

    async def nodes(messages, peer):
        command = await anext(messages)
        question, has_image = json.loads(command.args), command.node == "n2" or leader_has
        if command.verb == "image.inspect" or question.get("built"):
            result = PULLED if (command.node == made_on if question.get("loaded") else has_image) else None
        elif command.node == reaches_registry:
            result = {"pinned": f"r.example/app:1@{NEW}", "created": 0}
        else:
            stale = {
                **PULLED,
                "warning": str(error),
                "is_gone": is_withdrawn(error, question.get("auth", "")),
            }
            result = stale if has_image else None
        if result:
            yield NodeReply(kind="result", text=json.dumps(result))
        else:
            yield NodeReply(kind="error", text=str(error), error_class=type(error).__name__)

    return nodes


@pytest.mark.parametrize("leader_has", [True, False])
@pytest.mark.parametrize("deployed", [PULLED["pinned"], "r.example/app:1", None])
async def test_a_failed_lookup_fails_a_request_only_for_an_image_from_the_registry(leader_has, deployed):
    objects = [ready("n1"), ready("n2"), *([service(deployed), running()] if deployed else [])]
    async with leading(objects=objects) as leader:

        async def digest(resolve="always", policy="", auth="", **situation):
            images = Images(leader.controller, without_registry(leader_has, **situation))
            wanted = with_container(web("r.example/app:1"), pull_policy=policy)
            wanted = replace(wanted, task=replace(wanted.task, registry_auth=auth))
            [spec], _ = await images.pinned([wanted], resolve, keep=True)
            return spec.task.container.image.partition("@")[2]

        for error in (LIMITED, PermissionDenied("the login has expired")):
            with pytest.raises(Invalid, match=f"service web: .*{error}\nNothing was changed"):
                await digest(error=error, auth="e30=")
        kept = OLD if leader_has or deployed == PULLED["pinned"] else ""
        assert await digest(reaches_registry="n2") == NEW
        assert await digest(made_on="n2") == kept
        assert await digest(error=NotFound("no such tag")) == kept
        assert await digest(error=PermissionDenied("the repository was withdrawn")) == kept
        assert await digest("changed") == kept
        assert await digest(policy="never") == kept
