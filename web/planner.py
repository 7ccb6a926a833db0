"""Compute a deploy's plan in a short-lived child process. Planning imports networkx, which would permanently add 11 MiB
to the web server's memory.

The two processes exchange pickled data. That is safe, because this module runs at both ends of the pipe.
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
        output, _ = await process.communicate(given)
    if process.returncode:
        raise Unavailable(f"the process that computes the preview exited with code {process.returncode}")
    result = pickle.loads(output)
    if isinstance(result, str):
        raise Invalid(result)
    return result


def main() -> None:
    try:
        result = plan_stack(*pickle.load(sys.stdin.buffer))
    except Invalid as error:
        result = str(error)
    pickle.dump(result, sys.stdout.buffer)


if __name__ == "__main__":
    main()
