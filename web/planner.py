"""A deploy's plan, made by a process that ends with it: networkx would stay in the page's server as 11 MiB.

Both ends of the pipes are this module, so nobody else writes what is unpickled.
"""

from __future__ import annotations

import asyncio
import pickle
import sys
from dataclasses import replace

from compose.convert import StackSpecs
from compose.plan import StackPlan, StackState, Versions, plan_stack
from pyswarm.concurrency import ending
from pyswarm.errors import Invalid, Unavailable

_TURN = asyncio.Lock()


async def plan(desired: StackSpecs, current: StackState, prune: bool, versions: Versions) -> StackPlan:
    """See `plan_stack`. One at a time."""
    given = pickle.dumps((replace(desired, warnings=(), builds=()), current, prune, versions))
    command, pipe = (sys.executable, "-P", "-m", __name__), asyncio.subprocess.PIPE
    async with (
        _TURN,
        ending(await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe)) as process,
    ):
        answer, _ = await process.communicate(given)
    if process.returncode:
        raise Unavailable(f"the process that makes the plan ended with code {process.returncode}")
    made = pickle.loads(answer)
    if isinstance(made, str):
        raise Invalid(made)
    return made


def main() -> None:
    try:
        made = plan_stack(*pickle.load(sys.stdin.buffer))
    except Invalid as error:
        made = str(error)
    pickle.dump(made, sys.stdout.buffer)


if __name__ == "__main__":
    main()
