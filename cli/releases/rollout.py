"""Shows a revision's rollout on the terminal: its `pre_deploy` commands, its services, and an automatic rollback."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from cli.app import warn
from cli.commands.service import converge
from pyswarm.concurrency import run_concurrently, until_first
from pyswarm.errors import PyswarmError
from pyswarm.objects import StackRevision
from pyswarm.remote import releases
from pyswarm.specs import STACK_LABEL
from pyswarm.status.convergence.wait import NotConverged
from pyswarm.status.revisions import rollback_target

if TYPE_CHECKING:
    from pyswarm.client import Client

# `Any`: the values of a command's options.


async def pre_deploy(client: Client, revision: StackRevision, options: Mapping[str, Any]) -> None:
    """Wait for the revision's `pre_deploy` commands, and show the end of their output. Raises NotConverged."""
    quiet, shown = options.get("quiet"), ""
    while revision.state == "pre_deploy":
        job = revision.job
        if not quiet:
            warn(f"Running the pre_deploy command of {revision.pre_deploy[0]}")
        revision = await releases.until(
            client, revision.stack, revision.number, lambda now, job=job: now.job != job
        )
        if revision.state == "failed" and not revision.applied_at:
            raise NotConverged(releases.explained(revision))
        for line in () if quiet else revision.output.removeprefix(shown).splitlines():
            warn(f"  {line}")
        shown = revision.output


async def follow(client: Client, revision: StackRevision, options: Mapping[str, Any]) -> None:
    """Show the services' progress until `revision`, one deploy of a stack, has succeeded. Raises NotConverged if it
    fails.

    A failed `--atomic` deploy is rolled back automatically; the error is raised only after that rollback has ended.
    """
    if not revision.atomic:
        try:
            await _converge(client, revision, options)
        except NotConverged as error:
            raise NotConverged(f"{error}{await _rollback_hint(client, revision)}") from None
        return
    ended = await _outcome(client, revision, options)
    if ended.state == "succeeded":
        return
    text = releases.explained(ended)
    if ended.rolled_back_by:
        rollback = await releases.until(client, ended.stack, ended.rolled_back_by, lambda _: True)
        warn(f"Revision {ended.number} failed: rolling {ended.stack} back to revision {rollback.restores}")
        rollback = await _outcome(client, rollback, options)
        succeeded = rollback.state == "succeeded"
        text += f"\nThe stack was rolled back to revision {rollback.restores}"
        text += "" if succeeded else f", but {releases.explained(rollback)}"
    raise NotConverged(text)


async def _outcome(client: Client, revision: StackRevision, options: Mapping[str, Any]) -> StackRevision:
    """Show the progress of a deploy (`revision`) until it ends, and return its record with the outcome.

    A deploy ends only when the leader records its success or failure. Even if the services seem to have failed, this
    function keeps waiting, because only the leader decides whether to roll back.
    """

    async def show() -> None:
        with suppress(NotConverged):
            await _converge(client, revision, {"quiet": options.get("quiet")})

    async with run_concurrently(releases.outcome(client, revision.stack, revision.number), show()) as (
        ended,
        shown,
    ):
        found = await ended
        assert found is not None
        if found.state == "succeeded":
            await until_first(shown, timeout=1.0)  # let the progress display print its last lines
        return found


async def _converge(client: Client, revision: StackRevision, options: Mapping[str, Any]) -> None:
    services = await client.services([("label", f"{STACK_LABEL}={revision.stack}")])
    if ids := [service.id for service in services if service.spec.name in revision.services]:
        await converge(client, ids, options)


async def _rollback_hint(client: Client, failed: StackRevision) -> str:
    """Return a line that names the revision to which the stack can be rolled back, if there is one."""
    with suppress(PyswarmError):
        if (target := rollback_target(await client.revisions(failed.stack))) is not None:
            return f"\n`pyswarm stack rollback {failed.stack}` returns the whole stack to revision {target.number}."
    return ""
