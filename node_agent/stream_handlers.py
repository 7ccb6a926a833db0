"""Handlers for the managers' stream requests (`Demand`): task logs, exec and node commands."""

import contextlib
import logging
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from dataclasses import dataclass

from node_agent.commands.run import Commands
from node_agent.interfaces import ExecInput, ExecRequest, RuntimePort
from pyswarm.api import (
    AnswerInput,
    AnswerMessage,
    Demand,
    ExecOutputMessage,
    ExecStart,
    LogMessage,
    LogsRequest,
    NodeCommand,
    NodeReply,
)
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.plumbing.concurrency import within

log = logging.getLogger(__name__)

HANG_UP_GRACE = 3.0
"""Seconds from SIGHUP to SIGKILL for a container that has lost its terminal."""


@dataclass(eq=False, repr=False)
class StreamHandlers:
    """Serves the managers' requests for task logs, exec and node commands on this node."""

    _runtime: RuntimePort
    log: Callable[[LogsRequest], AsyncGenerator[LogMessage]]
    _commands: Commands
    _added_groups: Callable[[str], tuple[str, ...]] = lambda task_id: ()
    """Returns the supplementary groups in a task's spec."""

    async def answer(
        self, demand: Demand, inputs: AsyncIterator[AnswerInput]
    ) -> AsyncIterator[AnswerMessage]:
        try:
            if demand.logs is not None:
                async with contextlib.aclosing(self.log(demand.logs)) as messages:
                    async for message in messages:
                        yield AnswerMessage(log=message)
            elif demand.exec is not None:
                serve = self._attach if demand.exec.attach else self._exec
                async for event in serve(demand.exec, inputs):
                    yield AnswerMessage(exec=event)
            elif demand.command is not None:
                async for reply in self._commands.run(demand.command, _commands(inputs)):
                    yield AnswerMessage(reply=reply)
        except PyswarmError as error:
            yield failure(error)
        except Exception as error:  # an unexpected error fails only this request, not the agent
            log.exception("a manager's request for logs, exec or a node command failed unexpectedly")
            yield failure(PyswarmError(f"{type(error).__name__}: {error}"))

    # ------------------------------------------------------------------------------ exec

    async def _attach(
        self, start: ExecStart, inputs: AsyncIterator[AnswerInput]
    ) -> AsyncIterator[ExecOutputMessage]:
        events = await self._runtime.attach(
            start.task, rows=start.rows, cols=start.cols, inputs=_exec_inputs(inputs), stdin=start.stdin
        )
        exited_or_detached = False
        try:
            async for kind, data in events:
                exited_or_detached = kind == "exit"
                yield ExecOutputMessage(kind=kind, data=data)
        finally:
            if start.hang_up and not exited_or_detached:
                await self._hang_up(start.task)

    async def _hang_up(self, task_id: str) -> None:
        """End a container. SIGHUP alone is not enough, because process 1 ignores signals that it does not handle."""
        with contextlib.suppress(NotFound):
            await self._runtime.kill(task_id, "SIGHUP")
            if not await within(HANG_UP_GRACE, self._runtime.wait(task_id)):
                await self._runtime.kill(task_id, "SIGKILL")

    async def _exec(
        self, start: ExecStart, inputs: AsyncIterator[AnswerInput]
    ) -> AsyncIterator[ExecOutputMessage]:
        request = ExecRequest(
            argv=start.argv,
            env=start.env,
            user=start.user,
            groups=self._added_groups(start.task),
            working_dir=start.working_dir,
            tty=start.tty,
            stdin=start.stdin,
            privileged=start.privileged,
            rows=start.rows,
            cols=start.cols,
        )
        events = await self._runtime.exec(start.task, request, _exec_inputs(inputs))
        async for kind, data in events:
            yield ExecOutputMessage(kind=kind, data=data)


def failure(error: PyswarmError) -> AnswerMessage:
    return AnswerMessage(reply=NodeReply.of_error(error))


async def _exec_inputs(inputs: AsyncIterator[AnswerInput]) -> AsyncIterator[ExecInput]:
    async for item in inputs:
        if item.exec is not None and item.exec.kind != "start":
            yield (item.exec.kind, item.exec.data)


async def _commands(inputs: AsyncIterator[AnswerInput]) -> AsyncIterator[NodeCommand]:
    async for item in inputs:
        if item.command is not None:
            yield item.command
