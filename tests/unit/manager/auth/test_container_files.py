"""A standalone container's files are open to those who may exec in it, whatever the client describes."""

import json
from dataclasses import replace

import pytest

from manager.auth.command_permissions import authorize
from manager.auth.rbac import Access
from pyswarm.api import NodeCommand
from pyswarm.errors import PermissionDenied
from pyswarm.objects import Grant, Task
from pyswarm.specs import Mount
from pyswarm.transport.packed_tasks import packed, unpacked
from tests.unit.manager.auth.rbac_cluster import ROOT, SHOP, cluster, service

BIND = (Mount(type="bind", source="/srv", target="/srv"),)


@pytest.mark.parametrize("verb", ["task.stat", "task.read", "task.write", "task.changes"])
async def test_only_the_stored_container_counts(verb):
    async with cluster() as c:
        plain = await c.create(ROOT, service=replace(service(), standalone="keep"))
        bound = await c.create(ROOT, service=replace(service(name="b", mounts=BIND), standalone="keep"))
        replicated = await c.create(ROOT, service=service(name="r"))

        async def send(grant, id, spec=plain.spec.task):
            described = packed(Task(id=id, layer=bound.id, spec=spec))
            command = NodeCommand(verb=verb, args=json.dumps({"container": described}))
            sent = await c.leader.controller.read(
                lambda view: authorize(Access(grants=(grant,)), view, command)
            )
            return unpacked(json.loads(sent.args)["container"])

        for grant in (SHOP, Grant(role="operator")):
            sent = await send(grant, plain.id, bound.spec.task)
            assert (sent.layer, sent.spec) == (plain.id, plain.spec.task)
        for grant in (Grant(role="viewer"), replace(SHOP, stack="blog")):
            with pytest.raises(PermissionDenied):
                await send(grant, plain.id)
        await c.leader.put(
            Task(id="earlier", service_id=plain.id, service_labels=plain.spec.labels, spec=bound.spec.task)
        )
        for id in (plain.id, bound.id, replicated.id, "missing"):
            with pytest.raises(PermissionDenied):
                await send(SHOP, id)
