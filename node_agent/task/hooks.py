"""Lifecycle hooks (`post_start`, `pre_stop`): commands that run in a container after its start and before its stop."""

import asyncio
import logging
from collections.abc import AsyncIterator

from node_agent.interfaces import ExecInput, ExecRequest, Exit, ImageConfig, added_groups
from node_agent.redis.logins import list_logins
from node_agent.redis.saving import save_servers
from node_agent.task import lifecycle
from node_agent.task.assigned import AssignedTask
from node_agent.task.context import NodeContext
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.identity.workloads import COMPOSE, workload_of
from pyswarm.objects import Reason
from pyswarm.objects.tasks import HookResult
from pyswarm.specs import Hook
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_log = logging.getLogger(__name__)


class Hooks:
    """Runs hooks in one task's container, each for at most `WorkerOptions.hook_timeout`. Their output is masked."""

    def __init__(self, context: NodeContext, assigned: AssignedTask) -> None:
        self._assigned, self._dependencies = assigned, context.dependencies
        self._runtime, self._timeout = context.runtime, context.options.hook_timeout
        self._clock = context.clock

    async def post_start(self) -> Reason | None:
        """Run the post_start hooks until one fails, and return that failure."""
        for number, hook in enumerate(self._assigned.task.spec.container.post_start):
            if error := await self._run_and_report(hook, f"post_start[{number}]"):
                return reason(Code.HOOK_FAILED, detail=error)
        if self._assigned.status.awaits_post_start:
            self._assigned.set_status(self._assigned.status.state, awaits_post_start=False)
        return None

    async def pre_stop(self, waiter: asyncio.Future[Exit]) -> None:
        """Run the pre_stop hooks while the container is alive. A failing hook does not prevent the stop."""
        for number, hook in enumerate(self._assigned.task.spec.container.pre_stop):
            if not waiter.done() and (error := await self._run_and_report(hook, f"pre_stop[{number}]")):
                _log.warning("task %s: stopping it despite a failed hook: %s", self._assigned.id, error)

    async def run(self, hook: Hook, where: str) -> str:
        """Run a hook in the container. Returns an error message, or "" on success."""
        return (await self._execute(hook, where)).error

    async def flush(self, image: ImageConfig | None) -> float | None:
        """Have the container's Redis save, as a `before` hook would; see `save_servers`. Raises Invalid or NotFound."""
        task, image = self._assigned.task, image or ImageConfig(id="", digest="")
        pids = self._runtime.processes(task.id)
        try:
            return await save_servers(
                pids, lambda root: list_logins(root, task.spec.container, image), self._clock
            )
        except Invalid as error:
            raise Invalid(
                f"Redis in {task.service_name} did not save, so the copy has its older file: {error}. "
                "You can also start it with `--appendonly yes`, or save it in the volume's `before` command"
            ) from None

    async def _run_and_report(self, hook: Hook, where: str) -> str:
        result = await self._execute(hook, where)
        if (
            workload_of(self._assigned.task) is COMPOSE
        ):  # no other client shows it, and the managers would store it
            self._assigned.record_hook(result)
        return result.error

    async def _execute(self, hook: Hook, where: str) -> HookResult:
        request = ExecRequest(
            argv=hook.command,
            env=hook.env,
            user=hook.user,
            groups=added_groups(self._assigned.task),
            working_dir=hook.working_dir,
            privileged=hook.privileged,
        )
        output, code = b"", 0
        masker = self._dependencies.masker_for(self._assigned.task)
        try:
            async with asyncio.timeout(self._timeout):
                async for kind, data in await self._runtime.exec(self._assigned.id, request, _no_input()):
                    if kind == "exit":
                        code = int(data)
                    else:
                        output = masker.mask(output + data)[-lifecycle.OUTPUT_LIMIT :]
        except TimeoutError:
            return HookResult(name=where, error=f"{where} took longer than {self._timeout:g} s")
        except (PyswarmError, OSError) as error:
            return HookResult(name=where, error=f"{where}: {error}")
        text = output.decode(errors="replace")
        excerpt = " ".join(text.split())[:200]
        if code and not excerpt and lifecycle.stopping(self._assigned.task.desired_state):
            excerpt = "its container was being stopped"
        failure = f"{where} exited with code {code}: {excerpt}".removesuffix(": ") if code else ""
        return HookResult(name=where, exit_code=code, error=failure, output=text)


async def _no_input() -> AsyncIterator[ExecInput]:
    return
    yield ("eof", b"")
