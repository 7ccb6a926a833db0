"""Explains a build that failed for lack of memory."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

from node_agent.runtime import kernel_log
from node_agent.threads import in_thread
from pyswarm.errors import Fatal, Invalid, reworded
from pyswarm.host import oom_score

MEMORY_ADVICE = (
    "Add swap or memory to the node, or build the image on another machine and push it to a registry"
)
NODE_RAN_OUT = f"The node ran out of memory, and builds are killed before services. {MEMORY_ADVICE}"
_AT_LIMIT = (
    "The build ran out of memory: a step may use three quarters of the node's and all of its swap, unless "
    f"`pyswarm image build` sets other limits. {MEMORY_ADVICE}"
)


@asynccontextmanager
async def explaining_oom_kills(cgroup: str = "/") -> AsyncGenerator[None]:
    """Add the cause to the block's error if the kernel has killed a build's process meanwhile.

    `cgroup` has the step's memory limit, if there is one. crun puts the processes into a child of it."""
    with kernel_log.new_records() as records:
        try:
            yield
        except (Invalid, Fatal) as error:
            for kill in reversed(await in_thread(kernel_log.oom_kills, records)):
                if kill.score == oom_score.BUILD:
                    cause = NODE_RAN_OUT if kill.came_from_above(cgroup) else _AT_LIMIT
                    text = f"{error}\n{cause}"
                    raise (reworded(error, text) if isinstance(error, Invalid) else Invalid(text)) from error
            raise
