"""Backs up a volume or the whole cluster now, and waits for the outcome."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from pyswarm.diagnosis.backup_protection import describe_left_out
from pyswarm.errors import Conflict, NotFound, PyswarmError
from pyswarm.identity.stack_names import stack_of
from pyswarm.next_steps import join_advice
from pyswarm.objects import ImageBackup, Node, NodeState, Volume
from pyswarm.operations.backups import events
from pyswarm.operations.backups.directories import announce_new_directories
from pyswarm.operations.backups.events import Notice, OnEvent
from pyswarm.operations.backups.fetch_protection import fetch_protection
from pyswarm.operations.backups.progress import follow_group
from pyswarm.operations.events import ignore
from pyswarm.plumbing.clock import Clock, SystemClock
from pyswarm.plumbing.concurrency import both, run_concurrently
from pyswarm.plumbing.grouping import group_by
from pyswarm.remote import node_client
from pyswarm.remote.changes import changes
from pyswarm.rules.backups.image_rules import pending_images
from pyswarm.rules.volumes.backup_rules import backup_settings
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.status.codes import Code
from pyswarm.status.reasons import backup_failure
lazy from pyswarm.client import Client

IMAGE_POLL = 0.5


@dataclass(frozen=True, slots=True)
class BackupReport:
    volumes: Sequence[Volume]
    """The volumes that were backed up. `Volume.backups.snapshot` is each one's new backup."""
    images: Sequence[ImageBackup]
    state_saved: bool
    failures: Sequence[str]
    """A message for each part that was not backed up. The backup is complete if there is none."""


class BackupIncomplete(Conflict):
    """The backup lacks something that was not opted out. `report` says what it has and what it lacks."""

    def __init__(self, report: BackupReport) -> None:
        super().__init__(describe_incomplete(report.failures))
        self.report = report


def describe_incomplete(failures: Sequence[str]) -> str:
    return join_advice("\n  ", ["the backup is incomplete:", *failures])


async def back_up_volume(
    client: Client,
    volume: Volume,
    on_event: OnEvent = ignore,
    *,
    take_over: bool = False,
    new_repository: bool = False,
    whole_stack: bool = False,
) -> Volume:
    """Back up a volume with its group and stack, and return its new record. Raises Conflict if that fails."""
    volume = await client.back_up(
        volume, take_over=take_over, new_repository=new_repository, whole_stack=whole_stack
    )
    return await _await_backup(client, volume, on_event)


async def _await_backup(
    client: Client, volume: Volume, on_event: OnEvent, *checks: Callable[[Client, Volume], Awaitable[None]]
) -> Volume:
    """Wait for the backup that the volume's record asks for. Meanwhile, `checks` may end the wait with an error."""
    requested, volume = volume.backups.asked, await client.get(Volume, volume.id)
    async with run_concurrently(follow_group(client, [volume], on_event)):
        read = partial(client.get, Volume, volume.id)
        async for volume in changes(client, read, ("type", "volume")):
            if volume.backups.tried >= requested:
                break
            for check in checks:
                await check(client, volume)
    failure = backup_failure(volume.backups)
    if failure is not None and failure.code == Code.PRUNE_FAILED:
        on_event(Notice(f"volume {display_name(volume)}: {failure.text}", "note"))
    elif failure is not None:
        raise Conflict(f"volume {display_name(volume)} was not backed up: {failure.text}")
    return volume


async def _require_backups(client: Client, volume: Volume) -> None:
    """Raise Conflict if a backup that waits for its turn cannot get one."""
    if backup_settings(volume, (await client.cluster()).spec) is None:
        raise Conflict(f"volume {display_name(volume)} was not backed up: its backups were turned off")
    if not volume.node_id or (await client.get(Node, volume.node_id)).status.state == NodeState.DOWN:
        raise Conflict(f"volume {display_name(volume)} was not backed up: no reachable node has its data")


async def back_up_cluster(
    client: Client, on_event: OnEvent = ignore, *, clock: Clock | None = None
) -> BackupReport:
    """Back up the protected volumes, wait for the images, and then back up the state, which records both. A part that
    fails does not stop the others. Raises BackupIncomplete at the end if anything is lacking."""
    entries = await fetch_protection(client, (clock or SystemClock()).now())
    cluster = (await client.cluster()).spec
    if cluster.data_backup is not None:
        await client.back_up_images()
    for text in await announce_new_directories(client):
        on_event(Notice(text, "note"))
    protected = [
        v for v in await client.volumes() if v.node_id and backup_settings(v, cluster) and not v.scrub
    ]
    volumes, failures = await _back_up_volumes(client, protected, on_event)
    failures += describe_left_out(entries, {volume.spec.name for volume in protected})
    images, state_saved = list[ImageBackup](), False
    for image in await _image_backups(client):
        if image.reason is not None:
            failures.append(f"image {image.reference} was not backed up: {image.reason.text}")
        elif image.snapshot:
            images.append(image)
    for first, *others in group_by(images, lambda image: image.snapshot).values():
        on_event(events.ImageBackedUp(first.reference, tuple(image.reference for image in others)))
    try:
        await client.send_state()
    except PyswarmError as error:
        failures.append(f"the cluster's state was not backed up: {error}")
    else:
        state_saved = True
        on_event(events.StateBackedUp())
        if cluster.data_backup is None:
            on_event(
                Notice("the destination gets only the state: `pyswarm backup --to` adds volumes and images")
            )
    report = BackupReport(volumes, images, state_saved, failures)
    if failures:
        raise BackupIncomplete(report)
    return report


async def _back_up_volumes(
    client: Client, volumes: Sequence[Volume], on_event: OnEvent
) -> tuple[list[Volume], list[str]]:
    """Ask for every stack's backup before waiting for any, so that they share a round. Return the saved volumes and
    the failures."""
    pending = {volume.id: volume for volume in sorted(volumes, key=lambda volume: volume.spec.name)}
    saved, failures = list[Volume](), list[str]()

    async def conclude(first: Volume, related: Sequence[Volume], error: PyswarmError | None) -> None:
        """Report on a request, and on the related volumes that it has covered."""
        after, *current = [await _read_again(client, volume) for volume in (first, *related)]
        was_tried = after.backups.tried > first.backups.tried
        # The volumes of one run have the same time for their attempts.
        others = [
            v for v in current if was_tried and v.id in pending and v.backups.tried == after.backups.tried
        ]
        done = [volume for volume in ([] if error else [after]) + others if _was_saved(volume)]
        alike = await _failed_with(client, after, others, list(pending.values())) if error else []
        if error:
            names = ", ".join(map(display_name, alike))
            failures.append(f"{error}. The same applies to {names}" if alike else str(error))
        failures.extend(
            f"volume {display_name(volume)} was not backed up: {backup_failure(volume.backups)}"
            for volume in others
            if volume not in (*done, *alike)
        )
        if done:
            saved.extend(done)
            on_event(events.VolumesBackedUp(tuple(done)))
        for volume in (*others, *alike):
            pending.pop(volume.id, None)

    while pending:  # again for the volumes that no request has covered
        requests: list[tuple[Volume, Sequence[Volume], Volume]] = []
        for first, *related in group_by(pending.values(), _find_run_key).values():
            if pending.pop(first.id, None):
                try:
                    requests.append((first, related, await client.back_up(first, whole_stack=True)))
                except PyswarmError as error:
                    await conclude(first, related, error)
        for first, related, asked in requests:
            failure = None
            try:
                await _await_backup(client, asked, on_event, _require_backups)
            except PyswarmError as error:
                failure = error
            await conclude(first, related, failure)
    return saved, failures


def _find_run_key(volume: Volume) -> tuple[str, ...]:
    """Return what the volumes that one request probably covers have in common."""
    if stack := stack_of(volume):
        return (stack,)
    services = ((volume.node_id, each.service, each.replica) for each in volume.memberships)
    return min(services, default=("", volume.id))


async def _read_again(client: Client, volume: Volume) -> Volume:
    with suppress(NotFound):
        return await client.get(Volume, volume.id)
    return volume


def _was_saved(volume: Volume) -> bool:
    failure = backup_failure(volume.backups)
    return failure is None or failure.code == Code.PRUNE_FAILED


async def _failed_with(
    client: Client, failed: Volume, same_run: Sequence[Volume], pending: Sequence[Volume]
) -> list[Volume]:
    """Return the volumes that have failed for the same cause as this one, or are on the same unreachable node."""
    if all(node.id != failed.node_id for node in await node_client.ready(client)):
        return [volume for volume in pending if volume.node_id == failed.node_id]
    cause = str(backup_failure(failed.backups))
    return [v for v in same_run if not _was_saved(v) and str(backup_failure(v.backups)) == cause]


async def _image_backups(client: Client) -> Sequence[ImageBackup]:
    """Wait until the leader, which uploads images as soon as services use them, has reported on each of them."""
    async for cluster, services in changes(
        client, lambda: both(client.cluster(), client.services()), poll=IMAGE_POLL
    ):
        if cluster.spec.data_backup is None:
            break
        if not pending_images(cluster, services):
            return cluster.image_backups
    return ()
