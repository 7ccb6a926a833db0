"""Compute a deploy's plan in a short-lived process, because networkx would add 11 MiB to the server permanently.

Using pickle is safe here, because this module writes the data at both ends of the pipe.
"""

from __future__ import annotations

import asyncio
import pickle
import sys
from dataclasses import replace

from compose.convert import StackSpecs
from compose.plan import StackPlan, StackState, Versions, plan_stack
from pyswarm.errors import Invalid, Unavailable
from pyswarm.host.subprocesses import spawn

_LOCK = asyncio.Lock()


async def plan(desired: StackSpecs, current: StackState, prune: bool, versions: Versions) -> StackPlan:
    """Run `plan_stack` in a subprocess, one at a time."""
    given = pickle.dumps((replace(desired, warnings=(), builds=()), current, prune, versions))
    command = (sys.executable, "-P", "-m", __name__)
    async with _LOCK, spawn(*command, stdin=asyncio.subprocess.PIPE, stderr=None) as process:
        answer, _ = await process.communicate(given)
    if process.returncode:
        raise Unavailable(f"the process that computes the preview exited with code {process.returncode}")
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
