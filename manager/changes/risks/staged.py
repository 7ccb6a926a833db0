"""What the rows of the table of risks look at."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeVar, cast

from manager.changes.factory import ObjectFactory
from manager.planner import Transaction
from manager.state import View
from pyswarm.objects import Object

ObjectT = TypeVar("ObjectT", bound=Object)


@dataclass(frozen=True, slots=True)
class Staged:
    tx: Transaction
    factory: ObjectFactory | None
    """Opens revisions and variables. None in a client that stands in for an older leader."""
    deployed: str = ""
    """The stack that the transaction deploys or rolls back, if any."""

    @property
    def view(self) -> View:
        """The cluster with the change."""
        return self.tx.view

    def changed(self, kind: type[ObjectT]) -> list[tuple[ObjectT | None, ObjectT | None]]:
        """Return each written object of this kind once, as it was before the transaction and as it is now."""
        written = {change.obj.id: change.obj for change in self.tx.changes if isinstance(change.obj, kind)}
        return [
            (cast("ObjectT | None", self.tx.original(obj)), self.view.get(kind, id))
            for id, obj in written.items()
        ]

    def updated(self, kind: type[ObjectT]) -> list[tuple[ObjectT, ObjectT]]:
        """Like `changed`, without the objects that are created or deleted."""
        return [(before, after) for before, after in self.changed(kind) if before and after]
