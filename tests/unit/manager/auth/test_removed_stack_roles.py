"""Only users with a role for a removed stack find it or purge it."""

from dataclasses import replace

import pytest

from pyswarm.api import RemoveRequest, RemoveStackRequest, RestorePointsRequest
from pyswarm.errors import PermissionDenied
from pyswarm.objects import Grant, Node, Volume
from pyswarm.specs import STACK_LABEL, VolumeSpec
from tests.unit.manager.auth.rbac_cluster import SHOP, cluster, service


async def test_a_neighbour_neither_sees_nor_purges_a_removed_stack():
    async with cluster() as leader:
        ann = await leader.user("ann", SHOP)
        bob = await leader.user("bob", Grant(role="operator", stack="blog"))
        purge = RemoveRequest(kind="stack", ref="shop", for_good=True)

        async def list_removed(peer) -> list[str]:
            listing = await leader.api.moments(RestorePointsRequest(stack=""), peer)
            return [point.stack for point in listing.restore_points]

        await leader.deploy(ann, "shop", service())
        await leader.api.remove_stack(RemoveStackRequest(stack="shop"), ann)
        with pytest.raises(PermissionDenied):
            await leader.api.remove(purge, bob)
        assert (await list_removed(ann), await list_removed(bob)) == (["shop"], [])
        await leader.api.remove(purge, ann)
        assert not await list_removed(ann)


async def test_an_operator_removes_and_restores_a_volume_that_an_administrator_has_named():
    volume = Volume(id="v", spec=VolumeSpec(name="plain", labels={STACK_LABEL: "shop"}), node_id="n")
    async with cluster(Node(id="n"), volume) as leader:
        ann = await leader.user("ann", SHOP)
        await leader.api.remove(RemoveRequest(kind="volume", ref="plain"), ann)
        assert (await leader.create(ann, volume=volume.spec)).spec.name == "plain"
        with pytest.raises(PermissionDenied):
            await leader.create(ann, volume=replace(volume.spec, name="other"))
