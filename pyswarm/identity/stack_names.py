"""Says which stack an object belongs to, and builds and parses the names in a stack. Does no I/O.

`shop_web` is the member `web` of the stack `shop`, and `shop--login` is the stack of its preview `login`. Its previews
share the variables and the key that are stored under `shop:previews`. Only its temporary copies get the variables under
`shop:copies`."""

from collections.abc import Mapping
from typing import Protocol

from pyswarm import objects
from pyswarm.objects import Cluster, Config, Network, Node, Object, Secret, Service, Task, Volume
from pyswarm.specs import STACK_LABEL  # noqa: TID251

IN_ANY_STACK = ("label", STACK_LABEL)
"""The list filter for the members of all stacks."""

_COPIES_SUFFIX = ":copies"
_RECORDS = (objects.GitSource, objects.StackOrder, objects.StackPreviews, objects.StackVariables)
_WITH_STACK = (objects.StackRevision, objects.StoredBundle, objects.RestorePoint, objects.DefinitionFile)


class Labelled(Protocol):
    @property
    def labels(self) -> Mapping[str, str]: ...


def labels_of(subject: Object | Labelled) -> Mapping[str, str]:
    """Return the labels of an object or a spec. A task has its service's, and a stack's records have the stack's."""
    if isinstance(subject, (Service, Network, Volume, Secret, Config, Node, Cluster)):
        return subject.spec.labels
    if isinstance(subject, Task):
        return subject.service_labels  # not its container's, which can name any stack
    if isinstance(subject, _WITH_STACK):
        return stack_labels(subject.stack)
    if isinstance(subject, objects.StackDefinition):
        return stack_labels(subject.revision.stack)
    if isinstance(subject, _RECORDS):
        return stack_labels(owner_of(subject.id))
    return getattr(subject, "labels", {})  # the other records have none


def stack_of(subject: Object | Labelled) -> str:
    """Return the stack of an object or a spec. Outside stacks it is "", as in a role for the whole cluster."""
    return read_stack_label(labels_of(subject))


def has_stack_label(labels: Mapping[str, str]) -> bool:
    """Return whether the label is there, even an empty one."""
    return STACK_LABEL in labels


def read_stack_label(labels: Mapping[str, str]) -> str:
    return labels.get(STACK_LABEL, "")


def stack_labels(stack: str) -> dict[str, str]:
    return {STACK_LABEL: stack}


def stack_filter(stack: str) -> tuple[str, str]:
    return "label", f"{STACK_LABEL}={stack}"


def member_name(stack: str, key: str) -> str:
    return f"{stack}_{key}"


def member_key(stack: str, name: str) -> str:
    """Return the name without the stack's prefix."""
    return name.removeprefix(member_name(stack, ""))


def is_member_name(stack: str, name: str) -> bool:
    return name.startswith(member_name(stack, ""))


def preview_stack_name(stack: str, slug: str) -> str:
    return f"{stack}{objects.PREVIEW_SEPARATOR}{slug}"


def previewed_name(name: str) -> str:
    """Return the stack that `name` would be a preview of. Only its `StackPreviews` says whether it is one."""
    return name.rpartition(objects.PREVIEW_SEPARATOR)[0]


def shared_name(stack: str) -> str:
    """Return the name under which the variables and the key for all previews of a stack are stored."""
    return stack + objects.SHARED_SUFFIX


def copies_name(stack: str) -> str:
    """Return the name under which the variables for a stack's temporary copies are stored. No branch gets them."""
    return stack + _COPIES_SUFFIX


def list_holders(stack: str) -> dict[str, str]:
    """Return the names under which the variables of a stack, of its previews and of its copies are stored."""
    return {"variables": stack, "previews": shared_name(stack), "copies": copies_name(stack)}


def owner_of(name: str) -> str:
    """Return the stack whose roles apply to the variables and the key that are stored under a name."""
    return name.removesuffix(_COPIES_SUFFIX if name.endswith(_COPIES_SUFFIX) else objects.SHARED_SUFFIX)
