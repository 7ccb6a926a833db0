"""The leader sends a repository's builds to a sandbox, and tracks the steps of every build."""

import asyncio
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace

import pytest

from node_agent.sandbox import bases
from pyswarm.api import AnswerMessage, BuildStep, Empty
from pyswarm.api.node_commands import BuildImage, BuildInSandbox, read
from pyswarm.errors import Conflict, Invalid, PermissionDenied
from pyswarm.objects import GitSettings, GitSource, Grant
from pyswarm.plumbing.concurrency import run_concurrently
from tests.archives import tar_of
from tests.servicers import streamed
from tests.unit.build_events import event, reply_of
from tests.unit.leader import node
from tests.unit.manager.auth.rbac_cluster import ROOT, SHOP, cluster, service
from tests.unit.timing import DEADLINE

BUILD = BuildImage(context="-", tags=("example.test/shop:1",), stack="shop")
BASE = BuildStep(id=1, position="1/2", instruction="FROM scratch")
MAKE = BuildStep(id=2, position="2/2", instruction="RUN make")
OUTPUT = (
    event("started", BASE),
    event("output", BASE, "copying"),
    event("done", BASE),
    event("started", MAKE),
    event("output", MAKE, "cc main.c"),
    event("output", MAKE, ""),
)


@asynccontextmanager
async def building(c, request: BuildImage, peer=ROOT):
    """Yield the command that the node receives, while its build stands at the end of OUTPUT."""
    received = []

    async def agent() -> None:
        async for demand in c.leader.broker.listen("m1"):

            async def replies(demand=demand):
                yield AnswerMessage(demand_id=demand.id)
                for each in OUTPUT:
                    yield AnswerMessage(reply=reply_of(each))
                await asyncio.Event().wait()

            received.append(demand.command)
            async for _ in c.leader.broker.answer("m1", replies()):
                pass

    async with (
        run_concurrently(agent()),
        aclosing(c.api.command(streamed(request.command()), peer)) as replies,
    ):
        await asyncio.sleep(0)  # the agent starts to listen
        for _ in OUTPUT:
            await anext(replies)
        yield received[0]


@pytest.fixture
async def shop():
    trusted = GitSource(id="trusted", settings=GitSettings(privileged=True))
    async with cluster(node("m1"), GitSource(id="shop"), GitSource(id="blog"), trusted) as c:
        yield c


async def test_an_administrators_repository_builds_in_a_sandbox_of_its_own(shop):
    owners = set()
    for stack in ("shop", "blog"):
        async with building(shop, replace(BUILD, stack=stack)) as command:
            assert command.verb == BuildInSandbox.verb
            sent = read(BuildInSandbox, command.args)
            assert sent.tags == BUILD.tags and sent.supplied_bases and sent.owner.isalnum()
            owners.add(sent.owner)
    assert len(owners) == 2


@pytest.mark.parametrize("stack", ["trusted", ""])
async def test_a_privileged_repository_builds_like_its_administrator(shop, stack):
    async with building(shop, replace(BUILD, stack=stack)) as command:
        assert (command.verb, command.args) == (BuildImage.verb, replace(BUILD, stack=stack).arguments())


async def test_an_operators_repository_does_not_get_the_nodes_images(shop):
    ann = await shop.user("ann", SHOP, Grant(role="operator", stack="blog"))
    async with building(shop, replace(BUILD, tags=("shop-web",)), ann) as command:
        sent = read(BuildInSandbox, command.args)
        assert (sent.own_stacks, sent.supplied_bases) == (("shop",), False)
        assert sent.owner != ann.node_id  # that sandbox has the builds of her other stacks


@pytest.mark.parametrize(
    ("change", "error", "text"),
    [
        ({"tags": ("docker.io/library/agent",)}, PermissionDenied, "outside its stack runs that image"),
        ({"tags": ("cache",)}, PermissionDenied, "outside its stack runs that image"),
        ({"tags": ("ops-next",)}, PermissionDenied, "named after another stack"),
        ({"mirror": "m"}, Invalid, "as an archive"),
        ({"stack": "gone"}, Conflict, "disconnected"),
    ],
)
async def test_a_repositorys_build_is_refused(shop, change, error, text):
    await shop.deploy(ROOT, "ops", service("ops", replicas=0, image="agent:latest", privileged=True))
    await shop.deploy(ROOT, "news", service("news", replicas=0, image="cache:latest"))
    with pytest.raises(error, match=text):
        async with building(shop, replace(BUILD, **change)):
            pass


async def test_the_current_step_is_shown_to_those_who_may_view_the_stack(shop):
    async def steps(peer):
        return [
            (each.image, each.step, each.last_line) for each in (await shop.api.builds(Empty(), peer)).builds
        ]

    ann, bob = await shop.user("ann", SHOP), await shop.user("bob", Grant(role="operator", stack="blog"))
    async with building(shop, BUILD):
        assert await steps(ROOT) == await steps(ann) == [(BUILD.tags[0], "STEP 2/2: RUN make", "cc main.c")]
        assert not await steps(bob)
    async with building(shop, BuildImage(context="-", tags=("blog-web",)), bob):
        assert [len(await steps(peer)) for peer in (ROOT, ann, bob)] == [1, 0, 1]
    async with asyncio.timeout(DEADLINE):
        while await steps(ROOT):  # noqa: ASYNC110 - nothing announces the end of a build
            await asyncio.sleep(0.01)


def test_the_base_images_are_read_from_the_dockerfile_in_the_archive(tmp_path):
    text = b"ARG BASE=one\nFROM $BASE\nCOPY --from=tools /x /\n"
    (tmp_path / "context").write_bytes(tar_of({"Dockerfile": text}))
    assert bases.referenced_images(replace(BUILD, args={"BASE": "two"}), tmp_path / "context") == [
        "two",
        "tools",
    ]
    assert bases.referenced_images(replace(BUILD, dockerfile="other"), tmp_path / "context") == []
    assert bases.referenced_images(BUILD, tmp_path / "a context behind a URL has no archive") == []
