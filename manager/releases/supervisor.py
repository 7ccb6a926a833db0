"""Watches each stack deploy (a revision) while it rolls out, and records whether it succeeded. Runs on the leader.

Everything that decides the outcome is in the store. So a new leader can continue a deploy, and no client has to stay
connected. The one exception is the timer that fails a rollout for lack of progress: it is kept in memory, and a new
leader restarts it.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from manager.auth.rbac import Access, access_of
from manager.core.controller import Controller, requested_by
from manager.core.factory import ObjectFactory
from manager.core.free_names import RemovalPending
from manager.core.planner import Transaction
from manager.core.state import View
from manager.images.inventory import Inventory
from manager.notifications import protection
from manager.releases import logs as release_logs
from manager.releases import steps
from manager.releases.outcome import Outcome, decide, list_tasks_to_ask, size
from manager.store import Deposed
from pyswarm.api import LogMessage, LogSection, LogsRequest
from pyswarm.errors import PyswarmError
from pyswarm.logs.batches import unpacked
from pyswarm.logs.bounded import BoundedLog
from pyswarm.objects import StackRevision, Task
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.services.convergence.deadline import ProgressDeadline
from pyswarm.rules.stacks.checkpoints import STEP, describe, is_at_checkpoint
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.transport.rpc import Peer, author_peer

log = logging.getLogger(__name__)

PERIOD = 1.0
"""Seconds between checks of the revisions in progress."""
RECONNECT_TIME = 10.0
"""Seconds in which the agents reach a new leader, and report the tasks that crashed while there was none."""
TASKS_PER_SECOND = 2_000
"""A stack with more tasks than this is checked less often, so that it cannot occupy the leader."""
LOG_LINES, LOG_BYTES, LOG_TIMEOUT = 30, 4096, 5.0
"""The most lines and bytes kept of a failed task's log, and the timeout in seconds for fetching a log."""

Logs = Callable[[LogsRequest, Peer], AsyncIterator[LogMessage]]


@dataclass(frozen=True, slots=True)
class _Step:
    """Identifies a revision's current step: one of its `pre_deploy` commands, or the rollout of its services."""

    revision_id: str
    state: str
    job: str
    applied_at: float


@dataclass(frozen=True, slots=True)
class _StepEnded:
    revision: StackRevision
    outcome: Outcome


@dataclass(frozen=True, slots=True)
class _RouteChecksDue:
    """The step has no outcome until the nodes have checked the routes of these tasks."""

    tasks: Sequence[Task]


@dataclass(slots=True)
class _Watch:
    """The timers for the current step of a stack's deploy."""

    step: _Step
    deadline: ProgressDeadline
    next_check: float = 0.0
    """The monotonic time of the next check."""


class RevisionSupervisor:
    def __init__(
        self,
        controller: Controller,
        factory: ObjectFactory,
        clock: Clock,
        logs: Logs,
        inventory: Inventory | None = None,
    ) -> None:
        self._inventory = inventory
        self._controller = controller
        self._factory = factory
        self._clock = clock
        self._logs = logs
        self._leading_since = clock.now()
        self._changed = asyncio.Event()
        self._watches: dict[str, _Watch] = {}
        """The timers of each stack's current revision, by stack name."""

    async def run(self) -> None:
        """Watch the stack deploys that are in progress, until cancelled."""
        with self._controller.on_change(
            lambda change: isinstance(change.after, StackRevision), self._changed.set
        ):
            while True:
                self._changed.clear()
                stacks = await self._controller.read(_deploying)
                self._watches = {name: each for name, each in self._watches.items() if name in stacks}
                await asyncio.gather(*(self._try_to_advance(stack) for stack in stacks))
                await (asyncio.sleep(PERIOD) if stacks else self._changed.wait())

    async def _try_to_advance(self, stack: str) -> None:
        """Log a stack's errors, so that they stop neither the other stacks nor the leader."""
        try:
            await self.advance(stack)
        except Deposed:
            raise
        except PyswarmError as error:
            log.warning("the history of stack %s could not be updated: %s", stack, error)
        except Exception:
            log.exception("the history of stack %s could not be updated", stack)

    async def advance(self, stack: str) -> None:
        """If the stack's running rollout or `pre_deploy` command has ended, record that and start the next step."""
        decision = await self._controller.read(partial(self._decide, stack))
        if isinstance(decision, _RouteChecksDue):
            await self._controller.submit(partial(_request_route_checks, decision.tasks))
        elif decision is not None:
            await self._end_step(decision.revision, decision.outcome)

    def _decide(self, stack: str, view: View) -> _StepEnded | _RouteChecksDue | None:
        """Return None if the stack has no revision in progress, or its step only needs more time."""
        revision = next(filter(in_progress, view.revisions(stack)), None)
        if revision is None:
            return None
        now, watch = self._clock.now(), self._watches.get(stack)
        if watch is None or watch.step != _step_of(revision):
            watch = self._watches[stack] = _Watch(_step_of(revision), ProgressDeadline(now))
        if self._clock.monotonic() < watch.next_check:
            return None
        watch.next_check = self._clock.monotonic() + size(view, revision) // TASKS_PER_SECOND
        outcome = decide(view, revision, now, watch.deadline)
        if outcome is None:
            tasks = list_tasks_to_ask(view, revision, now, watch.deadline)
            return _RouteChecksDue(tasks) if tasks else None
        is_success = outcome == Outcome()
        if is_success and self._may_miss_crashes(revision, now):
            return None
        return _StepEnded(revision, outcome)

    def _may_miss_crashes(self, revision: StackRevision, now: float) -> bool:
        """Return whether the rollout's tasks may have crashed while there was no leader, and still look healthy."""
        began_under_earlier_leader = 0 < revision.applied_at < self._leading_since
        # A clock that was set back must not hold the outcome up.
        agents_are_reconnecting = 0 <= now - self._leading_since < RECONNECT_TIME
        return began_under_earlier_leader and agents_are_reconnecting

    async def _end_step(self, revision: StackRevision, outcome: Outcome) -> None:
        output = await self._step_log(revision, outcome)
        conclude = partial(self._conclude, revision, outcome, output)
        # A failure may start a rollback, which needs its images.
        if outcome.failure is not None and self._inventory is not None:
            conclude = partial(conclude, lost_images=await self._inventory.lost_images(conclude))
        # A request may get here first, but this step is not its caller's. After a refusal, the next check retries.
        with requested_by(""), suppress(RemovalPending):
            await self._controller.submit(conclude)

    def _conclude(
        self,
        decided: StackRevision,
        outcome: Outcome,
        output: Sequence[LogSection],
        tx: Transaction,
        lost_images: Collection[str] = (),
    ) -> None:
        revision = tx.view.get(StackRevision, decided.id)
        if revision is None or _step_of(revision) != _step_of(decided):
            return  # another deploy or a cancellation came first
        # Without `--atomic`, only inherited changes are rolled back, with the permissions of their author.
        inherited = revision.guard
        owner = inherited if inherited and not revision.atomic else revision
        author = author_peer(owner.author, owner.author_id)
        for section in output:
            revision = release_logs.with_section(self._factory, revision, section)

        def read_access() -> Access:
            # A deployer's release was checked as a whole, and undoing it may lower only what it has raised.
            return replace(access_of(tx.view, author, tx.now).for_deploying(), held=None)

        steps.conclude(tx, self._factory, revision, outcome, read_access, lost_images)
        protection.report_openings(tx)

    async def _step_log(self, revision: StackRevision, outcome: Outcome) -> list[LogSection]:
        """Return the output of the step that has ended. The section that explains a failure comes last."""
        sections = [await self.command_log(revision)] if revision.state == "pre_deploy" else []
        task = await self._controller.read(lambda view: view.get(Task, outcome.task))
        # The output of the command's own task is in the first section.
        if task is not None and task.service_id != revision.job:
            text = await self.last_lines(task.id)
            sections.append(LogSection(phase="task", service=task.service_name, text=text))
        elif outcome.failure is not None and not sections:
            sections.append(LogSection(phase="task"))  # an earlier command's output does not explain it
        return sections

    async def output_keeper(self, stack: str) -> Callable[[Transaction], None]:
        """Fetch the output of a `pre_deploy` command before it is cancelled. Returns the change that stores it."""
        revisions = await self._controller.read(lambda view: view.revisions(stack))
        running = [revision for revision in revisions if revision.state == "pre_deploy"]
        logs_by_job = {revision.job: await self.command_log(revision) for revision in running}

        def keep(tx: Transaction) -> None:
            for revision in tx.view.revisions(stack):
                if revision.job in logs_by_job:
                    tx.put(release_logs.with_section(self._factory, revision, logs_by_job[revision.job]))

        return keep

    async def command_log(self, revision: StackRevision) -> LogSection:
        """Return what the revision's current `pre_deploy` command has printed, masked, or its checkpoint's outcome."""
        if is_at_checkpoint(revision):
            lines = describe(revision.stack, revision.checkpoint) if revision.checkpoint else ()
            return LogSection(phase="pre_deploy", service=STEP, text="".join(f"{line}\n" for line in lines))
        output = BoundedLog()
        try:
            async with asyncio.timeout(LOG_TIMEOUT):
                request = LogsRequest(services=(revision.job,), batches=True, masked=True)
                async for message in unpacked(self._logs(request, Peer("admin"))):
                    output.write(f"[{message.warning}]\n".encode() if message.warning else message.data)
        except TimeoutError:
            tasks = await self._controller.read(lambda view: list(view.tasks_of_service(revision.job)))
            output.write(b"\n[part of the log did not arrive in time]\n")
            output.write((await self.last_lines(tasks[0].id)).encode() if tasks else b"")
        except PyswarmError as error:
            output.write(f"[the log cannot be read: {error}]\n".encode())
        return LogSection(phase="pre_deploy", service=revision.pre_deploy[0], text=output.text)

    async def last_lines(self, task_id: str) -> str:
        """Return the end of a task's masked log; "" if its node does not answer."""
        data = b""
        with suppress(PyswarmError, TimeoutError):
            async with asyncio.timeout(LOG_TIMEOUT):
                request = LogsRequest(tasks=(task_id,), tail=LOG_LINES, masked=True)
                async for message in self._logs(request, Peer("admin")):
                    if not message.warning:
                        data = (data + message.data)[-LOG_BYTES:]
        text = data.decode(errors="replace")
        return text if text.endswith("\n") or not text else f"{text}\n"


def _request_route_checks(tasks: Sequence[Task], tx: Transaction) -> None:
    for task in filter(None, (tx.view.get(Task, task.id) for task in tasks)):
        tx.put(replace(task, asked_at=tx.now))


def _step_of(revision: StackRevision) -> _Step:
    return _Step(revision.id, revision.state, revision.job, revision.applied_at)


def _deploying(view: View) -> list[str]:
    return sorted({each.stack for each in view.all(StackRevision) if in_progress(each)})
