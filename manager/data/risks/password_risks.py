"""Finds the restores and copies after which a volume's data no longer fits its stack's passwords or migrations."""

from collections.abc import Callable, Iterator

from manager.core.factory import ObjectFactory
from manager.core.sealed import inputs_of
from manager.core.staged import Staged
from manager.core.state import View
from manager.data.risks.data_dependencies import (
    find_dependencies,
    find_writer,
    restore_warnings,
)
from manager.data.risks.operation_risks import ArrivingData, find_arriving_data
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Reason, Volume


def find_outdated_data(staged: Staged) -> Iterator[Reason]:
    for data in find_arriving_data(staged):
        yield from compare_with_release(staged.view, staged.factory, data, staged.tx.operates)


def compare_with_release(
    view: View, factory: ObjectFactory, data: ArrivingData, operates: Callable[[str], bool]
) -> Iterator[Reason]:
    """Compare the running release with the one that wrote the data. `operates` tells the user's own stacks."""
    now = find_dependencies(view, factory, stack_of(data.volumes[0]))
    if now is None:
        return
    source, then = view.by_name(Volume, data.source), None
    if source and operates(stack_of(source)):  # another team's volume counts as missing
        then = find_writer(view, factory, source, data.written_at)
    stored = inputs_of(view, factory, then.stack).variables if then else {}
    yield from restore_warnings(data.volumes, then, now, stored)
