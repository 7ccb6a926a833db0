"""Divides a Dockerfile into stages, and resolves the names in FROM and `--from`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from node_agent.images.builds.plan.flags import Flags
from node_agent.images.builds.plan.steps import FromContext, FromImage, FromStage, Origin, Scratch
from node_agent.images.store.platforms import normal_platform
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.budget import Budget
from pyswarm.images.dockerfiles import global_arguments
from pyswarm.images.expansion import expand
from pyswarm.images.instructions import Instruction, instructions, naming_line
from pyswarm.images.references import familiar

MAX_STAGES = 1000


@dataclass(frozen=True, slots=True)
class Block:
    """A stage as it is written."""

    number: int
    name: str | None
    start: Instruction
    body: list[Instruction]


class Outline:
    """The stages of a Dockerfile, and the arguments, budget and warnings that they share."""

    def __init__(self, text: str, request: BuildImage, node_platform: str) -> None:
        parsed = list(instructions(text))
        self.request = request
        self.platform = normal_platform(next(iter(request.platforms), node_platform))
        self.budget = Budget()
        self.warnings: list[str] = []
        self.blocks = _split(parsed)
        self.target = self._find_target()
        predefined = {
            **_platform_arguments("BUILD", node_platform),
            **_platform_arguments("TARGET", self.platform),
            "TARGETSTAGE": request.target or self.target.name or "default",
        }
        self.global_arguments = global_arguments(parsed, request.args, self.budget, predefined)

    def _find_target(self) -> Block:
        if not self.request.target:
            return self.blocks[-1]
        target = self._find_stage(self.request.target, self.blocks)
        if target is None:
            raise Invalid(f'target stage "{self.request.target}" could not be found in the Dockerfile')
        return target

    def expand(self, word: str) -> str:
        """Expand a word with the arguments that are declared before the first FROM."""
        return expand(word, self.global_arguments, self.target.start.escape, self.budget)

    def base(self, block: Block) -> Origin:
        """Return the origin of the files and configuration with which a stage starts."""
        flag = Flags(block.start, ("platform",), self.expand).value("platform")
        platform = normal_platform(flag) if flag else self.platform
        name = block.name if self._is_replaced(block) else self.expand(block.start.words[0])
        if not name:
            raise Invalid("the base image's name is empty: set the build argument that it uses")
        return self._resolve(name, block, platform)

    def body(self, block: Block) -> Sequence[Instruction]:
        """Return the instructions after a stage's FROM that the build executes."""
        return () if self._is_replaced(block) else block.body

    def source(self, name: str, block: Block) -> Origin:
        """Return the origin that `--from=name` means in a stage."""
        origin = self._resolve(name, block, self.platform)
        is_plain_image = isinstance(origin, FromImage) and origin.name not in self.request.additional_contexts
        if is_plain_image and self._find_stage(name, self.blocks[block.number :]):
            self.warnings.append(f"--from={name} is taken as an image: to use the stage, define it earlier")
        return origin

    def _is_replaced(self, block: Block) -> bool:
        return block.name in self.request.additional_contexts

    def _resolve(self, name: str, block: Block, platform: str) -> Origin:
        """Look a name up among the additional contexts, then among the earlier stages, or take it as an image."""
        for spelling in (name, familiar(name).removesuffix(":latest")):
            if location := self.request.additional_contexts.get(spelling):
                is_image = location.startswith("docker-image://")
                return FromImage(spelling, platform) if is_image else FromContext(spelling)
        if stage := self._find_stage(name, self.blocks[: block.number]):
            return FromStage(stage.number)
        return Scratch() if name == "scratch" else FromImage(name, platform)

    def _find_stage(self, name: str, blocks: Sequence[Block]) -> Block | None:
        self.budget.spend(len(blocks))
        wanted = name.lower()
        return next((block for block in reversed(blocks) if wanted in (block.name, str(block.number))), None)


def _split(parsed: Sequence[Instruction]) -> Sequence[Block]:
    blocks: list[Block] = []
    for instruction in parsed:
        with naming_line(instruction.line):
            if instruction.keyword == "FROM" and not instruction.onbuild:
                blocks.append(Block(len(blocks), _stage_name(instruction), instruction, []))
            elif blocks:
                blocks[-1].body.append(instruction)
            elif instruction.keyword != "ARG":
                raise Invalid("only ARG may come before the first FROM")
    if not blocks:
        raise Invalid("the Dockerfile cannot be empty: it needs a FROM instruction")
    if len(blocks) > MAX_STAGES:
        raise Invalid(f"the Dockerfile has more than {MAX_STAGES} stages: split it")
    return blocks


def _stage_name(start: Instruction) -> str | None:
    match [word.lower() for word in start.words]:
        case [_]:
            return None
        case [_, "as", name]:
            return name
        case _:
            raise Invalid("write FROM IMAGE, or FROM IMAGE AS NAME")


def _platform_arguments(prefix: str, platform: str) -> Mapping[str, str]:
    system, _, rest = platform.partition("/")
    architecture, _, variant = rest.partition("/")
    values = {"PLATFORM": platform, "OS": system, "OSVERSION": "", "ARCH": architecture, "VARIANT": variant}
    return {prefix + name: value for name, value in values.items()}
