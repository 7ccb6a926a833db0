"""Checks the labels and names that an operator sets against `pyswarm.rules.users.label_registry`. Does no I/O."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cached_property
from typing import NamedTuple

from manager.core.state import View
from pyswarm.docker.labels import CONTAINER_NAME_LABEL
from pyswarm.docker.replica_names import FullNames
from pyswarm.errors import PermissionDenied
from pyswarm.identity.stack_kinds import MAY_REPEAT_NAMES
from pyswarm.identity.stack_names import labels_of, stack_of
from pyswarm.objects import Object, Service, Task, Volume, kind_of
from pyswarm.rules.users.label_registry import NAMES, Setter, setter_of

_CONTAINER_ID = re.compile("[0-9a-f]{12,64}")


class Claim(NamedTuple):
    """A label or name with its value."""

    subject: str
    value: str
    setter: Setter
    kind: type[Object]
    """The kind of object that the value may name."""


class ClaimCheck:
    """Checks one request of an operator. It indexes the cluster's names at most once."""

    def __init__(
        self, view: View, user: str, may_name: Callable[[str, str], bool], *, cluster_wide: bool
    ) -> None:
        """`may_name` says whether the user may give an object of a stack a name."""
        self._view, self._user, self._may_name, self._cluster_wide = view, user, may_name, cluster_wide

    def authorize(self, before: Object | None, after: Object) -> None:
        """Raise PermissionDenied unless the user may set the labels and names that are new in `after`."""
        if isinstance(after, Task):  # it has copies of its service's
            return
        stack = stack_of(after)
        known = set(_claims(before) if before is not None and stack_of(before) == stack else ())
        self._authorize((claim for claim in _claims(after) if claim not in known), stack)

    def authorize_local_volume(self, labels: Mapping[str, str], stack: str) -> None:
        """Raise PermissionDenied unless the user may put the labels on a node's own record of a stack's volume."""
        self._authorize(_label_claims("volume", Volume, labels), stack)

    def _authorize(self, claims: Iterable[Claim], stack: str) -> None:
        for claim in claims:
            if objection := self._objection(claim, stack):
                raise PermissionDenied(
                    f"{self._user} may not set the {claim.subject} to {claim.value!r}: {objection}"
                )

    def _objection(self, claim: Claim, stack: str) -> str:
        """Return why the user may not make the claim for an object of this stack, or ""."""
        if claim.setter is Setter.ADMIN:
            return "this requires the admin role"
        if self._cluster_wide:
            return ""
        value, taken = claim.value, f"that name is in use outside stack {stack}, so choose another"
        match claim.setter:
            case Setter.OPERATOR | Setter.MANAGERS:
                return ""
            case Setter.CLUSTER_OPERATOR:
                return "this requires the operator role for the whole cluster"
            case Setter.OWN_STACK:
                return "" if value == stack else f"it may name only {stack}, not another stack"
            case Setter.OWN_OBJECT:
                if not self._may_name(stack, value):
                    return f"names in stack {stack} must begin with {stack}_"
                named = self._view.by_name(claim.kind, value)
                return taken if named is not None and stack_of(named) != stack else ""
            case Setter.FREE_DNS_NAME if MAY_REPEAT_NAMES.holds(self._view.stack(stack).kind):
                return ""  # it may repeat production's names, because it has names only on its own networks
            case Setter.FREE_DNS_NAME:
                return taken if value and self._full_names.owners(value) - {stack} else ""
            case Setter.FREE_CONTAINER_NAME:
                if _CONTAINER_ID.fullmatch(value):
                    return "that name looks like a container's id, so choose another"
                stacks = self._full_names.owners(value) or self._container_names.get(value, {stack})
                return taken if stacks - {stack} else ""

    @cached_property
    def _full_names(self) -> FullNames:
        return FullNames((stack_of(service), service.spec.name) for service in self._view.services())

    @cached_property
    def _container_names(self) -> Mapping[str, set[str]]:
        """The stacks that use each `container_name` or standalone container's name."""
        stacks: dict[str, set[str]] = {}
        for service in self._view.services():
            spec = service.spec
            if name := spec.name if spec.standalone else spec.labels.get(CONTAINER_NAME_LABEL):
                stacks.setdefault(name, set()).add(stack_of(service))
        return stacks


def _claims(obj: Object) -> Iterator[Claim]:
    yield from _label_claims(kind_of(obj), type(obj), labels_of(obj))
    if isinstance(obj, Service):
        container = obj.spec.task.container
        yield from _label_claims("container", Service, container.labels)
        for mount in container.mounts:
            yield from _label_claims("volume", Volume, mount.volume_labels)
        for subject, name in NAMES.items():
            yield from (Claim(subject, value, name.setter, Service) for value in name.values(obj.spec))


def _label_claims(place: str, kind: type[Object], labels: Mapping[str, str]) -> Iterator[Claim]:
    for key, value in labels.items():
        if (setter := setter_of(place, key)) is not Setter.OPERATOR:
            yield Claim(f"{place} label {key}", value, setter, kind)
