"""Waits for a revision: its `pre_deploy` commands, its services, and an automatic rollback.

Only the leader decides the outcome, so a command cannot disagree with the stack's history."""

import asyncio
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace

from deployer import events
from deployer.pre_deploy import follow_commands
from pyswarm.api import DeployResponse
from pyswarm.errors import PyswarmError
from pyswarm.identity.stack_names import stack_filter, stack_of
from pyswarm.next_steps import advised, join_advice
from pyswarm.objects import StackRevision
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.remote import releases
from pyswarm.remote.wait import (
    NotConverged,
    kill_warnings,
    lagging_lines,
    port_advice,
    report_progress,
    warnings,
)
from pyswarm.rules.services.convergence.causes import Cause, recorded_cause, reported_as
from pyswarm.rules.services.convergence.progress import Progress, assess
from pyswarm.rules.stacks.checkpoints import data_hint
from pyswarm.rules.stacks.failed_releases import advice_for, rollback_hint, skip_hint, summarize_failure
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.rules.tasks.up_to_date import Known
lazy from pyswarm.client import Client

QUIET_TIME = 5.0
"""Seconds for which a converged stack's domain may fail before the user is told why the wait goes on."""


@dataclass(frozen=True, slots=True)
class Rollout:
    """Reports the progress of a deploy that the managers have accepted. Its waits raise NotConverged."""

    client: Client
    on_event: events.Listener
    timeout: float | None = None

    async def announce(self, stack: str, response: DeployResponse) -> None:
        """Report the deploy's changes, unless they still wait for `pre_deploy` commands."""
        if response.stack_revision is not None and response.stack_revision.state == "pre_deploy":
            return
        self.on_event(events.Applied(stack, response.actions, response.dns_records))
        if all(action.action == "unchanged" for action in response.actions):
            return
        with suppress(PyswarmError):  # the deploy has been accepted, even if the nodes cannot be listed
            for node in await self.client.nodes():
                for finding in (f for f in node.description.findings if f.severe):
                    problem = f"{finding.text}: {finding.remedy}"
                    self.on_event(
                        events.Notice(f"{node.description.hostname} accepts no new tasks: {problem}")
                    )

    async def wait(self, response: DeployResponse) -> None:
        if response.stack_revision is not None:  # a deploy without services has no revision
            await self.follow(response.stack_revision, response)

    async def follow(self, revision: StackRevision, response: DeployResponse | None = None) -> None:
        """Wait for the revision's outcome, and for its automatic rollback. If `pre_deploy` commands hold back the
        changes in `response`, they are reported afterwards."""
        progress = _ProgressEvents(self.on_event, revision.working_routes)
        async with self._time_limit(revision, progress):
            revision = await self._outcome(await self._pre_deploy(revision, response), progress)
        if revision.state != "succeeded":
            raise (await self._failure(revision, progress.latest)).of(revision)

    async def follow_edit(self, revision: StackRevision, waited: float) -> None:
        """Wait for the outcome of an edit whose service has converged, which took `waited` seconds of the timeout.

        A later change that supersedes or shares the revision ends the wait, and answers for the outcome."""
        progress = _ProgressEvents(self.on_event, revision.working_routes)

        def is_over(latest: StackRevision) -> bool:
            return not in_progress(latest) or latest.applied_at != revision.applied_at

        async with (
            self._time_limit(revision, progress, waited),
            run_concurrently(self._report(revision, progress)),
        ):
            ended = await releases.until(self.client, revision.stack, revision.number, is_over)
        if ended.state == "failed" and ended.applied_at == revision.applied_at:
            raise await self._failure(ended, progress.latest)

    @asynccontextmanager
    async def _time_limit(
        self, revision: StackRevision, progress: _ProgressEvents, waited: float = 0.0
    ) -> AsyncGenerator[None]:
        """End the block at the timeout, with an error that says what the revision still waits for."""
        leader_keeps_time = revision.atomic and revision.timeout == self.timeout
        timeout = self.timeout if in_progress(revision) and not leader_keeps_time else None
        try:
            with events.if_interrupted(self.on_event, continues(revision.stack)):
                async with asyncio.timeout(None if timeout is None else timeout - waited):
                    yield
        except TimeoutError:
            headline = (
                f"revision {revision.number} of stack {revision.stack} has not converged after {timeout:g} s"
            )
            next_steps = (
                *progress.list_broken_routes(),
                *port_advice(progress.latest),
                continues(revision.stack),
            )
            full, brief = (
                join_advice("\n", (headline, *lagging_lines(progress.latest, brief=brief), *next_steps))
                for brief in (False, True)
            )
            raise NotConverged(full).abridged(brief).of(revision) from None

    async def _pre_deploy(self, revision: StackRevision, response: DeployResponse | None) -> StackRevision:
        ended = await follow_commands(self.client, revision, self.on_event)
        if response is not None and revision.state == "pre_deploy" and ended.applied_at:
            await self.announce(ended.stack, replace(response, stack_revision=ended))
        return ended

    async def _outcome(self, revision: StackRevision, progress: _ProgressEvents) -> StackRevision:
        """Report progress until the leader has recorded the revision's outcome."""
        if not revision.applied_at:
            return revision
        ended = revision
        if revision.state != "succeeded":
            async with run_concurrently(self._report(revision, progress)):
                ended = await releases.outcome(self.client, revision.stack, revision.number)
        succeeded = ended.state == "succeeded"
        if not progress.latest or (succeeded and any(each.verdict != "stable" for each in progress.latest)):
            with suppress(PyswarmError):  # the watch trails the leader, whose outcome stands in any case
                services = await assess_stack(self.client, ended.stack)
                progress.show([service for service in services if service.name in ended.services], 0.0)
        if succeeded:
            progress.finish(progress.latest)
        elif cause := recorded_cause(ended):
            progress.add(cause)
        return ended

    async def _report(self, revision: StackRevision, progress: _ProgressEvents) -> None:
        with suppress(PyswarmError):
            ids = await self._service_ids(revision.stack, revision.services)
            await report_progress(
                self.client, ids, SystemClock(), progress, self.timeout or revision.timeout or None
            )

    async def _failure(self, revision: StackRevision, services: Sequence[Progress]) -> NotConverged:
        """Return the error of a revision that did not succeed, once its automatic rollback has ended."""
        stack, history = revision.stack, list[StackRevision]()
        with suppress(PyswarmError):
            history += await self.client.revisions(stack)
        if revision.state == "superseded":
            successor = next((r.number for r in history if r.number > revision.number), revision.number + 1)
            return NotConverged(
                t"revision {revision.number} of stack {stack} was replaced by revision {successor} before it had "
                t"converged: see `pyswarm stack history {stack}`"
            )
        causes = [cause for service in services for cause in service.causes]
        if revision.rolled_back_by:
            with events.if_interrupted(self.on_event, "The managers continue the rollback."):
                services, ending = (), await self._rollback(revision)
        else:
            ending = rollback_hint(revision, history)
        full = releases.explained(revision, lagging_lines(services))
        error = NotConverged(join_advice("\n", (full, advice_for(revision), ending)))
        failure = revision.reason
        if failure is None or not (cause := reported_as(failure.argument("service"), failure, causes)):
            return error
        unseen = replace(revision, output="") if cause.log else revision
        brief = releases.explained(unseen, summary=summarize_failure(revision, cause))
        return error.abridged(join_advice("\n", (brief, skip_hint(revision), data_hint(revision), ending)))

    async def _rollback(self, failed: StackRevision) -> str:
        """Wait for a failed revision's rollback, and return the line that gives its outcome."""
        rollback = await releases.until(self.client, failed.stack, failed.rolled_back_by, lambda _: True)
        self.on_event(events.RollingBack(failed.stack, failed.number, rollback.restores))
        rollback = await self._outcome(rollback, _ProgressEvents(self.on_event))
        text = f"The stack was rolled back to revision {rollback.restores}"
        if rollback.state == "succeeded":
            return text
        return join_advice("\n", (f"{text}, but {releases.explained(rollback)}", skip_hint(rollback)))

    async def _service_ids(self, stack: str, names: Sequence[str]) -> list[str]:
        services = await self.client.services([stack_filter(stack)])
        return [service.id for service in services if service.spec.name in names]


async def assess_stack(client: Client, stack: str) -> list[Progress]:
    """Return the current progress of each of the stack's services."""
    nodes, services, tasks = await asyncio.gather(
        client.nodes(), client.services(), client.tasks([stack_filter(stack)])
    )
    known = Known({node.id: node for node in nodes}, {service.id: service for service in services})
    return [
        assess(service, tasks, SystemClock().now(), known, rolling_back=True)
        for service in services
        if stack_of(service.spec) == stack
    ]


def continues(stack: str) -> str:
    """Return the advice for a user who no longer waits for a deploy."""
    return advised(
        t"The managers continue the deploy: see `pyswarm stack history {stack}`, or stop it with "
        t"`pyswarm stack cancel {stack}`."
    )


@dataclass(slots=True)
class _ProgressEvents:
    """Turns the services' progress into events, and remembers the latest."""

    on_event: events.Listener
    working_routes: Sequence[str] = ()
    latest: Sequence[Progress] = ()
    kills: list[str] = field(default_factory=list[str])
    """The kills that have been reported. Each is reported when it is seen, because the deploy may yet fail."""
    _broken_since: float | None = None
    _has_named_routes: bool = False

    def add(self, cause: Cause) -> None:
        """Show a cause that the leader saw before the progress did."""
        if all(cause.key != seen.key for service in self.latest for seen in service.causes):
            self.show(
                [
                    replace(p, causes=(*p.causes, cause)) if p.name == cause.service else p
                    for p in self.latest
                ],
                0.0,
            )

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        for text in kill_warnings(found):
            if text not in self.kills:
                self.kills.append(text)
                self.on_event(events.Notice(text))
        self.latest = found
        self._name_broken_routes()
        self.on_event(events.Converging(found, waiting))

    def list_broken_routes(self) -> list[str]:
        """Return a line for each domain that worked before the revision, and fails now."""
        lines = {
            failure.address: f"{service.name}: {failure.cause}"
            for service in self.latest
            for failure in service.route_failures
            if failure.address in self.working_routes
        }
        return list(lines.values())

    def _name_broken_routes(self) -> None:
        lines, now = self.list_broken_routes(), SystemClock().monotonic()
        if not lines or any(service.verdict != "stable" for service in self.latest):
            self._broken_since = None
        elif self._broken_since is None:
            self._broken_since = now
        elif now - self._broken_since >= QUIET_TIME and not self._has_named_routes:
            self._has_named_routes = True
            for line in lines:
                self.on_event(events.Notice(f"{line}. The deploy fails unless that ends"))

    def finish(self, found: Sequence[Progress]) -> None:
        self.on_event(events.Converged([service for service in found if service.verdict == "stable"]))
        for text in warnings(found):
            self.on_event(events.Notice(text))
        for name in (service.name for service in found if service.verdict != "stable"):
            self.on_event(events.Notice(advised(t"service {name} is not healthy: see `pyswarm why {name}`")))
