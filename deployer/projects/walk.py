"""The concurrent walk of a project's dependency graph, which all commands share."""

import asyncio
from collections.abc import Awaitable, Callable

from deployer.projects.observed import Order
from pyswarm.plumbing.concurrency import run_all


async def walk(order: Order, visit: Callable[[str], Awaitable[None]]) -> None:
    """Visit each service by id, as soon as those before it are done. The first failure cancels the other visits."""
    done = {id: asyncio.Event() for id in order}

    async def take_turn(id: str) -> None:
        for earlier in order[id]:
            await done[earlier].wait()
        await visit(id)
        done[id].set()

    await run_all(map(take_turn, order))
