"""Decides which stack a container's name or a DNS name belongs to. Does no I/O.

A full name is made from a stack's name and a service's: `blog_db`, `blog_db.2`, `tasks.blog_db` or `blog-db-2`. It
belongs to that stack while the service exists, with or without replicas, even if another stack chose it earlier."""

from collections.abc import Iterable, Mapping
from collections.abc import Set as AbstractSet

from pyswarm.docker.labels import CONTAINER_NAME_LABEL, is_compose_run
from pyswarm.identity.container_ids import container_name
from pyswarm.identity.stack_names import is_member_name, read_stack_label
from pyswarm.objects import Task


def numbered_name(labels: Mapping[str, str], service: str, slot: int) -> str:
    """Return the name that Docker Compose gives a replica's container, such as `shop-web-1`."""
    return f"{_stem(read_stack_label(labels), service)}-{slot}"


def compose_names(labels: Mapping[str, str], service: str, slot: int) -> tuple[str, ...]:
    """Return the names of a replica's container. The first is the one that Docker Compose shows."""
    generated = service if is_compose_run(labels) else numbered_name(labels, service, slot)
    chosen = labels.get(CONTAINER_NAME_LABEL)
    if not chosen:
        return (generated,)
    return (chosen, generated) if slot == 1 else (generated, chosen)  # no two replicas are shown alike


def listed_name(task: Task) -> str:
    """Return the name under which a task's container is listed. All runs of a project's container share it."""
    if task.replica_container:
        return compose_names(task.service_labels, task.service_name, task.slot)[0]
    return container_name(task)


def _stem(stack: str, service: str) -> str:
    return f"{stack}-{service.removeprefix(f'{stack}_')}"


class FullNames:
    """An index of the full names of services, given as (stack, service name). It ignores case, as DNS does."""

    def __init__(self, services: Iterable[tuple[str, str]]) -> None:
        self._by_name: dict[str, set[str]] = {}
        self._by_stem: dict[str, set[str]] = {}
        self._most_parts = 1
        for stack, service in services:
            if stack and is_member_name(stack, service):
                self._by_name.setdefault(service.lower(), set()).add(stack)
                self._by_stem.setdefault(_stem(stack, service).lower(), set()).add(stack)
                self._most_parts = max(self._most_parts, service.count(".") + 1)

    def owners(self, name: str) -> AbstractSet[str]:
        """Return the stacks that have this full name. `shop-eu-db-1` can belong to both `shop` and `shop-eu`."""
        parts = name.lower().removeprefix("tasks.").split(".", self._most_parts)
        stacks = set[str]()
        for count in range(len(parts)):  # a slot, a task's id or a network may follow
            start = ".".join(parts[: count + 1])
            stem, _, slot = start.rpartition("-")
            stacks.update(
                self._by_name.get(start, ()), self._by_stem.get(stem, ()) if slot.isdecimal() else ()
            )
        return stacks

    def is_foreign(self, name: str, stack: str) -> bool:
        """Return whether the name belongs to other stacks only."""
        owners = self.owners(name)
        return bool(owners) and stack not in owners
