"""Keeps a stack's committed images from the users and services of other stacks. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterable

from manager.auth.rbac import Access
from manager.core.state import View
from pyswarm.api.node_commands import Struct
from pyswarm.errors import PermissionDenied
from pyswarm.identity.stack_names import stack_of
from pyswarm.images.visibility import is_visible
from pyswarm.objects import Service
from pyswarm.specs import ServiceSpec


def sees(access: Access, image: Struct) -> bool:
    """Return whether the user may view an image, given as a node lists or inspects it."""
    return access.may("viewer") or is_visible(_labels(image), access.stacks("viewer"))


def may_run(access: Access, image: Struct) -> bool:
    """Return whether the user is an operator of a stack that may use the image."""
    stacks = access.stacks("operator")
    return bool(stacks) and is_visible(_labels(image), stacks)


def find_unchecked(access: Access, view: View, spec: ServiceSpec) -> set[str]:
    """Return the spec's images that `check_use` must admit. Raises PermissionDenied if they cannot be looked up.

    An image that the stack already uses needs no check, because an administrator may have chosen it."""
    name = stack_of(spec)
    stack = view.stack(name)
    # A caller without the role is refused later, and must learn nothing about images.
    if not access.may("operator", name) or (access.may("operator") and not stack.preview):
        return set()
    used = {image for service in stack.members(Service) for image in service.spec.task.container.images}
    used.update(image for revision in view.revisions(name) for image in revision.images)
    images = set(spec.task.container.images) - used
    if templates := sorted(image for image in images if "{{" in image):  # only the node expands them
        raise PermissionDenied(f"service {spec.name} may not use a template in the image {templates[0]}")
    return images


def check_use(spec: ServiceSpec, reference: str, copies: Iterable[Struct]) -> None:
    """Raise PermissionDenied if `reference` leads to another stack's image. `copies` has each node's result."""
    stack = stack_of(spec)
    if not all(is_visible(_labels(image), [stack]) for image in copies):
        raise PermissionDenied(
            f"service {spec.name} may not use image {reference}, which was committed outside stack {stack}: "
            "this requires the operator role for the whole cluster, and is refused in a preview"
        )


def _labels(image: Struct) -> dict[str, str]:
    described: Struct = image.get("Config") or image
    return described.get("Labels") or {}
