"""The team's git repository, with its other branches."""

import asyncio
from collections.abc import Generator
from contextlib import contextmanager
from copy import copy

from manager.releases.git.remote import GitFailed
from pyswarm.objects import GitSettings
from tests.sim.releases.outside import Repository
from tests.sim.stacks.project import Project


class BranchedRepository(Repository):
    def __init__(self) -> None:
        super().__init__()
        self.branches: dict[str, Repository] = {}
        self.lists_branches = True

    def push_branch(self, name: str, project: Project) -> None:
        self.branches.setdefault(name, copy(self)).push(project)  # the copy shares the commits

    async def other_branches(self) -> dict[str, str]:
        await asyncio.sleep(0.11)
        if not self.lists_branches:
            raise GitFailed("connection refused")
        return {name: branch.newest for name, branch in self.branches.items()}

    async def sort_newest_first(self, branches: list[str], directory: object) -> list[str]:
        return branches  # simulated commits have no dates

    @contextmanager
    def opened(self, settings: GitSettings, *_: object) -> Generator[Repository]:
        """Stand in for `manager.releases.git.remote.opened`."""
        name = settings.ref.removeprefix("refs/heads/")
        if name and name not in self.branches:
            raise GitFailed(f"{settings.url} has no branch {name}")
        yield self.branches.get(name, self)
