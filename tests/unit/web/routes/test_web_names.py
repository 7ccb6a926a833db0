"""Names that a form must refuse, and a redirect that names another domain."""

import asyncio
from dataclasses import replace

from tests.unit.stack_releases import NODES, service, specs, write
from tests.unit.web_client import web_client_over


async def test_a_new_name_may_have_a_space_only_for_a_network(tmp_path):
    old = replace(NODES[0], spec=replace(NODES[0].spec, labels={"old name": ""}))
    async with web_client_over(tmp_path, old) as ui:
        await asyncio.to_thread(ui.manager, "network", "create", "my net")
        for name in (" net", "my\nnet", "my/net", "my;net"):
            await asyncio.to_thread(ui.manager, "network", "create", name, code=1)
        update = ("node", "update", old.id, "--label-add")
        assert (
            "invalid label name" in (await asyncio.to_thread(ui.manager, *update, "zone: eu", code=1)).stderr
        )
        await asyncio.to_thread(ui.manager, *update, "zone=eu")


async def test_a_redirect_follows_its_renamed_target(tmp_path, project):
    domains = [{"host": "a.test", "port": 80}, {"host": "www.a.test", "redirect": "a.test"}]
    write(project, {"web": service(**{"x-pyswarm": {"domains": domains}})})
    async with web_client_over(tmp_path, *NODES, live=True) as ui:
        await asyncio.to_thread(ui.manager, "network", "create", "--ingress", "ingress")
        await asyncio.to_thread(ui.manager, "stack", "deploy", "-d", "shop")
        await ui("PUT", "/api/services/shop_web/domains?address=a.test", {"address": "b.test", "port": 80})
        assert [route.redirect for route in specs(ui.manager)["shop_web"].domains] == ["", "https://b.test"]
