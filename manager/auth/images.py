"""Keeps a stack's committed images from other stacks' users, and its builds from their commits. Does no I/O."""

from collections.abc import Iterable, Mapping, Sequence

from manager.auth.built_images import identify_builds, select_builds
from manager.auth.rbac import Access
from manager.core.state import View
from pyswarm.api import DeployRequest
from pyswarm.api.node_commands import Struct
from pyswarm.errors import PermissionDenied
from pyswarm.identity.stack_names import stack_of
from pyswarm.images.references import familiar
from pyswarm.images.stack_images import find_owner
from pyswarm.images.visibility import describe_lending, is_shared_with, is_visible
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


def identify_foreign_builds(view: View, stack: str) -> set[str]:
    """Return the names and digests of all other stacks' builds."""
    others = {stack_of(service) for service in view.services() if service.spec.task.built_image} - {stack}
    return {key for other in others for key in identify_builds(view, other)}


def select_foreign_builds(
    view: View, request: DeployRequest, images: Iterable[str], aliases: Mapping[str, set[str]]
) -> list[str]:
    """Return the images that lead to another stack's build. `aliases` is as in `select_builds`."""
    stacks, built = {request.stack, *map(stack_of, view.services())}, set(map(familiar, request.built_images))

    def is_own(name: str) -> bool:
        return find_owner(name, stacks) == request.stack or familiar(name.partition("@")[0]) in built

    return select_builds(images, identify_foreign_builds(view, request.stack), aliases, is_own)


def check_lent(stack: str, reference: str, copies: Sequence[Struct]) -> None:
    """Raise PermissionDenied unless another stack's build is shared with this one. `copies` is as in `check_use`."""
    if not copies or not all(is_shared_with(_labels(image), stack) for image in copies):
        raise PermissionDenied(
            f"a commit may not use image {reference}, which another stack has built: {describe_lending(stack)}"
        )


def _labels(image: Struct) -> dict[str, str]:
    described: Struct = image.get("Config") or image
    return described.get("Labels") or {}
