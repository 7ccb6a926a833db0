"""Keeps a slow command from replacing a change that its plan did not see. Does no I/O."""

import hashlib
from collections.abc import Callable, Iterable

from manager.core.state import View
from pyswarm.errors import Conflict
from pyswarm.objects import Object, PlanBasis, Volume
from pyswarm.rules.volumes.generations import generation_of


def read_basis(view: View, stack: str, volumes: Iterable[str], sees: Callable[[Object], bool]) -> PlanBasis:
    """Return the present state of a stack and of the named volumes. One that the user cannot see counts as missing."""
    last, stored = next(reversed(view.revisions(stack)), None), view.stack(stack)
    sealed = stored.repository.inputs if stored.repository else stored.variables and stored.variables.values
    found = {name: view.by_name(Volume, name) for name in volumes}
    return PlanBasis(
        revision=f"{last.number} {last.applied_at}" if last else "",  # edits may share a number
        variables=hashlib.sha256(sealed or b"").hexdigest(),
        generations={name: generation_of(v).id if v and sees(v) else "" for name, v in found.items()},
    )


def require_unchanged(view: View, stack: str, basis: PlanBasis, sees: Callable[[Object], bool]) -> None:
    """Raise Conflict, saying what has changed."""
    now = read_basis(view, stack, basis.generations, sees)
    changes = [
        f"volume {name} got other data"
        for name, id in now.generations.items()
        if id != basis.generations[name]
    ]
    if now.revision != basis.revision:
        changes.append(f"stack {stack} was deployed or changed (see `pyswarm stack history {stack}`)")
    if now.variables != basis.variables:
        changes.append(f"the variables of stack {stack} were changed")
    if changes:
        raise Conflict(f"after this command began, {' and '.join(changes)}: run the command again")
