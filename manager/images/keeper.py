"""Copies and removes the images of releases, and copies images off drained nodes. Runs on the leader.

Nothing is stored: after each relevant change, the nodes are asked which images they have."""

import asyncio
import logging
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from manager.core.controller import Controller
from manager.images import plan
from manager.images.distribution import ImageRelay
from manager.images.inventory import Inventory, Survey
from pyswarm.api import HeldImagesResponse
from pyswarm.api.node_commands import EnsureImage
from pyswarm.errors import PyswarmError
from pyswarm.plumbing.concurrency import within

log = logging.getLogger(__name__)

FIRST_RETRY, LAST_RETRY = 2.0, 600.0
"""The range of the seconds between attempts at unfinished work."""
IDLE_PERIOD = 3600.0
"""Seconds between checks without a change. Images also become obsolete by age."""
COLLECT_DELAY = 8.0
"""Seconds without a change before images are removed, so that deploys in quick succession do not wait for a removal."""
MAX_COLLECT_DELAY = 60.0
"""Seconds after which images are removed even if the changes go on."""
COPY_TIMEOUT, COLLECT_TIMEOUT, ANNOUNCE_TIMEOUT = 3600.0, 120.0, 5.0
MAX_CONCURRENT_COPIES = 4
NODES_PER_SECOND = 50
"""Limits how often the nodes of a large cluster are asked."""


class ImageKeeper:
    def __init__(self, controller: Controller, inventory: Inventory, relay: ImageRelay) -> None:
        self._controller = controller
        self._inventory = inventory
        self._relay = relay
        self._copy_due, self._collect_due = asyncio.Event(), asyncio.Event()
        self._copy_slots = asyncio.Semaphore(MAX_CONCURRENT_COPIES)
        self._copying: dict[str, str] = {}
        """The images that are being copied, each with the drained node that it leaves, or ""."""
        self._failures = defaultdict[str, Counter[str]](Counter)
        """The number of failed copies, by image and node."""

    async def run(self) -> None:
        with self._controller.on_change(plan.affects_images, self.recheck):
            async with asyncio.TaskGroup() as group:
                group.create_task(self._repeat(self._copy_due, lambda: self._start_copies(group)))
                group.create_task(self._repeat(self._collect_due, self._collect))

    def recheck(self) -> None:
        """Have the nodes' images checked again."""
        self._copy_due.set()
        self._collect_due.set()

    async def list_held(self, node_id: str) -> HeldImagesResponse:
        """Return the images of which a node has the only copy. One stays if its copy has failed on every target."""
        survey = await self._inventory.survey_only_copies(node_id)
        copying = {
            image
            for image, targets in self._drain_targets(node_id, survey).items()
            if any(not self._failures[image][target] for target in targets)
        }
        if copying - self._copying.keys():  # somebody waits, so the next attempt must not
            self._copy_due.set()
        # A node that is busy sending may not have answered the survey.
        copying.update(image for image, source in self._copying.items() if source == node_id)
        staying = survey.locations.keys() - copying
        return HeldImagesResponse(copying=tuple(sorted(copying)), staying=tuple(sorted(staying)))

    async def _repeat(self, due: asyncio.Event, work: Callable[[], Awaitable[bool]]) -> None:
        """Run `work` whenever it is due, and at growing intervals until it returns True."""
        delay = FIRST_RETRY
        while True:
            due.clear()
            finished = False
            try:
                finished = await work()
            except Exception:  # a bug here must not stop the leader
                log.exception("the images of releases could not be checked")
            await asyncio.sleep(len(self._inventory.ready_nodes()) / NODES_PER_SECOND)
            await within(IDLE_PERIOD if finished else delay, due.wait())
            delay = FIRST_RETRY if due.is_set() else min(2 * delay, LAST_RETRY)

    async def _start_copies(self, group: asyncio.TaskGroup) -> bool:
        """Start a copy of each image that is on too few nodes. Returns whether there was nothing to do."""
        survey = await self._inventory.survey(await self._controller.read(plan.recorded_images))
        self._relay.locations = survey.locations
        protected = survey.local & await self._controller.read(plan.protected_images)
        scarce = {image for image in protected if len(survey.locations[image]) < plan.COPIES}
        view = self._controller.state.view
        for image in sorted(scarce):
            targets = plan.copy_targets(view, image, survey.locations)
            self._start_copy(group, image, [id for id in targets if id not in survey.silent])
        for node_id in [node.id for node in view.nodes() if node.spec.availability == "drain"]:
            only_copies = await self._inventory.survey_only_copies(node_id)
            scarce.update(only_copies.locations)
            for image, targets in sorted(self._drain_targets(node_id, only_copies).items()):
                self._start_copy(group, image, targets, source=node_id)
        for image in self._failures.keys() - scarce:
            del self._failures[image]
        return not (self._copying or survey.silent or any(self._failures.values()))

    def _drain_targets(self, node_id: str, survey: Survey) -> dict[str, list[str]]:
        targets = plan.drain_targets(self._controller.state.view, node_id, survey.locations)
        return {image: [id for id in ids if id not in survey.silent] for image, ids in targets.items()}

    def _start_copy(
        self, group: asyncio.TaskGroup, image: str, targets: Sequence[str], source: str = ""
    ) -> None:
        if targets and image not in self._copying:
            self._copying[image] = source
            group.create_task(self._copy(image, min(targets, key=self._failures[image].__getitem__), source))

    async def _copy(self, image: str, node_id: str, source: str) -> None:
        async with self._copy_slots:
            with self._relay.allowing(image, node_id, source):
                request = EnsureImage(reference=image, policy="build")
                answer = await self._inventory.ask(node_id, request, COPY_TIMEOUT)
        del self._copying[image]
        if isinstance(answer, PyswarmError):
            self._failures[image][node_id] += 1
            log.warning("node %s could not take a copy of the image %s: %s", node_id, image, answer)

    async def _collect(self) -> bool:
        """Have the nodes remove obsolete images. Returns whether none is left."""
        await within(MAX_COLLECT_DELAY, self._announce_until_quiet())
        return await self._send_needs(COLLECT_TIMEOUT, defer=False)

    async def _announce_until_quiet(self) -> None:
        """Tell the nodes of each change at once: a node that needs space must know which images are obsolete."""
        self._collect_due.set()
        while await within(COLLECT_DELAY, self._collect_due.wait()):
            self._collect_due.clear()
            await self._send_needs(ANNOUNCE_TIMEOUT, defer=True)
            await asyncio.sleep(len(self._inventory.ready_nodes()) / NODES_PER_SECOND)

    async def _send_needs(self, seconds: float, *, defer: bool) -> bool:
        request = replace(await self._controller.read_latest(plan.collect_request), defer=defer)
        nodes = self._inventory.ready_nodes()
        answers = await asyncio.gather(*(self._inventory.ask(id, request, seconds) for id in nodes))
        return not any(isinstance(answer, PyswarmError) or answer["remaining"] for answer in answers)
