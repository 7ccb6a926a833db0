"""Lifecycle hooks (`post_start`, `pre_stop`): commands that run in a container after its start and before its stop."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from node_agent.interfaces import ExecInput, ExecRequest, RuntimePort
from node_agent.task import lifecycle
from pyswarm.errors import PyswarmError
from pyswarm.specs import Hook


async def run(
    runtime: RuntimePort, task_id: str, hook: Hook, where: str, timeout: float, groups: tuple[str, ...] = ()
) -> str:
    """Run a lifecycle hook in the container. Returns an error message, or "" on success."""
    request = ExecRequest(
        argv=hook.command,
        env=hook.env,
        user=hook.user,
        groups=groups,
        working_dir=hook.working_dir,
        privileged=hook.privileged,
    )
    output, code = b"", 0
    try:
        async with asyncio.timeout(timeout):
            async for kind, data in await runtime.exec(task_id, request, _no_input()):
                if kind == "exit":
                    code = int(data)
                else:
                    output = (output + data)[-lifecycle.OUTPUT_LIMIT :]
    except TimeoutError:
        return f"{where} took longer than {timeout:g} s"
    except (PyswarmError, OSError) as error:
        return f"{where}: {error}"
    excerpt = " ".join(output.decode(errors="replace").split())[:200]
    return f"{where} exited with code {code}: {excerpt}" if code else ""


async def _no_input() -> AsyncIterator[ExecInput]:
    return
    yield ("eof", b"")
