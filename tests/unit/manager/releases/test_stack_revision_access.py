"""Who may see and restore a stack's revisions."""

import json
from dataclasses import replace

import pytest

from manager.images.holds import ImageHolds
from pyswarm.api import (
    KEPT_SECRET,
    AbandonDeployRequest,
    CancelReleaseRequest,
    GetRequest,
    GetRevisionRequest,
    ListRequest,
    Release,
    RevisionsRequest,
    RollbackStackRequest,
    SourceFile,
    StackSources,
)
from pyswarm.api.node_commands import PruneImages
from pyswarm.errors import Invalid, NotFound, PermissionDenied
from pyswarm.identity.one_off import one_off
from pyswarm.objects import Grant, Service
from pyswarm.specs import FileReference, SecretSpec
from pyswarm.transport.wire import to_bytes
from tests.unit.leader import SEAL
from tests.unit.manager.auth.rbac_cluster import IMAGE, ROOT, SHOP, cluster, of, service

FILES = (
    SourceFile(name=".env", data=b"PASSWORD=from-env"),
    SourceFile(name="key.txt", kind="secret", source="shop_key", data=b"from-secret"),
)
FIRST = GetRevisionRequest(stack="shop", number=1)


@pytest.fixture
async def shop():
    """A cluster with the first revision of the stack `shop`."""
    web = service(replicas=0, secrets=(FileReference(source_name="shop_key"),))
    web = replace(web, task=replace(web.task, registry_auth="from-login"))
    async with cluster() as c:
        secret = of("shop", "key", SecretSpec, data=b"from-secret")
        await c.deploy(
            ROOT, "shop", web, secrets=(secret,), release=Release(sources=StackSources(files=FILES))
        )
        yield c


async def stored(c):
    return await c.leader.controller.read(lambda view: view.revisions("shop"))


async def test_each_role_sees_only_what_it_may(shop):
    async def visible(peer, request=FIRST):
        data = to_bytes(await shop.api.get_revision(request, peer))
        data += to_bytes(await shop.api.revisions(RevisionsRequest(stack="shop"), peer))
        return [
            word for word in ("shop_web", "from-env", "from-secret", "from-login") if word.encode() in data
        ]

    viewer, operator = await shop.user("vic", Grant(role="viewer")), await shop.user("ann", SHOP)
    assert await visible(viewer) == ["shop_web"]
    assert await visible(operator) == await visible(ROOT) == ["shop_web", "from-env"]
    assert await visible(ROOT, replace(FIRST, secrets=True)) == ["shop_web", "from-env", "from-secret"]
    with pytest.raises(PermissionDenied, match="admin role"):
        await visible(operator, replace(FIRST, secrets=True))
    assert [each.content.startswith(SEAL) for each in await stored(shop)] == [True]


async def test_another_stacks_operator_sees_and_restores_nothing(shop):
    bob = await shop.user("bob", Grant(role="operator", stack="blog"))
    for stack in ("shop", ""):
        assert not (await shop.api.revisions(RevisionsRequest(stack=stack), bob)).revisions
    for request in (FIRST, GetRevisionRequest(stack="shop"), GetRevisionRequest(stack="")):
        with pytest.raises(NotFound):
            await shop.api.get_revision(request, bob)
    for peer in (bob, await shop.user("vic", Grant(role="viewer"))):
        with pytest.raises(PermissionDenied):
            await shop.api.rollback_stack(RollbackStackRequest(stack="shop", number=1, dry_run=True), peer)
        with pytest.raises(PermissionDenied):
            await shop.api.cancel_release(CancelReleaseRequest(stack="shop"), peer)
        with pytest.raises(PermissionDenied):
            await shop.api.abandon_deploy(AbandonDeployRequest(stack="shop"), peer)
    (first,) = await stored(shop)
    sizes = ListRequest(kind="service", by_stack=True)
    assert [len((await shop.api.list(sizes, peer)).stacks) for peer in (bob, ROOT)] == [0, 1]
    with pytest.raises(Invalid, match="unknown kind"):
        await shop.api.get(GetRequest(kind="revision", ref=first.id), bob)
    with pytest.raises(Invalid, match="unknown kind"):
        await shop.api.list(ListRequest(kind="revision"), bob)
    copied = of("blog", "key", SecretSpec, data=KEPT_SECRET + first.files[0].encode())
    with pytest.raises(Invalid, match="placeholder"):
        await shop.deploy(bob, "blog", service("blog"), secrets=(copied,))


async def test_only_operators_may_reveal_values(shop):
    request = GetRevisionRequest(stack="shop", reveal=True)
    assert (await shop.api.get_revision(request, await shop.user("ann", SHOP))).content.services
    with pytest.raises(PermissionDenied, match="requires the operator role"):
        await shop.api.get_revision(request, await shop.user("vic", Grant(role="viewer")))


async def test_a_rollback_grants_no_more_than_its_user_may(shop):
    ann = await shop.user("ann", SHOP)
    await shop.deploy(ROOT, "shop", service(replicas=0, privileged=True))
    await shop.deploy(ann, "shop", service(replicas=0))
    with pytest.raises(PermissionDenied, match="privileged"):
        await shop.api.rollback_stack(RollbackStackRequest(stack="shop", number=2), ann)
    await shop.api.rollback_stack(RollbackStackRequest(stack="shop", number=1), ann)
    assert [each.author for each in await stored(shop)] == ["root", "root", "ann", "ann"]


async def test_an_automatic_rollback_grants_no_more_than_its_author_may(shop):
    ann = await shop.user("ann", SHOP)
    await shop.deploy(ROOT, "shop", service(replicas=0, privileged=True))
    await shop.deploy(ann, "shop", service(), release=Release(atomic=True, timeout=1e-9))
    failed = (await shop.api.revisions(RevisionsRequest(stack="shop"), ann)).revisions[-1]
    assert (failed.number, failed.state, failed.rolled_back_by) == (3, "failed", 0)
    assert "privileged" in failed.rollback_refusal.text


async def test_a_deploy_that_waits_for_pre_deploy_is_authorized_at_once(shop):
    ann = await shop.user("ann", SHOP)
    with pytest.raises(PermissionDenied, match="privileged"):
        await shop.deploy(
            ann, "shop", replace(service(), pre_deploy=("true",)), service(name="b", privileged=True)
        )
    assert len(await stored(shop)) == 1


async def test_an_operator_cannot_give_a_privileged_service_a_pre_deploy_command(shop):
    """The managers would run it with the service's privileges at the next automatic image update."""
    ann, privileged = await shop.user("ann", SHOP), service(replicas=0, privileged=True)
    await shop.deploy(ROOT, "shop", privileged)
    found = await shop.leader.controller.read(lambda view: view.service_named("shop_web"))
    with pytest.raises(PermissionDenied, match="privileged"):
        await shop.update(ann, found, replace(found.spec, pre_deploy=("id",)))


async def test_a_one_off_gets_only_its_own_stacks_login(shop):
    async def login(peer, spec):
        id = (await shop.create(peer, service=spec)).id
        return await shop.leader.controller.read(lambda view: view.get(Service, id).spec.task.registry_auth)

    job = one_off(service(), "run", ())
    assert await login(await shop.user("ann", SHOP), job) == "from-login"
    foreign = replace(job, name="blog_run", labels={**job.labels, **service("blog").labels})
    with pytest.raises(PermissionDenied, match="one-off-of"):
        await login(await shop.user("bob", Grant(role="operator", stack="blog")), foreign)
    assert await login(await shop.user("cy", Grant(role="operator")), foreign) == ""


@pytest.mark.parametrize("name", ["../x", "/etc/x", "a//b", "", "a\0"])
async def test_a_file_name_cannot_leave_an_exports_directory(shop, name):
    release = Release(sources=StackSources(files=(SourceFile(name=name),)))
    with pytest.raises(Invalid, match="not a valid name"):
        await shop.deploy(ROOT, "shop", service(), release=release)


async def test_an_image_prune_keeps_the_images_of_revisions(shop):
    await shop.deploy(ROOT, "shop", service(image="new"))
    asked = PruneImages(all=True, keep=("other",)).command("")
    sent = await ImageHolds().add_to(asked, shop.leader.controller, bytes)
    assert json.loads(sent.args)["keep"] == ["new", "other", IMAGE]


async def test_an_image_update_keeps_the_files(shop):
    await shop.deploy(ROOT, "shop", service(image="new"), release=Release(trigger="image"))
    found = await shop.api.get_revision(replace(FIRST, number=2), ROOT)
    assert [each.name for each in found.content.sources.files] == [".env", "key.txt"]
