"""Asks the nodes which images they have."""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.images.lookup import BUILT_TIMEOUT, RESOLVE_TIMEOUT, Images
from manager.images.plan import added_images, lasting_images, refuse_lost_images
from pyswarm.api.node_commands import DescribeImage, Located
from pyswarm.errors import PyswarmError
from pyswarm.images.image_sources import locate
from pyswarm.rules.backups.image_rules import service_images
from pyswarm.specs import ServiceSpec


@dataclass(frozen=True, slots=True)
class Survey:
    locations: Mapping[str, Sequence[str]]
    """The ready nodes that have each image."""
    local: set[str]
    """The images that did not come from a registry."""
    silent: Collection[str]
    """The ready nodes that did not answer."""
    pulled: Collection[str] = ()
    """The images that a node has pulled from their registry."""


class Inventory:
    def __init__(self, controller: Controller, images: Images) -> None:
        self._controller = controller
        self.ask = images.ask_node

    def ready_nodes(self) -> list[str]:
        view = self._controller.state.view
        return sorted(node.id for node in view.nodes() if view.is_ready(node.id))

    async def survey(self, images: Collection[str]) -> Survey:
        nodes, references = self.ready_nodes() if images else [], tuple(sorted(images))
        replies = await asyncio.gather(*(self._locate(id, references) for id in nodes))
        answers = {id: reply for id, reply in zip(nodes, replies, strict=True) if reply}
        locations: dict[str, list[str]] = {image: [] for image in images}
        for id, answer in answers.items():
            for image in locations.keys() & answer["present"]:
                locations[image].append(id)
        local = {image for answer in answers.values() for image in answer["local"] if locations.get(image)}
        pulled = {image for answer in answers.values() for image in answer["pulled"]}
        return Survey(locations, local, set(nodes) - answers.keys(), pulled)

    async def survey_only_copies(self, node_id: str) -> Survey:
        """Survey the images that would be lost with a node: those that services need or users have made, that did not
        come from a registry, and that only drained nodes have besides. The cluster's last node has none."""
        view, ready = self._controller.state.view, self.ready_nodes()
        candidates: set[str] = set()
        is_one_of_several = node_id in ready and len(ready) > 1
        if is_one_of_several and (answer := await self._locate(node_id, tuple(sorted(lasting_images(view))))):
            never_pulled = set(answer["present"]).difference(answer["pulled"])
            candidates = {*answer["local"], *never_pulled, *answer["by_users"]}
        survey = await self.survey(candidates)
        staying = {node.id for node in view.nodes() if node.id != node_id and not node.empties}
        locations = {image: nodes for image, nodes in survey.locations.items() if staying.isdisjoint(nodes)}
        return Survey(locations, set(locations), survey.silent)

    async def missing_images(self) -> set[str]:
        """Return the services' images that neither a ready node nor a registry can supply."""
        users = service_images(self._controller.state.view.services())
        # An image without a digest was never found, on any node.
        return await self._find_lost({image: spec for image, spec in users.items() if "@" in image})

    async def _locate(self, node_id: str, references: tuple[str, ...]) -> Located | None:
        node = self._controller.state.view.node(node_id)
        return await locate(self.ask, node, references, BUILT_TIMEOUT) if node else None

    async def guarded[T](self, rollback: Callable[[Transaction], T]) -> Callable[[Transaction], T]:
        """Return the rollback as a mutation that raises Invalid if one of its images is lost."""
        lost = await self.lost_images(rollback)

        def checked(tx: Transaction) -> T:
            result = rollback(tx)
            refuse_lost_images(tx.changes, lost)
            return result

        return checked

    async def lost_images(self, rollback: Callable[[Transaction], object]) -> set[str]:
        """Return the images that a rollback needs, and that neither a ready node nor a registry can supply.

        If a node does not answer, no image counts as lost, so that doubt never prevents a rollback."""

        def rehearse(tx: Transaction) -> dict[str, ServiceSpec]:
            try:
                rollback(tx)
                return added_images(tx.changes)
            except PyswarmError:  # the real attempt reports it
                return {}
            finally:
                tx.undo()

        return await self._find_lost(await self._controller.submit(rehearse))

    async def _find_lost(self, users: Mapping[str, ServiceSpec]) -> set[str]:
        survey = await self.survey(users)
        if survey.silent or not self.ready_nodes():
            return set()
        absent = [image for image, nodes in survey.locations.items() if not nodes]
        pullable = await asyncio.gather(*(self._can_pull(image, users[image]) for image in absent))
        return {image for image, can_pull in zip(absent, pullable, strict=True) if not can_pull}

    async def find_lost_without(
        self, users: Mapping[str, ServiceSpec], node_ids: Collection[str]
    ) -> list[str]:
        """Return the images that neither a registry nor a ready node besides these is known to have."""
        survey = await self.survey(users)
        absent = [image for image, nodes in survey.locations.items() if set(nodes) <= set(node_ids)]
        # A pull shows that the registry has the image, even while the registry cannot be reached.
        unproven = sorted(image for image in absent if image not in survey.pulled)
        pushed = await asyncio.gather(*(self._was_pushed(image, users[image]) for image in unproven))
        return [image for image, was_pushed in zip(unproven, pushed, strict=True) if not was_pushed]

    async def _was_pushed(self, image: str, spec: ServiceSpec) -> bool:
        """Only a name with a registry or a namespace can have been pushed."""
        return "/" in image and await self._can_pull(image, spec, needs_registry=True)

    async def _can_pull(self, image: str, spec: ServiceSpec, *, needs_registry: bool = False) -> bool:
        """Ask the registry, through a node of the service: the leader may have no route to it."""
        if image == spec.task.container.image and spec.task.pull_policy in ("build", "never"):
            return False
        view = self._controller.state.view
        service = view.service_named(spec.name)
        tasks = view.tasks_of_service(service.id) if service else ()
        node_id = next((task.node_id for task in tasks if view.is_ready(task.node_id)), "")
        request = DescribeImage(reference=image, auth=spec.task.registry_auth, needs_registry=needs_registry)
        return not isinstance(await self.ask(node_id, request, RESOLVE_TIMEOUT), PyswarmError)
