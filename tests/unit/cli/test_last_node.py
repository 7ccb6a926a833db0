"""Draining the last available node asks first, and `status` shows drained nodes."""

import asyncio

from pyswarm.objects import Cluster, Task
from pyswarm.rules.tasks.states import running
from tests.unit.cli_manager import at_terminal
from tests.unit.stack_releases import NODES, agents, pinned
from tests.unit.web_client import web_client_over

WARNING = "no other node is available"


async def test_only_the_last_drain_asks(tmp_path, monkeypatch):
    async def cli(*arguments, code=0):
        return (await asyncio.to_thread(ui.manager, *arguments, code=code)).output

    drain, (last, *others) = ("node", "update", "--availability", "drain"), NODES
    async with web_client_over(tmp_path, Cluster(id="c" * 25), *NODES, live=True) as ui:
        with agents(ui.manager):
            await cli("service", "create", "--mode", "global", "-d", "--no-resolve-image", pinned(1))
            ui.manager.wait_for(
                lambda view: any(task.node_id == last.id and running(task) for task in view.all(Task)) or None
            )
            for node in others:
                assert WARNING not in await cli(*drain, node.id)
            answer = await ui(
                "POST", f"/api/nodes/{last.id}/availability", {"availability": "drain"}, status=409
            )
            assert answer["unconfirmed"]
            with monkeypatch.context() as patch:
                at_terminal(patch)
                assert WARNING in await cli(*drain, last.id, code=130)
            assert WARNING in await cli(*drain, last.id)
            assert f"node {last.hostname_or_id}: Drained." in await cli("status")
