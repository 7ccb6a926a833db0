"""Stores the logs of failed releases when they leave their stack's history."""

from collections.abc import Sequence

from manager.core.state import Changed
from manager.history.archive import Archive
from pyswarm.api import ReleaseLogRequest
from pyswarm.objects import GitSource, StackRevision
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.stacks.revisions import with_broken_commits


class ReleaseHistory:
    def __init__(self, archive: Archive, clock: Clock) -> None:
        self._archive, self._clock = archive, clock

    def observe(self, revision: int, changes: Sequence[Changed]) -> None:
        for release in (release for changed in changes for release in _dropped(changed)):
            if release.log and release.state != "succeeded":
                name = f"{release.number}.{release.commit}"
                self._archive.add("releases", self._clock.now(), release.stack, name, release.log)

    async def find(self, request: ReleaseLogRequest) -> tuple[int, str, bytes] | None:
        """Return the number, commit and packed log of the newest matching release."""
        for record in reversed(await self._archive.records("releases")):
            number, _, commit = record.name.partition(".")
            matches = request.number in (0, int(number)) and commit.startswith(request.commit)
            if record.owner == request.stack and matches:
                for data in [data async for _, data in self._archive.read([record])]:
                    return int(number), commit, data
        return None


def _dropped(changed: Changed) -> list[StackRevision]:
    if isinstance(changed.before, StackRevision) and changed.after is None:
        return [changed.before]
    before, after = changed.of(GitSource)
    if before is None:
        return []
    kept = {release.log for release in with_broken_commits(before.id, [], [after] if after else [])}
    return [release for release in with_broken_commits(before.id, [], [before]) if release.log not in kept]
