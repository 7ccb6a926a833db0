"""Runs the stages of a plan together. A step waits only for the stages that it reads."""

import asyncio
import itertools
from collections.abc import Generator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from node_agent.images.builds.build_log import BuildLog
from node_agent.images.builds.export.configuration import HistoryEntry
from node_agent.images.builds.export.early_layers import EarlyLayers
from node_agent.images.builds.layers.snapshot import Layer, Snapshot
from node_agent.images.builds.operations import Source, Sources
from node_agent.images.builds.plan.steps import FromImage, FromStage, Origin, Plan, Stage, Step
from node_agent.images.builds.step_layers import StepLayers
from node_agent.images.store.image_store import StoredImage
from pyswarm.api import BuildStep
from pyswarm.errors import Invalid, PyswarmError, reworded
from pyswarm.plumbing.concurrency import run_all

_MAX_INSTRUCTION = 64 * 1024
"""The number of characters of an instruction that events carry."""


@dataclass(frozen=True, slots=True)
class StageResult:
    base: StoredImage | None
    snapshot: Snapshot
    history: tuple[HistoryEntry, ...] = ()
    """The steps since `base`."""


@dataclass(frozen=True, slots=True)
class Inputs:
    """All origins of a plan other than its own stages."""

    images: Mapping[FromImage, StoredImage]
    sources: Sources


class Executor:
    """Executes one plan."""

    def __init__(
        self, plan: Plan, inputs: Inputs, layers: StepLayers, log: BuildLog, early: EarlyLayers
    ) -> None:
        self._plan = plan
        self._inputs = inputs
        self._layers = layers
        self._log = log
        self._early = early
        self._shipped = {stage.number for stage in plan.shipped_stages}
        self._step_ids = itertools.count(1)
        self._results: dict[int, StageResult] = {}
        self._finished = {number: asyncio.Event() for number in plan.stages}

    async def run(self) -> StageResult:
        """Return the target stage. The first step that fails stops all others, and its error is raised."""
        stages = self._plan.stages.values()
        await run_all(
            self._run_stage(stage, f"{position}/{len(stages)}" if len(stages) > 1 else "")
            for position, stage in enumerate(stages, 1)
        )
        return self._results[self._plan.target.number]

    async def _run_stage(self, stage: Stage, label: str) -> None:
        total = len(stage.steps) + 1
        start = await self._get_base(stage)
        reported = self._identify(label, f"1/{total}", stage.text)
        self._log.finish(reported)
        snapshot, history = start.snapshot, list(start.history)
        self._note_finished(stage, start.base, snapshot)
        for position, step in enumerate(stage.steps, 2):
            reported = self._identify(label, f"{position}/{total}", step.text)
            layer = await self._run_step(step, snapshot, reported)
            history.append(HistoryEntry(step.history, layer))
            if layer is not None:
                snapshot = snapshot.with_layer(layer)
                self._note_finished(stage, start.base, snapshot)
        if label:
            self._log.finish_stage(reported)
        self._results[stage.number] = StageResult(start.base, snapshot, tuple(history))
        self._finished[stage.number].set()

    def _note_finished(self, stage: Stage, base: StoredImage | None, snapshot: Snapshot) -> None:
        if stage.number in self._shipped:
            self._early.note(base, snapshot.layers)

    def _identify(self, stage: str, position: str, text: str) -> BuildStep:
        instruction = (
            text[:_MAX_INSTRUCTION].encode(errors="replace").decode()
        )  # a Dockerfile need not be UTF-8
        return BuildStep(id=next(self._step_ids), stage=stage, position=position, instruction=instruction)

    async def _run_step(self, step: Step, parent: Snapshot, reported: BuildStep) -> Layer | None:
        if step.operation is None:
            self._log.finish(reported)
            return None
        sources = {origin: await self._get_source(origin) for origin in step.origins}
        with naming_step(step):
            try:
                return await self._layers.get(step.operation, parent, sources, reported)
            except Exception as error:
                self._log.fail(reported, error)
                raise

    async def _get_base(self, stage: Stage) -> StageResult:
        if isinstance(stage.base, FromStage):
            return await self._wait_for(stage.base)
        source = self._inputs.sources[stage.base]
        if not isinstance(source, Snapshot):
            with naming_step(stage):
                raise Invalid(
                    "an additional build context can be used as a base image only if it names an image: "
                    "set it to docker-image://IMAGE"
                )
        image = self._inputs.images[stage.base] if isinstance(stage.base, FromImage) else None
        return StageResult(image, source)

    async def _get_source(self, origin: Origin) -> Source:
        if isinstance(origin, FromStage):
            return (await self._wait_for(origin)).snapshot
        return self._inputs.sources[origin]

    async def _wait_for(self, stage: FromStage) -> StageResult:
        await self._finished[stage.number].wait()
        return self._results[stage.number]


@contextmanager
def naming_step(step: Step | Stage) -> Generator[None]:
    """Add the line and the instruction to the block's error."""
    try:
        yield
    except PyswarmError as error:
        raise reworded(
            error, f'Dockerfile line {step.line}: building at STEP "{step.text}": {error}'
        ) from error
