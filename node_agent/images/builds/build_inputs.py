"""Plans a build, and gathers the images and contexts that the plan needs."""

from collections.abc import Callable, Mapping

from node_agent.images.builds.base_images import BaseImages
from node_agent.images.builds.build_contexts import BuildContexts
from node_agent.images.builds.executor import Inputs, naming_step
from node_agent.images.builds.layers.snapshot import Snapshot
from node_agent.images.builds.operations import Source
from node_agent.images.builds.plan.planner import Planner
from node_agent.images.builds.plan.steps import (
    FromContext,
    FromImage,
    ImageConfig,
    Origin,
    Plan,
    Scratch,
    Stage,
    Step,
)
from node_agent.images.store.image_store import ImageStore, StoredImage
from node_agent.images.store.platforms import node_platform
from node_agent.images.store.program import Progress
from node_agent.threads import in_thread
from pyswarm.images.instructions import naming_line
from pyswarm.plumbing.concurrency import run_all


class BuildInputs:
    """Belongs to one build, for which each image name is looked up once."""

    def __init__(
        self,
        store: ImageStore,
        bases: BaseImages,
        contexts: BuildContexts,
        protect: Callable[[str], None],
        progress: Progress,
    ) -> None:
        """`protect` keeps an image from being removed until the build ends."""
        self._store = store
        self._bases = bases
        self._contexts = contexts
        self._request = contexts.request
        self._protect = protect
        self._progress = progress
        self._images: dict[FromImage, StoredImage] = {}

    async def plan(self) -> Plan:
        """Plan in threads, because a Dockerfile near the limits takes seconds."""
        text = await self._contexts.read_dockerfile()
        planner = await in_thread(Planner, text, self._request, node_platform())
        configs: dict[FromImage, ImageConfig] = {}
        # This repeats if an image's ONBUILD needs further stages.
        while missing := await in_thread(planner.missing_images, configs):
            await run_all(self._get_base(image, line) for image, line in missing.items())
            for image in missing:
                configs[image] = self._store.raw_config(self._images[image]).get("config") or {}
        return await in_thread(planner.plan, configs)

    async def gather(self, plan: Plan) -> Inputs:
        sources: dict[Origin, Source] = {Scratch(): Snapshot()}

        async def add(origin: Origin, user: Step | Stage) -> None:
            with naming_step(user):
                if isinstance(origin, FromImage):
                    sources[origin] = self._snapshot_of(await self.get_image(origin))
                elif isinstance(origin, FromContext):
                    sources[origin] = await self._contexts.prepare(origin)

        await run_all(add(origin, user) for origin, user in _first_users(plan).items())
        return Inputs(self._images, sources)

    async def _get_base(self, wanted: FromImage, line: int) -> StoredImage:
        with naming_line(line):
            return await self.get_image(wanted)

    async def get_image(self, wanted: FromImage) -> StoredImage:
        if wanted not in self._images:
            self._images[wanted] = await self._bases.get(wanted, self._request, self._progress)
            self._protect(self._images[wanted].id)
        return self._images[wanted]

    def _snapshot_of(self, image: StoredImage) -> Snapshot:
        """The top layer's id covers all layers, so a base with only a new label keeps its cached steps."""
        directories = tuple(layer.directory for layer in self._store.layers_of(image))
        return Snapshot(image.layer, directories) if directories else Snapshot()


def _first_users(plan: Plan) -> Mapping[Origin, Step | Stage]:
    users: dict[Origin, Step | Stage] = {}
    for stage in plan.stages.values():
        users.setdefault(stage.base, stage)
        for step in stage.steps:
            for origin in step.origins:
                users.setdefault(origin, step)
    return users
