"""Volumes that a mount creates, and committed images, keep their source's stack."""

import json
from dataclasses import replace

import pytest

from manager.auth.rbac import Access
from manager.auth.visibility import filter_reply
from manager.images.lookup import Images
from manager.mounts.mounted_volumes import mounted_spec
from manager.mounts.volume_affinity import Homes
from pyswarm.api import NodeReply, SpecBox, UpdateRequest
from pyswarm.api.node_commands import ImageHistory, InspectImage, ListImages, ResolveImage
from pyswarm.errors import Invalid, NotFound, PermissionDenied
from pyswarm.identity.stack_names import stack_of
from pyswarm.images.visibility import VISIBLE_TO, is_visible
from pyswarm.objects import Grant, NodeState, NodeStatus, Service, Volume
from pyswarm.plumbing.message import own_fields
from pyswarm.specs import STACK_LABEL, Driver, Mount, PreStartHook, VolumeSpec, with_container
from tests.servicers import streamed
from tests.unit.leader import node, task
from tests.unit.manager.auth.rbac_cluster import ROOT, SHOP, cluster, service

pytestmark = pytest.mark.usefixtures("cheap_hashing")
UPLOADS = Mount(source="shop_uploads", target="/up")


async def stack_of_uploads(c) -> str:
    volume = await c.leader.controller.read(lambda view: view.by_name(Volume, "shop_uploads"))
    return stack_of(volume) if volume else ""


def node_with_uploads():
    plain = node("n1")
    return replace(plain, description=replace(plain.description, volumes=("shop_uploads",)))


@pytest.mark.parametrize("by_operator", [True, False])
async def test_a_mounted_volume_joins_the_stack_before_any_task(by_operator):
    async with cluster() as c:
        ann = await c.user("ann", SHOP)
        web = await c.create(ann, service=service(replicas=0))
        web = await c.update(ann if by_operator else ROOT, web, with_container(web.spec, mounts=(UPLOADS,)))
        assert await stack_of_uploads(c) == "shop"
        await c.update(ann, web, with_container(web.spec, env=("A=1",)))


async def test_an_administrators_mount_hands_over_no_existing_data():
    async with cluster(node_with_uploads()) as c:
        await c.create(ROOT, service=service(mounts=(UPLOADS,)))
        assert await stack_of_uploads(c) == ""


@pytest.mark.parametrize(("home", "stack"), [(node("n1"), "shop"), (node_with_uploads(), "")])
async def test_the_scheduler_records_only_a_new_volume_in_the_stack(home, stack):
    web = Service(id="s1", spec=service(mounts=(UPLOADS,)))
    placed = replace(task("t1", "n1"), spec=web.spec.task, service_labels=web.spec.labels)
    async with cluster(home, web) as c:
        [volume] = await c.leader.controller.read(lambda view: Homes(view).settle(placed))
    assert (stack_of(volume), volume.predates_record) == (stack, not stack)


async def test_a_volume_that_another_stack_mounts_is_not_taken():
    async with cluster() as c:
        await c.create(ROOT, service=service("blog", mounts=(UPLOADS,)))
        await c.create(ROOT, ("foreign-volume-written",), service=service(mounts=(UPLOADS,)))
        assert await stack_of_uploads(c) == ""


async def test_each_of_a_mounts_volume_settings_is_inherited_or_listed():
    mount = replace(
        UPLOADS, volume_labels={"a": "b"}, volume_driver=Driver(name="local", options={"o": "ro"})
    )
    async with cluster() as c:
        spec = await c.leader.controller.read(lambda view: mounted_spec(view, mount, "shop"))
    assert spec == VolumeSpec(
        name=mount.source, labels={"a": "b", STACK_LABEL: "shop"}, driver=mount.volume_driver
    )
    settings = {field.name for field in own_fields(Mount) if field.name.startswith("volume_")}
    assert settings - {"volume_labels", "volume_driver"} == {"volume_no_copy", "volume_subpath"}


async def test_only_a_cluster_wide_user_hands_a_volume_over():
    async with cluster() as c:
        ann = await c.user("ann", SHOP)
        volume = await c.create(ROOT, volume=VolumeSpec(name="shop_uploads"))

        async def update(peer, **changes):
            spec = SpecBox(volume=replace(volume.spec, **changes))
            await c.api.update(UpdateRequest(kind="volume", id=volume.id, spec=spec), peer)

        with pytest.raises((PermissionDenied, NotFound)):
            await update(ann, labels={STACK_LABEL: "shop"})
        with pytest.raises(Invalid, match="only its labels"):
            await update(ROOT, copies=2)
        await update(ROOT, labels={STACK_LABEL: "shop"})
        assert await stack_of_uploads(c) == "shop"


# ------------------------------------------------------------------------------------ images


@pytest.mark.parametrize(
    ("value", "visible"), [(None, True), ("*", True), ("blog, shop", True), ("blog", False), ("", False)]
)
def test_the_label_lists_an_images_stacks(value, visible):
    assert is_visible({} if value is None else {VISIBLE_TO: value}, ["shop"]) == visible


@pytest.fixture
def snapshot(monkeypatch):
    """Give every node the image `snapshot`, committed in the stack `blog`."""

    async def ask_node(self, node_id, request, seconds):
        if request == InspectImage(name="snapshot"):
            return {"Config": {"Labels": {VISIBLE_TO: "blog"}}}
        return NotFound("no such image")

    monkeypatch.setattr(Images, "ask_node", ask_node)


@pytest.mark.parametrize(
    "use",
    [
        {"image": "snapshot"},
        {"mounts": (Mount(type="image", source="snapshot", target="/m"),)},
        {"pre_start": (PreStartHook(image="snapshot"),)},
    ],
)
async def test_another_stack_cannot_use_a_committed_image(snapshot, use):
    async with cluster(replace(node("n1"), status=NodeStatus(state=NodeState.READY))) as c:
        ann, bob = await c.user("ann", SHOP), await c.user("bob", Grant(role="operator", stack="blog"))
        with pytest.raises(PermissionDenied, match="committed outside stack shop"):
            await c.create(ann, service=service(**use))
        with pytest.raises(PermissionDenied, match="committed outside stack shop"):
            await c.deploy(ann, "shop", service(**use))
        await c.create(bob, service=service("blog", **use))
        web = await c.create(ROOT, service=service(**use))
        await c.update(ann, web, with_container(web.spec, env=("A=1",)))


@pytest.mark.parametrize(
    "request_",
    [InspectImage(name="snapshot"), ImageHistory(name="snapshot"), ResolveImage(reference="snapshot")],
)
async def test_another_stack_cannot_read_a_committed_image(snapshot, request_):
    async with cluster(node("n1")) as c:
        ann = await c.user("ann", SHOP)
        with pytest.raises(NotFound, match="snapshot"):
            await anext(c.api.command(streamed(request_.command("n1")), ann))


async def test_another_stack_cannot_list_a_committed_image():
    rows = [{"Id": "1", "Labels": {VISIBLE_TO: "blog"}}, {"Id": "2", "Labels": {}}]
    reply = NodeReply(kind="result", text=json.dumps(rows))
    async with cluster() as c:
        ann = Access(name="ann", grants=(SHOP,))
        shown = await c.leader.controller.read(lambda view: filter_reply(ann, view, ListImages.verb, reply))
    assert json.loads(shown.text) == rows[1:]
