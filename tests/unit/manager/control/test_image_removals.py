"""No client removes the only copy of an image that a service names, unless its user accepts that."""

import asyncio
import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from pyswarm import __version__
from pyswarm.api import NodeReply
from pyswarm.api.node_commands import RemoveImages
from pyswarm.client import Client
from pyswarm.errors import NotFound, Unconfirmed
from pyswarm.objects import Cluster, NodeState
from pyswarm.remote.node_client import remove_images
from tests.unit.cli_manager import ScriptedStreams
from tests.unit.rest_client import rest_over
from tests.unit.stack_releases import NODES, pinned
from tests.unit.web_client import web_client_over

IMAGE, ID = pinned(1), "a" * 64
DIGEST = IMAGE.partition("@")[2]
HERE, THERE = (node.id for node in NODES[:2])
REFUSAL = "service web could not start again"


@pytest.fixture(autouse=True)
def stores(monkeypatch):
    """The nodes' image stores, which hold one image on the node HERE."""
    stores = SimpleNamespace(holders={HERE}, tags=["localhost/app:latest"], pulled=False, in_registry=False)
    stores.removals = []

    def answer(verb, node, references=(), needs_registry=False, **_):
        present = [name for name in references if node in stores.holders and name != "other"]
        match verb:
            case "image.identify":
                return dict.fromkeys(present, sorted([*stores.tags, DIGEST]))
            case "image.locate":
                return {
                    "present": present,
                    "local": [],
                    "by_users": [],
                    "pulled": present if stores.pulled else [],
                }
            case "image.describe" if stores.in_registry or (node in stores.holders and not needs_registry):
                return {}
            case "image.inspect":
                return {"Id": f"sha256:{ID}", "RepoTags": stores.tags}
            case "image.rm":
                stores.removals.append(node)
                stores.holders.discard(node)
                return []
        return None

    async def command(self, messages, peer):
        first = await anext(messages)
        result = answer(first.verb, first.node or self.node_id, **json.loads(first.args))
        await asyncio.sleep(0)
        failure = NodeReply.of_error(NotFound("not here"))
        yield failure if result is None else NodeReply(kind="result", text=json.dumps(result))

    monkeypatch.setattr(ScriptedStreams, "command", command)
    return stores


def create_service(manager, *options, image=IMAGE):
    for node in NODES:
        description = replace(node.description, engine_version=__version__)
        manager.note(node, description=description, status=replace(node.status, state=NodeState.READY))
    manager("service", "create", "-d", "--no-resolve-image", "--name", "web", *options, image)


@pytest.mark.parametrize("arguments", [["app"], [ID], ["--force", "app"], [IMAGE]])
def test_the_only_copy_needs_an_acceptance(swarm, stores, arguments):
    create_service(swarm, "--replicas", "0")
    refusal = " ".join(swarm("image", "rm", "--node", HERE, *arguments, code=1).stderr.split())
    assert REFUSAL in refusal and "--accept last-image-copy" in refusal
    assert not stores.removals
    swarm("image", "rm", "--node", HERE, "--accept", "last-image-copy", *arguments)
    assert stores.removals == [HERE]


@pytest.mark.parametrize(
    ("change", "name"),
    [
        ({"holders": {HERE, THERE}}, "app"),
        ({"pulled": True}, "app"),
        ({"tags": ["localhost/app:latest", "localhost/app:1"]}, "app"),
        ({}, "other"),
    ],
)
def test_a_removal_that_leaves_a_copy_needs_none(swarm, stores, change, name):
    vars(stores).update(change)
    create_service(swarm, "--replicas", "0")
    swarm("image", "rm", "--node", HERE, name)
    assert stores.removals == [HERE]


@pytest.mark.parametrize("in_registry", [False, True])
def test_only_the_registry_itself_shows_that_a_build_was_pushed(swarm, stores, in_registry):
    stores.in_registry, stores.holders = in_registry, {swarm.parts.info.node_id}
    create_service(swarm, "--replicas", "0", image=f"team/{IMAGE}")
    swarm("image", "rm", ID, code=0 if in_registry else 1)
    assert bool(stores.removals) is in_registry


def test_a_service_without_a_digest_needs_its_tag(swarm, stores):
    stores.tags.append("localhost/app:1")
    create_service(swarm, "--replicas", "0", image="app:1")
    assert REFUSAL in " ".join(swarm("image", "rm", "--node", HERE, "app:1", code=1).stderr.split())


def test_a_running_task_is_left_to_the_node_which_keeps_its_image(swarm, stores):
    swarm(
        "service",
        "create",
        "--no-resolve-image",
        "--name",
        "web",
        "--constraint",
        f"node.id=={HERE}",
        "--update-monitor",
        "1ms",
        IMAGE,
    )
    swarm("image", "rm", "--force", "--node", HERE, "app")
    assert stores.removals == [HERE]


def test_a_removal_from_all_nodes_keeps_the_last_copy(swarm, stores):
    stores.holders.add(THERE)
    create_service(swarm, "--replicas", "0")
    refusal = " ".join(swarm("image", "rm", "--all-nodes", "app", code=1).stderr.split())
    assert "--accept last-image-copy" in refusal
    assert len(stores.holders) == 1


async def test_two_removals_at_once_keep_a_copy(swarm, stores):
    stores.holders.add(THERE)
    await asyncio.to_thread(create_service, swarm, "--replicas", "0")
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        removals = (remove_images(client, RemoveImages(references=("app",)), node=id) for id in (HERE, THERE))
        outcomes = await asyncio.gather(*removals, return_exceptions=True)
    assert any(isinstance(outcome, Unconfirmed) for outcome in outcomes)
    assert stores.holders


async def test_the_web_ui_asks_about_an_untagged_image(tmp_path, stores):
    stores.tags.clear()
    async with web_client_over(tmp_path, Cluster(id="c" * 25), *NODES, live=True) as ui:
        await asyncio.to_thread(create_service, ui.manager, "--replicas", "0")
        path = f"/api/nodes/{HERE}/images?image={ID}"
        (risk,) = (await ui("DELETE", path, status=409))["risks"]
        assert REFUSAL in risk["text"] and not stores.removals
        await ui("DELETE", f"{path}&accepted={risk['id']}")
        assert stores.removals == [HERE]


async def test_dockers_client_is_told_the_command(tmp_path, stores):
    async with rest_over(tmp_path, Cluster(id="c" * 25), *NODES) as rest:
        stores.holders = {rest.manager.parts.info.node_id}
        await asyncio.to_thread(create_service, rest.manager, "--replicas", "0")
        answer = await rest("DELETE", "/images/app?force=1", status=409)
        assert "`pyswarm image rm --accept last-image-copy`" in answer["message"]
        assert not stores.removals
