"""Finds the stages that a build needs, and plans them."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from node_agent.images.builds.plan.copy_step import plan_copy
from node_agent.images.builds.plan.documents import summarize, written_documents
from node_agent.images.builds.plan.metadata import SETTERS
from node_agent.images.builds.plan.outline import Block, Outline
from node_agent.images.builds.plan.run_step import plan_run
from node_agent.images.builds.plan.scope import Scope
from node_agent.images.builds.plan.steps import (
    FromImage,
    FromStage,
    ImageConfig,
    MakeDirectory,
    Operation,
    Origin,
    Plan,
    Stage,
    Step,
)
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.access import without_login
from pyswarm.images.dockerfiles import sources
from pyswarm.images.instructions import Instruction, instructions, naming_line

_Configs = Mapping[FromImage, ImageConfig]
_STEP_COST = 256
"""What the memory for one step counts in the budget, beside its text."""


class Planner:
    """Plans one build. Fetch what `missing_images` returns until it returns nothing, then call `plan`.

    The constructor and both methods raise Invalid for a bad Dockerfile.
    """

    def __init__(self, text: str, request: BuildImage, node_platform: str) -> None:
        self._outline = Outline(text, request, node_platform)
        self._bases: dict[int, Origin] = {}
        """The bases of the stages that are known to be needed."""
        self._triggers: dict[int, Sequence[Instruction]] = {}
        """The ONBUILD instructions that those stages inherit, once their base is known."""
        self._needed = {self._outline.target.number}

    def missing_images(self, configs: _Configs) -> Mapping[FromImage, int]:
        """Return the base images that `configs` lacks, each with its line. A further call returns more only if the
        ONBUILD triggers of those images need other stages.

        Images that are only copied from or mounted are not among them: see `Step.origins`.
        """
        missing: dict[FromImage, int] = {}
        for block in reversed(self._outline.blocks):  # a stage needs only earlier ones
            if block.number not in self._needed or block.number in self._triggers:
                continue
            if block.number not in self._bases:
                self._need_base(block)
                self._need_sources(block, self._outline.body(block))
            base = self._bases[block.number]
            if isinstance(base, FromImage) and base not in configs:
                missing[base] = block.start.line
            else:
                self._triggers[block.number] = self._inherit_triggers(block, configs)
                self._need_sources(block, self._triggers[block.number])
        return missing

    def plan(self, configs: _Configs) -> Plan:
        scopes: dict[int, Scope] = {}
        stages: list[Stage] = []
        for number in sorted(self._needed):
            block = self._outline.blocks[number]
            with naming_line(block.start.line):
                scopes[number] = self._start_scope(block, scopes, configs)
            stages.append(self._plan_stage(block, scopes[number]))
        return Plan(
            stages=_reachable(stages),
            platform=self._outline.platform,
            warnings=tuple(dict.fromkeys(self._outline.warnings)),
        )

    def _need_base(self, block: Block) -> None:
        with naming_line(block.start.line):
            base = self._bases[block.number] = self._outline.base(block)
        if isinstance(base, FromStage):
            self._needed.add(base.number)

    def _need_sources(self, block: Block, body: Sequence[Instruction]) -> None:
        for instruction in body:
            if not instruction.onbuild:
                with naming_line(instruction.line):
                    for name in sources(instruction):
                        self._needed.update(self._possible_stages(name, block))

    def _possible_stages(self, name: str, block: Block) -> Sequence[int]:
        """Return the numbers of the stages that an unexpanded `--from` may mean."""
        if "$" in name:  # the value is known only once the stage is planned
            self._outline.budget.spend(block.number)
            return range(block.number)
        origin = self._outline.source(self._outline.expand(name), block)
        return [origin.number] if isinstance(origin, FromStage) else []

    def _inherit_triggers(self, block: Block, configs: _Configs) -> Sequence[Instruction]:
        with naming_line(block.start.line):
            match self._bases[block.number]:
                case FromStage(number):
                    body = self._outline.body(self._outline.blocks[number])
                    self._outline.budget.spend(len(body))
                    triggers = [instruction for instruction in body if instruction.onbuild]
                case FromImage() as image:
                    triggers = list(instructions("\n".join(configs[image].get("OnBuild") or ())))
                case _:
                    return ()
            self._outline.budget.spend(sum(map(_cost, triggers)))
        return [replace(trigger, onbuild=False, line=block.start.line) for trigger in triggers]

    def _start_scope(self, block: Block, earlier: Mapping[int, Scope], configs: _Configs) -> Scope:
        match self._bases[block.number]:
            case FromStage(number):
                return earlier[number].child(block)
            case FromImage() as image:
                return Scope(self._outline, block, image.platform, configs[image])
            case _:
                return Scope(self._outline, block, self._outline.platform, {"WorkingDir": "/"})

    def _plan_stage(self, block: Block, scope: Scope) -> Stage:
        body = (*self._triggers[block.number], *self._outline.body(block))
        steps = tuple(_plan_step(instruction, scope) for instruction in body)
        if block is self._outline.target and (labels := self._outline.request.labels):
            scope.config.setdefault("Labels", {}).update(sorted(labels.items()))
        return Stage(
            number=block.number,
            name=block.name,
            line=block.start.line,
            text=block.start.text,
            base=self._bases[block.number],
            platform=scope.platform,
            steps=steps,
            config=scope.image_config(),
            author=scope.author,
        )


def _plan_step(instruction: Instruction, scope: Scope) -> Step:
    with naming_line(instruction.line):
        operation, history = _apply(instruction, scope)
        scope.outline.budget.spend(_cost(instruction) + len(history) + len(scope.user))
    return Step(line=instruction.line, text=summarize(instruction), history=history, operation=operation)


def _apply(instruction: Instruction, scope: Scope) -> tuple[Operation | None, str]:
    """Apply an instruction to the scope. Returns its operation on files, and its text for the image's history."""
    keyword = instruction.keyword
    if not instruction.arguments and keyword not in ("CMD", "ENTRYPOINT"):
        raise Invalid(f"{keyword} requires at least one argument")
    if keyword in ("FROM", "ONBUILD"):
        raise Invalid(f"{keyword} is not allowed as an ONBUILD trigger")
    if instruction.onbuild:
        scope.config.setdefault("OnBuild", []).append(instruction.text + written_documents(instruction))
        return None, summarize(instruction)
    if keyword == "RUN":
        run = plan_run(instruction, scope)
        return run, " ".join((keyword, *run.argv))
    if keyword in ("COPY", "ADD"):
        copy = plan_copy(instruction, scope)
        documents = (f"<<{file.name}" for file in copy.inline_files)
        return copy, " ".join((keyword, *map(without_login, copy.sources), *documents, copy.destination))
    arguments = SETTERS[keyword](instruction, scope)
    history = f"{keyword} {arguments}"
    if keyword == "WORKDIR" and (path := scope.absolute(".")) != "/":
        return MakeDirectory(path=path, chown=scope.user or None), history
    return None, history


def _cost(instruction: Instruction) -> int:
    return _STEP_COST + len(instruction.text) + len(written_documents(instruction))


def _reachable(stages: Sequence[Stage]) -> Mapping[int, Stage]:
    """Drop the stages that were planned only because a variable in `--from` might have named them."""
    used: set[Origin] = {FromStage(stages[-1].number)}
    for stage in reversed(stages):
        if FromStage(stage.number) in used:
            used.add(stage.base)
            used.update(origin for step in stage.steps for origin in step.origins)
    return {stage.number: stage for stage in stages if FromStage(stage.number) in used}
