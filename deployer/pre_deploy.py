"""Waits for a revision's checkpoint and `pre_deploy` commands, and reports their output."""

from contextlib import suppress

from deployer.events import CheckpointStarted, Listener, Notice, PreDeployOutput, PreDeployStarted
from pyswarm.api import LogsRequest
from pyswarm.errors import PyswarmError
from pyswarm.objects import StackRevision
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.remote import releases, resuming
from pyswarm.rules.stacks import checkpoints
from pyswarm.rules.stacks.revisions import in_progress
lazy from pyswarm.client import Client


async def follow_commands(client: Client, revision: StackRevision, on_event: Listener) -> StackRevision:
    """Return the revision once its commands have ended, whether or not they succeeded."""
    commands = [step for step in revision.pre_deploy if step != checkpoints.STEP]
    if in_progress(revision):
        revision = await _follow_checkpoint(client, revision, on_event)
    if checkpoints.STEP in revision.pre_deploy:  # it has ended at that step
        return revision
    for service in commands:
        on_event(PreDeployStarted(service))
        revision = await _follow_command(client, revision, service, on_event)
        if service in revision.pre_deploy:
            break
    return revision


async def _follow_checkpoint(client: Client, revision: StackRevision, on_event: Listener) -> StackRevision:
    if checkpoints.is_at_checkpoint(revision):
        on_event(CheckpointStarted())
        revision = await releases.until(
            client, revision.stack, revision.number, lambda latest: not checkpoints.is_at_checkpoint(latest)
        )
    checkpoint = revision.checkpoint
    if checkpoint and checkpoints.STEP not in revision.pre_deploy:  # otherwise the failure says it
        gaps = checkpoints.list_gaps(checkpoint)
        for text in checkpoints.describe(revision.stack, checkpoint):
            on_event(Notice(text, "warning" if text in gaps else "note"))
    return revision


async def _follow_command(
    client: Client, revision: StackRevision, service: str, on_event: Listener
) -> StackRevision:
    shown, last = 0, ""

    async def stream(job: str) -> None:
        nonlocal shown, last
        with suppress(PyswarmError):
            request = LogsRequest(services=(job,), follow=True, masked=True)
            async for message in resuming.log_lines(client, request):
                for line in message.data.decode(errors="replace").splitlines():
                    on_event(PreDeployOutput(line))
                    shown, last = shown + 1, line

    def has_ended(latest: StackRevision) -> bool:
        return latest.state != "pre_deploy" or service not in latest.pre_deploy

    if not has_ended(revision):
        async with run_concurrently(stream(revision.job)):
            revision = await releases.until(client, revision.stack, revision.number, has_ended)
    # The job is removed as soon as it ends, so the stream can miss its last lines.
    for line in missed_lines((await _stored_output(client, revision, service)).splitlines(), shown, last):
        on_event(PreDeployOutput(line))
    return revision


def missed_lines(stored: list[str], shown: int, last: str) -> list[str]:
    """Return the lines after the `shown` streamed ones. In a shortened log, their `last` marks the place."""
    if shown and stored[shown - 1 : shown] != [last] and last in stored:
        return stored[len(stored) - stored[::-1].index(last) :]
    return stored[shown:]


async def _stored_output(client: Client, revision: StackRevision, service: str) -> str:
    try:
        log = await client.release_log(revision.stack, revision.number)
    except PyswarmError:  # the last lines will do
        return revision.output
    return "".join(s.text for s in log.sections if (s.phase, s.service) == ("pre_deploy", service))
