"""Asks the nodes where images are, and decides which of them a backup must hold."""

import asyncio
from collections.abc import Awaitable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from pyswarm.api.node_commands import DescribeImage, Located, LocateImages, NodeRequest
from pyswarm.errors import PyswarmError
from pyswarm.objects import Node
from pyswarm.specs import ServiceSpec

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

    An image counts as being in a registry only if a node has pulled it, or if no node has it and its registry does. Its
    manifest proves nothing: one that was loaded from Docker's archive looks like a registry's."""
    nodes = sorted(ready if images else (), key=lambda node: (node.role != "manager", node.id))
    replies = await asyncio.gather(*(locate(ask, node, tuple(images), SURVEY_TIMEOUT) for node in nodes))
    answers = {node.id: reply for node, reply in zip(nodes, replies, strict=True) if reply}
    to_save: dict[str, Sequence[str]] = {}
    absent: list[str] = []
    for image in images:
        holders = [id for id, answer in answers.items() if image in answer["present"]]
        makers = [id for id in holders if image in answers[id]["local"]]
        if not holders:
            absent.append(image)
        elif makers or not any(image in answers[id]["pulled"] for id in holders):
            to_save[image] = list(dict.fromkeys([*makers, *holders]))
    slots = asyncio.Semaphore(MAX_CONCURRENT_LOOKUPS)

    async def why_missing(image: str) -> str:
        task = images[image].task
        if image == task.container.image and task.pull_policy in ("build", "never"):
            return "no node that answers has it"
        async with slots:
            answer = await ask("", DescribeImage(reference=image, auth=task.registry_auth), SURVEY_TIMEOUT)
        if isinstance(answer, PyswarmError):
            return f"no node that answers has it, and its registry does not supply it: {answer}"
        return ""

    causes = await asyncio.gather(*map(why_missing, absent))
    return ImageSources(to_save, {image: cause for image, cause in zip(absent, causes, strict=True) if cause})
