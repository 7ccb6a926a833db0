"""Describes what a command that removes images does to a node. The store has no record of those."""

from collections.abc import Sequence

from manager.core.state import View
from manager.images.inventory import Inventory
from pyswarm.api import Effect, NodeCommand
from pyswarm.api.node_commands import (
    IdentifyImages,
    ListImages,
    NodeRequest,
    PruneImages,
    RemoveImages,
    Struct,
    read,
)
from pyswarm.docker import human
from pyswarm.errors import Conflict, NoSuchObject, PyswarmError
from pyswarm.images.references import familiar, tagged

TIMEOUT = 8.0
"""Seconds for which a dialog waits for the node."""


async def describe(inventory: Inventory, view: View, node_id: str, command: NodeCommand) -> Sequence[Effect]:
    """Raises the node's error if it does not answer, as the command would."""
    host = view.hostname(node_id)
    if command.verb == PruneImages.verb:
        images = "images" if read(PruneImages, command.args).all else "untagged images"
        return (
            Effect(kind="goes", text=f"The {images} on `{host}` that nothing needs, and unused build cache"),
            Effect(kind="stays", text="Each image that a container, service, revision or build needs"),
        )
    request = read(RemoveImages, command.args)

    async def ask[Answer](question: NodeRequest[Answer]) -> Answer:
        answer = await inventory.ask(node_id, question, TIMEOUT)
        if isinstance(answer, PyswarmError):
            raise answer
        return answer

    images = await ask(ListImages())
    aliases = await ask(IdentifyImages(references=(*request.references, *(image["Id"] for image in images))))
    if missing := [reference for reference in request.references if reference not in aliases]:
        raise NoSuchObject("image", missing[0])
    effects: list[Effect] = []
    for image in images:
        if references := [name for name in request.references if aliases[name] == aliases.get(image["Id"])]:
            effects.append(_describe_removal(image, references, host, force=request.force))
    return effects


def _describe_removal(image: Struct, references: Sequence[str], host: str, *, force: bool) -> Effect:
    tags = {familiar(tag) for tag in image.get("RepoTags") or ()}
    untagged = tags.intersection(familiar(tagged(reference)) for reference in references)
    name = ", ".join(sorted(untagged or tags)) or human.short(image["Id"].removeprefix("sha256:"))
    if untagged and (untagged != tags or (force and image.get("Containers"))):
        return Effect(kind="goes", text=f"The name `{name}` on `{host}`, but not its image")
    if image.get("Containers"):
        raise Conflict(f"cannot remove image {name}: a task on {host} uses it; remove the service first")
    text = (
        f"Image `{name}` ({human.binary_size(image.get('Size', 0))} on `{host}`). Unless a registry or another node "
        "has it, it has to be built again"
    )
    return Effect(kind="goes", text=text)
