"""Finds the risks of returning a whole stack to an earlier time."""

from collections.abc import Iterator

from manager.core.staged import Staged
from manager.data.volumes.copies import list_writers
from pyswarm.identity.mentions import mention
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Reason, StackDefinition, StackRevision, Volume
from pyswarm.rules.volumes.generations import has_data
from pyswarm.rules.volumes.volume_owners import display_name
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
            text = (
                f"the files in {display_name(volume)} would be older than the database, whose newest rows may refer "
                f"to missing ones. To avoid that, choose a backup from `pyswarm stack backups {revision.stack}`"
            )
            yield new_risk(RiskCode.FILES_OLDER_THAN_DATABASE, text, volume=volume.spec.name)


def _find_other_writers(staged: Staged, revision: StackRevision, volumes: list[Volume]) -> Iterator[Reason]:
    for volume in volumes:
        others = (
            service for service in list_writers(staged.view, volume) if stack_of(service) != revision.stack
        )
        if names := join(", ", sorted(map(mention, others))):
            text = phrase(
                "this also takes back what {} wrote to {}, and restarts that", names, display_name(volume)
            )
            yield new_risk(RiskCode.OTHER_DATA_RESTORED, text, volume=mention(volume), services=names)


def _find_earlier_stack(staged: Staged, revision: StackRevision) -> Iterator[Reason]:
    """Find a restore that turns a running stack into a removed one of its name, which may have been a stranger's."""
    is_adopted = any(
        before.removed_at > after.removed_at for before, after in staged.updated(StackDefinition)
    )
    if is_adopted and len(staged.view.revisions(revision.stack)) > 1:
        text = f"stack {revision.stack} would get the code, secrets and data of an earlier, removed stack of its name"
        yield new_risk(RiskCode.VARIABLES_INHERITED, text, stack=revision.stack)
