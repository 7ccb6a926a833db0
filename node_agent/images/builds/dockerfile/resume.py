"""Determines the inputs of each build step, and writes the Dockerfile that continues a stage after its cached steps."""

from __future__ import annotations

import json
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from node_agent.images.builds.dockerfile.inputs import URL
from node_agent.images.builds.dockerfile.output import (
    CONTEXT,
    STAGE,
    Step,
    Translation,
    count_user_steps,
    stage_name,
)
from pyswarm.images.dockerfiles import sources
from pyswarm.images.instructions import Instruction, instructions


@dataclass(frozen=True, slots=True, kw_only=True)
class Reads:
    """The inputs that a build step's result depends on, apart from its instruction and its parent image.

    Image ids are not listed, nor are the digests of here-documents and mounted files. These are written into the
    instruction itself when the Dockerfile is translated for buildah.
    """

    stages: Sequence[str] = ()
    context: str = ""
    """The additional context that `files` are in; "" for the build context."""
    files: Sequence[str] = ()
    """The paths and patterns of the files that the step copies from the build context."""
    arguments: bool = False
    """Whether the step's result depends on the values of the build arguments."""
    remote: bool = False
    """Whether the step downloads files. If so, only buildah can tell whether a cached result is still valid."""


def reads(step: Step, contexts: Mapping[str, str]) -> Reads:
    """Return the inputs that a Dockerfile step's result depends on. `contexts` has the build's additional build
    contexts, by name."""
    instruction = _parsed(step)
    origins = sources(instruction)
    found = Reads(
        stages=[name for name in origins if name.startswith(STAGE) and name not in contexts],
        arguments=instruction.keyword in ("RUN", "ARG") or "$" in step.text,
    )
    origin = next(iter(origins), "")
    if instruction.keyword not in ("COPY", "ADD") or origin == CONTEXT or (origin and origin not in contexts):
        return found
    paths = _sources(instruction)
    return replace(found, context=origin, files=paths, remote=not paths or any(map(URL.match, paths)))


def _parsed(step: Step) -> Instruction:
    instruction = next(iter(instructions(Translation(stages=[[step]]).text)))
    return replace(instruction, keyword="ONBUILD", rest="") if instruction.onbuild else instruction


def _sources(copy: Instruction) -> Sequence[str]:
    """Return the source paths of a COPY or ADD instruction, unquoted. The result is empty if they cannot be parsed."""
    try:
        words = json.loads(copy.arguments) if copy.arguments.startswith("[") else copy.arguments.split()
        return ["".join(shlex.split(word)) for word in words[:-1]]
    except ValueError:
        return ()


def base_of(steps: Sequence[Step]) -> str:
    """Return the image id, stage name or `scratch` that a stage begins with."""
    return steps[0].text.split()[1]


def last_resumable(steps: Sequence[Step]) -> int:
    """Return how many of a stage's steps after FROM may come from the cache, if the remaining steps must still be
    built.

    The remaining steps are built as a new stage, whose FROM is the last cached image. Three instructions behave
    differently when they are part of a base image, so the cached steps must end before the first of them:
    - ONBUILD, because the new FROM would run the trigger.
    - VOLUME, because buildah would treat it as a volume of the base image.
    - A CMD that is followed by ENTRYPOINT, because ENTRYPOINT resets a CMD from the base image.
    """
    keywords = [step.text.partition(" ")[0].upper() for step in steps[1:]]
    for number, keyword in enumerate(keywords):
        if keyword in ("ONBUILD", "VOLUME") or (keyword == "CMD" and "ENTRYPOINT" in keywords[number:]):
            return number
    return len(keywords)


def heading(translation: Translation, number: int) -> str:
    """Return the prefix for a stage's steps in the build output, such as `[2/3] `. A single-stage build has no
    prefix."""
    return f"[{number + 1}/{len(translation.stages)}] " if len(translation.stages) > 1 else ""


def resumed(
    translation: Translation, number: int, done: int, end: int, image: str, stages: Mapping[str, str]
) -> Translation:
    """Return a Dockerfile that continues a partly built stage, up to and including step `end`.

    `number` is the stage's index. Its first `done` steps after FROM are already built, and `image` is their result.
    `stages` has the image id of each other stage that the remaining steps read from, by stage name. ARGs are declared
    again, because an image does not store them.
    """
    steps = translation.stages[number]
    before, rest = steps[: done + 1], steps[done + 1 : end + 1]
    needs_arguments = any(step.text.startswith("RUN ") or "$" in step.text for step in rest)
    arguments = [Step(step.text) for step in before if needs_arguments and step.text.startswith("ARG ")]
    return replace(
        translation,
        stages=[
            *([Step(f"FROM {id} AS {name}")] for name, id in stages.items()),
            [Step(f"FROM {image} AS {stage_name(number)}"), *arguments, *rest],
        ],
        heading=heading(translation, number),
        skipped=count_user_steps(before),
        postponed=count_user_steps(steps[end + 1 :]),
    )
