"""Finds the restores and copies after which a volume's data no longer fits its stack's passwords or migrations."""

from collections.abc import Callable, Iterator

from manager.core.factory import ObjectFactory
from manager.core.staged import Staged
from manager.core.state import View
from manager.data.risks.data_dependencies import (
    find_dependencies,
    find_writer,
    restore_warnings,
)
from manager.data.risks.operation_risks import ArrivingData, find_arriving_data
from manager.secrets.release_values import read_passable
from pyswarm.api import RefreshPlan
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
    passable = read_passable(view, factory, then.stack, with_secrets=True) if then else {}
    yield from restore_warnings(data.volumes, then, now, passable)


def warn_about_keys(view: View, factory: ObjectFactory, plan: RefreshPlan) -> tuple[str, ...]:
    """Return a warning for each variable whose value in the source the copied data may need."""
    now = find_dependencies(view, factory, plan.stack)
    logins = {name for name, password in now.passwords.items() if password.is_login} if now else set[str]()
    warnings: dict[str, str] = {}
    for pair in plan.volumes:
        volume = view.by_name(Volume, pair.name)
        if volume is None:
            continue  # an anonymous volume that the refresh creates
        data = ArrivingData([volume], pair.source.name, None if pair.is_live else pair.source.at)
        for risk in compare_with_release(
            view, factory, data, lambda _: True
        ):  # the user operates both stacks
            name = risk.argument("variable")
            if not (pair.database and name in logins):  # a loaded dump leaves the server its own accounts
                warnings.setdefault(name, risk.text)
    return tuple(warnings.values())
