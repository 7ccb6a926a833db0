"""Finds the risks of returning a whole stack to an earlier time."""

from collections.abc import Iterator

from manager.core.staged import Staged
from manager.data.volumes.copies import list_writers
from pyswarm.identity.mentions import mention
from pyswarm.identity.stack_names import stack_of
from pyswarm.next_steps import advised
from pyswarm.objects import Reason, Service, StackDefinition, StackRevision, Volume
from pyswarm.rules.volumes.generations import generation_of, has_data
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_writers import mounts_volume
from pyswarm.specs import VolumeSpec
from pyswarm.status.phrases import join, phrase
from pyswarm.status.risks import RiskCode, new_risk


def find_restore_risks(staged: Staged) -> Iterator[Reason]:
    if revision := staged.find_restore():
        volumes = [
            v
            for _, v in staged.changed(Volume)
            if v and v.replacement and v.replacement.stack == revision.stack
        ]
        yield from _find_older_files(revision, volumes)
        yield from _find_other_writers(staged, revision, volumes)
        yield from _find_earlier_stack(staged, revision)
        yield from _find_missing_volumes(staged, revision)


def find_lost_writes(staged: Staged) -> Iterator[Reason]:
    """Find the data that a stack's restore replaces, but cannot keep as a restore point, because its node is down."""
    for before, after in staged.updated(Volume):
        replacement, home = after.replacement, staged.view.node(before.node_id)
        if replacement is None or not replacement.stack or replacement.state != "committed":
            continue
        if before.replacement and before.replacement.state == "committed":
            continue  # an earlier change has committed it
        if home and has_data(before) and not staged.view.is_ready(home.id):
            text = (
                f"`--undo` could not bring back the later writes to {display_name(before)}, because "
                f"{home.hostname_or_id} is down. To keep them, bring that node back first"
            )
            yield new_risk(RiskCode.WRITES_LOST, text, volume=before.spec.name)


def _find_older_files(revision: StackRevision, volumes: list[Volume]) -> Iterator[Reason]:
    for volume in volumes:
        if volume.spec.name in revision.older_files:
            text = advised(
                t"the files in {display_name(volume)} would be older than the database, whose newest rows may refer "
                t"to missing ones. To avoid that, restore both to a backup from "
                t"`pyswarm stack backups {revision.stack}`, or put back only some files with "
                t"`pyswarm volume restore --path PATH {display_name(volume)}`"
            )
            yield new_risk(RiskCode.FILES_OLDER_THAN_DATABASE, text, volume=volume.spec.name)


def _find_other_writers(staged: Staged, revision: StackRevision, volumes: list[Volume]) -> Iterator[Reason]:
    for volume in volumes:
        others = (
            service for service in list_writers(staged.view, volume) if stack_of(service) != revision.stack
        )
        if names := join(", ", sorted(map(mention, others))):
            text = phrase(
                "this also changes {}, which {} writes to, and restarts that", display_name(volume), names
            )
            yield new_risk(RiskCode.OTHER_DATA_RESTORED, text, volume=mention(volume), services=names)


def _find_earlier_stack(staged: Staged, revision: StackRevision) -> Iterator[Reason]:
    """Find a restore that turns a running stack into a removed one of its name, which may have been a stranger's."""
    removals = [
        old.removed_at for old, new in staged.updated(StackDefinition) if old.removed_at > new.removed_at
    ]
    if removals and any(
        each.started_at > max(removals) for each in staged.view.revisions(revision.stack)[:-1]
    ):
        text = f"stack {revision.stack} would get the code, secrets and data of an earlier, removed stack of its name"
        yield new_risk(RiskCode.VARIABLES_INHERITED, text, stack=revision.stack)


def _find_missing_volumes(staged: Staged, revision: StackRevision) -> Iterator[Reason]:
    """Find the volumes of a removed stack that are neither intact nor restored."""
    stack = staged.view.stack(revision.stack)
    removals = (
        point for point in stack.restore_points if point.is_removal and point.at == revision.restored_to
    )
    for entry in (entry for point in removals for entry in point.volumes):
        volume = staged.view.by_name(Volume, entry.name)
        if volume and (
            volume.meta.created_at <= entry.at
            or volume.replacement
            or generation_of(volume).origin == "restore"
        ):
            continue
        volume = Volume(id="", spec=VolumeSpec(name=entry.name), owner=entry.owner)
        if any(mounts_volume(service.spec, volume) for service in stack.members(Service)):
            text = advised(
                t"the data that {display_name(volume)} had at the removal is gone, so {stack.name} would start without "
                t"it. To avoid that, choose a backup from `pyswarm stack backups {stack.name}`"
            )
            yield new_risk(RiskCode.VOLUME_STARTS_EMPTY, text, volume=entry.name)
