"""Asks the nodes where images are, and decides which of them a backup must hold."""

import asyncio
from collections.abc import Awaitable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from pyswarm.api.node_commands import DescribeImage, Located, LocateImages, NodeRequest
from pyswarm.errors import PyswarmError
from pyswarm.images.references import registry_of
from pyswarm.objects import Node
from pyswarm.specs import ServiceSpec, TaskSpec

SURVEY_TIMEOUT = 30.0
"""Seconds for a node's or a registry's answer."""
MAX_CONCURRENT_LOOKUPS = 8


class Ask(Protocol):
    """Sends a request to a node ("" for the manager's own), and returns its result or the error."""

    def __call__[Answer](
        self, node_id: str, request: NodeRequest[Answer], seconds: float, /
    ) -> Awaitable[Answer | PyswarmError]: ...


@dataclass(frozen=True, slots=True)
class ImageSources:
    """Where images can be had. An image that is in neither mapping is in a registry."""

    to_save: Mapping[str, Sequence[str]]
    """The images that a backup must hold, each with the ids of the nodes that have it, best first."""
    missing: Mapping[str, str]
    """The images that neither a ready node nor a registry supplies, each with the cause."""


async def locate(ask: Ask, node: Node, references: tuple[str, ...], seconds: float) -> Located | None:
    """Return which of the images a node has; None if it does not answer."""
    answer = await ask(node.id, LocateImages(references=references), seconds)
    return None if isinstance(answer, PyswarmError) else answer


async def find_sources(ask: Ask, ready: Sequence[Node], images: Mapping[str, ServiceSpec]) -> ImageSources:
    """Find out where the images can be had, given the ready nodes and a spec that uses each image.

    An image that a node has counts as being in a registry only if a node has pulled it: one that was loaded from
    Docker's archive looks like a registry's. Every such image is checked there, with its service's stored login."""
    nodes = sorted(ready if images else (), key=lambda node: (node.role != "manager", node.id))
    replies = await asyncio.gather(*(locate(ask, node, tuple(images), SURVEY_TIMEOUT) for node in nodes))
    answers = {node.id: reply for node, reply in zip(nodes, replies, strict=True) if reply}
    to_save: dict[str, Sequence[str]] = {}
    missing: dict[str, str] = {}
    slots = asyncio.Semaphore(MAX_CONCURRENT_LOOKUPS)

    async def classify(image: str) -> None:
        holders = [id for id, answer in answers.items() if image in answer["present"]]
        makers = [id for id in holders if image in answers[id]["local"]]
        pullers = [id for id in holders if image in answers[id]["pulled"]]
        if makers or (holders and not pullers):
            to_save[image] = list(dict.fromkeys([*makers, *holders]))
            return
        async with slots:  # a node that has pulled the image has a route to the registry
            problem = await _find_pull_problem(ask, pullers[0] if pullers else "", image, images[image].task)
        if problem and holders:
            to_save[image] = holders
        elif problem:
            missing[image] = f"no node that answers has it, and {problem}"

    await asyncio.gather(*map(classify, images))
    return ImageSources({image: to_save[image] for image in images if image in to_save}, missing)


async def _find_pull_problem(ask: Ask, node_id: str, image: str, task: TaskSpec) -> str | None:
    """Return why a restored cluster might not get the image from its registry. No answer is no proof that it would."""
    if image == task.container.image and task.pull_policy in ("build", "never"):
        return "its service does not pull it"
    auth = task.registry_auth if registry_of(image) == registry_of(task.container.image) else ""
    answer = await ask(
        node_id, DescribeImage(reference=image, auth=auth, needs_registry=True), SURVEY_TIMEOUT
    )
    return f"its registry does not supply it: {answer}" if isinstance(answer, PyswarmError) else None
