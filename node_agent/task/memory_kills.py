"""Reports the processes that the kernel kills for lack of memory while their container keeps running."""

import asyncio

from node_agent.task.assigned import AssignedTask
from node_agent.task.context import NodeContext
from pyswarm.plumbing.clock import in_step
from pyswarm.rules.tasks.restarts import REPEATED_KILLS

PERIOD = 5.0


async def watch(context: NodeContext, assigned: AssignedTask) -> None:
    while True:
        await asyncio.sleep(in_step(PERIOD))
        count, status = await context.runtime.memory_kills(assigned.id), assigned.status
        if count > status.memory_kills:
            new = [context.clock.now()] * min(count - status.memory_kills, REPEATED_KILLS)
            times = (*status.memory_killed_at, *new)[-REPEATED_KILLS:]
            assigned.note(memory_kills=count, memory_killed_at=times, oom_killed=True)
        elif count < status.memory_kills:  # a restart in place has given the container a new cgroup
            assigned.note(memory_kills=0, memory_killed_at=(), oom_killed=False)
