"""Finds the services' images of which a user's `RemoveImages` would take the only copy."""

from collections.abc import Collection, Mapping, Sequence

from manager.core.state import View
from manager.images.inventory import Inventory
from manager.images.lookup import BUILT_TIMEOUT
from pyswarm.api.node_commands import IdentifyImages, RemoveImages
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.images.references import parse
from pyswarm.rules.backups.image_rules import images_of
from pyswarm.rules.tasks.states import live, running
from pyswarm.specs import ServiceSpec

Aliases = Mapping[str, Sequence[str]]
"""The answer to `IdentifyImages`. References to one image have equal lists."""


def list_named_images(view: View) -> dict[str, ServiceSpec]:
    """Return the services' images, each with a spec that names it. Containers follow Docker's rules for removal."""
    specs = (s.spec for s in view.services() if not s.pending_delete and not s.spec.standalone)
    return {image: spec for spec in specs for image in images_of(spec)}


async def find_only_copies(
    inventory: Inventory, view: View, node_id: str, request: RemoveImages, also_removing: Collection[str]
) -> list[str]:
    """Return the named images that no ready node and no registry could supply after the request.

    The nodes in `also_removing` are serving such a request too, so their copies do not count."""
    users = list_named_images(view)
    if not users:
        return []
    tasks = (task for task in view.tasks_of_node(node_id) if live(task) and running(task))
    in_use = {image for task in tasks for image in task.spec.container.images}
    question = IdentifyImages(references=tuple(sorted({*request.references, *users, *in_use})))
    aliases = await inventory.ask(node_id, question, BUILT_TIMEOUT)
    if isinstance(aliases, PyswarmError):
        raise aliases
    removed = {image: spec for image, spec in users.items() if _is_removed(image, request, aliases, in_use)}
    return await inventory.find_lost_without(removed, {node_id, *also_removing})


def _is_removed(image: str, request: RemoveImages, aliases: Aliases, in_use: Collection[str]) -> bool:
    """Return whether the reference `image` leads nowhere after the request. This follows the node's `Cleaner`."""
    stored = aliases.get(image)
    if stored is None:
        return False
    names = {alias for alias in stored if not alias.startswith("sha256:")}
    matches = [
        _match(reference, names) for reference in request.references if aliases.get(reference) == stored
    ]
    untagged = set[str]().union(*matches)
    # An id or a digest matches no name, and stands for the whole image.
    is_last_name = bool(matches) and (not all(matches) or untagged == names)
    if is_last_name and not any(aliases.get(other) == stored for other in in_use):
        return True
    if is_last_name and not request.force:
        return False  # the node refuses this itself
    return "@" not in image and not untagged.isdisjoint(_match(image, names))


def _match(text: str, names: set[str]) -> set[str]:
    try:
        reference = parse(text)
    except Invalid:
        return set()
    return names.intersection([reference.pull_name] if reference.digest else reference.local_names)
