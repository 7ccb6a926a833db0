"""Waits for a revision: its `pre_deploy` commands, its services, and an automatic rollback."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from deployer import events
from pyswarm.api import DeployRequest, DeployResponse
from pyswarm.clock import SystemClock
from pyswarm.concurrency import run_concurrently, until_first
from pyswarm.errors import PyswarmError
from pyswarm.objects import StackRevision
from pyswarm.remote import releases
from pyswarm.specs import STACK_LABEL
from pyswarm.status.convergence.progress import Progress
from pyswarm.status.convergence.wait import NotConverged, Wait, converged
from pyswarm.status.revisions import rollback_target

if TYPE_CHECKING:
    from pyswarm.client import Client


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
        self.on_event(events.Applied(stack, response.actions))
        if all(action.action == "unchanged" for action in response.actions):
            return
        with suppress(PyswarmError):  # the deploy has been accepted, even if the nodes cannot be listed
            for node in await self.client.nodes():
                for finding in (f for f in node.description.findings if f.severe):
                    problem = f"{finding.text}: {finding.remedy}"
                    self.on_event(
                        events.Notice(f"{node.description.hostname} accepts no new tasks: {problem}")
                    )

    async def wait(self, request: DeployRequest, response: DeployResponse) -> None:
        revision = response.stack_revision
        if revision is None:  # managers before 0.3.0 keep no revisions
            await self._converge(request.stack, [spec.name for spec in request.services])
            return
        if revision.state == "pre_deploy":
            revision = await self.pre_deploy(revision)
            await self.announce(request.stack, replace(response, stack_revision=revision))
        await self.follow(revision)

    async def pre_deploy(self, revision: StackRevision) -> StackRevision:
        """Wait for the revision's `pre_deploy` commands, and return the revision as it is then."""
        reported = ""
        while revision.state == "pre_deploy":
            self.on_event(events.PreDeployStarted(revision.pre_deploy[0]))
            revision = await releases.until(
                self.client, revision.stack, revision.number, lambda now, job=revision.job: now.job != job
            )
            if revision.state == "failed" and not revision.applied_at:
                raise NotConverged(releases.explained(revision))
            for line in revision.output.removeprefix(reported).splitlines():
                self.on_event(events.PreDeployOutput(line))
            reported = revision.output
        return revision

    async def follow(self, revision: StackRevision) -> None:
        """Wait for the revision's services. If an atomic revision fails, also wait for its rollback."""
        if not revision.atomic:
            try:
                await self._converge(revision.stack, revision.services)
            except NotConverged as error:
                raise NotConverged(f"{error}{await self._rollback_hint(revision.stack)}") from None
            await self._raise_if_replaced(revision)
            return
        ended = await self._outcome(revision)
        if ended.state == "succeeded":
            return
        text = releases.explained(ended)
        if ended.rolled_back_by:
            rollback = await releases.until(self.client, ended.stack, ended.rolled_back_by, lambda _: True)
            self.on_event(events.RollingBack(ended.stack, ended.number, rollback.restores))
            rollback = await self._outcome(rollback)
            text += f"\nThe stack was rolled back to revision {rollback.restores}"
            text += "" if rollback.state == "succeeded" else f", but {releases.explained(rollback)}"
        raise NotConverged(text)

    async def _raise_if_replaced(self, revision: StackRevision) -> None:
        """Raise NotConverged if the services have converged on a later revision, without this one having worked."""
        revisions = await self.client.revisions(revision.stack)
        state = next((known.state for known in revisions if known.number == revision.number), "")
        later = [known.number for known in revisions if known.number > revision.number and known.applied_at]
        if later and state != "succeeded":
            raise NotConverged(
                f"revision {revision.number} of stack {revision.stack} was replaced by revision {later[0]} before it "
                f"had converged: see `pyswarm stack history {revision.stack}`"
            )

    async def _outcome(self, revision: StackRevision) -> StackRevision:
        """Report progress until the leader has recorded the revision's outcome. Services that seem to have failed do
        not end the wait, because only the leader decides whether to roll back."""

        async def report() -> None:
            with suppress(NotConverged):
                await replace(self, timeout=None)._converge(revision.stack, revision.services)

        outcome = releases.outcome(self.client, revision.stack, revision.number)
        async with run_concurrently(outcome, report()) as (deciding, reporting):
            ended = await deciding
            assert ended is not None
            if ended.state == "succeeded":
                await until_first(reporting, timeout=1.0)  # for its last event
            return ended

    async def _converge(self, stack: str, names: Sequence[str]) -> None:
        services = await self.client.services([("label", f"{STACK_LABEL}={stack}")])
        if ids := [service.id for service in services if service.spec.name in names]:
            wait = Wait(services=ids, timeout=self.timeout)
            await converged(self.client, wait, SystemClock(), _ProgressEvents(self.on_event))

    async def _rollback_hint(self, stack: str) -> str:
        """Return a line that names the revision to which the stack can be rolled back, if there is one."""
        with suppress(PyswarmError):
            if (target := rollback_target(await self.client.revisions(stack))) is not None:
                return (
                    f"\n`pyswarm stack rollback {stack}` returns the whole stack to revision {target.number}."
                )
        return ""


@dataclass(frozen=True, slots=True)
class _ProgressEvents:
    on_event: events.Listener

    def show(self, found: Sequence[Progress], waiting: float) -> None:
        self.on_event(events.Converging(found, waiting))

    def finish(self, found: Sequence[Progress]) -> None:
        self.on_event(events.Converged(found))
