"""Keep the summaries of the stacks that browsers are shown, recomputing only those whose input has changed."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from pyswarm.api import Domain
from pyswarm.diagnosis import stacks
from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import GitSource, Service, StackPreviews, StackRevision, Task, Volume
from pyswarm.rules.domains.addresses import Entrance
from web.views import summaries

Tasks = Mapping[str, Mapping[str, Task]]
"""The tasks, by service id and then by task id."""


@dataclass(frozen=True, slots=True)
class Releases:
    """The input of the stacks' summaries that is not in the event stream."""

    revisions: Sequence[StackRevision] = ()
    domains: Sequence[Domain] = ()
    repositories: Sequence[GitSource] = ()
    previews: Sequence[StackPreviews] = ()

    def changed_stacks(self, before: Releases) -> set[str]:
        old, new = before._by_stack(), self._by_stack()
        return {name for name in old | new if old.get(name) != new.get(name)}

    def _by_stack(self) -> dict[str, list[object]]:
        grouped: dict[str, list[object]] = {source.id: [source] for source in self.repositories}
        for record in (*self.revisions, *self.domains):
            grouped.setdefault(record.stack, []).append(record)
        for record in self.previews:
            for stack in (record.id, *(preview.stack for preview in record.previews)):
                grouped.setdefault(stack, []).append(record)
        return grouped


class StackSummaries:
    def __init__(self, entrance: Entrance) -> None:
        self._entrance = entrance
        self._releases = Releases()
        self.by_name: dict[str, dict[str, Any]] = {}
        """The serialized summary of each stack."""

    def set_releases(self, releases: Releases) -> set[str]:
        """Store the releases, and return the stacks whose summaries they make stale."""
        before, self._releases = self._releases, releases
        return releases.changed_stacks(before)

    def depending_on(self, obj: Service | Volume) -> set[str]:
        """Return the stacks whose summaries depend on the object. A stack may mount a volume that it does not own."""
        names = {stack_of(obj)}
        if isinstance(obj, Volume):
            names |= {
                name
                for name, stack in self.by_name.items()
                if any(volume["name"] == obj.spec.name for volume in stack["volumes"])
            }
        return names

    def refresh(self, stale: Collection[str], cluster: Snapshot, tasks: Tasks) -> set[str]:
        """Summarize the stacks that are stale or new, and drop those that are gone. Returns those that changed."""
        releases, before = self._releases, self.by_name
        cluster = replace(
            cluster,
            revisions=releases.revisions,
            domains=releases.domains,
            repositories=releases.repositories,
            previews=releases.previews,
        )
        previews = (
            each.stack for record in releases.previews for each in record.previews if each.state != "cleared"
        )
        self.by_name = {
            name: before[name]
            if name in before and name not in stale
            else self._summarize(name, cluster, tasks)
            for name in (*stacks.names(cluster), *previews)
        }
        return {name for name in before | self.by_name if before.get(name) != self.by_name.get(name)}

    def clear(self) -> None:
        self.by_name = {}

    def _summarize(self, stack: str, cluster: Snapshot, tasks: Tasks) -> dict[str, Any]:
        own_tasks = [
            task
            for service in cluster.known.services.values()
            if stack_of(service) == stack
            for task in tasks.get(service.id, {}).values()
        ]
        return summaries.of_stack(stacks.summarize(stack, replace(cluster, tasks=own_tasks), self._entrance))
