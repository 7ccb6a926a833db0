"""Finds the data that `stack rm --volumes` deletes."""

from collections.abc import Iterator

from manager.core.staged import Staged
from pyswarm.identity.stack_names import shared_name, stack_of
from pyswarm.objects import Reason, StackVariables, Volume
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.status.risks import RiskCode, new_risk


def find_purged_data(staged: Staged) -> Iterator[Reason]:
    for stack in staged.purged:
        yield from _find_in_stack(staged, stack)


def _find_in_stack(staged: Staged, stack: str) -> Iterator[Reason]:
    volumes = [volume for volume in staged.deleted(Volume) if stack_of(volume) == stack]
    names = ", ".join(sorted(display_name(volume) for volume in volumes if not is_kept(volume)))
    has_variables = any(record.id in (stack, shared_name(stack)) for record in staged.deleted(StackVariables))
    parts = (
        names and f"the data in {names}",
        "its checkpoints and kept volumes" if any(map(is_kept, volumes)) else "",
        "its stored variables and key" if has_variables else "",
    )
    if deleted := "; ".join(filter(None, parts)):
        has_backups = any(volume.backups.at for volume in volumes)
        backups = "Its backups stay at their destination" if has_backups else "It has no backups"
        text = f"stack {stack} loses for good: {deleted}. {backups}"
        yield new_risk(RiskCode.STACK_DATA_DELETED, text, stack=stack, volumes=names)
