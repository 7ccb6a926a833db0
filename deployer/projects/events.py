"""What the work on a project tells its user. The command line decides how that looks."""

from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Protocol

lazy from compose.builds import Build
lazy from compose.project import Project
lazy from deployer.events import Listener


@dataclass(frozen=True, slots=True)
class Status:
    """One line of progress, such as `Container shop-web-1 Started`."""

    kind: str
    name: str
    text: str


class Display(Protocol):
    def show(self, status: Status) -> None: ...

    def warn(self, text: str) -> None: ...

    def explain(self, text: str) -> None:
        """Say why something takes long."""
        ...

    def pulling(self, image: str) -> AbstractAsyncContextManager[Callable[[str], None] | None]:
        """Return a context that gives the receiver of a pull's progress, or None if that is not shown."""
        ...

    def building(
        self, project: Project, builds: Sequence[Build], *, quiet: bool
    ) -> AbstractAsyncContextManager[Listener]: ...
