"""Runs a project's builds concurrently, except those that use each other's images."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from pathlib import Path

from compose.builds import Build, in_order
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import bases
from pyswarm.images.dockerignore import dockerfile_text
from pyswarm.images.references import parse
from pyswarm.plumbing.concurrency import run_concurrently

MAX_PARALLEL = 4


async def run_builds(builds: Sequence[Build], run: Callable[[Build], Awaitable[object]]) -> None:
    """Call `run` once for each image. The first failure cancels the other builds."""
    ordered = _put_bases_first(in_order(builds))
    finished = [asyncio.Event() for _ in ordered]
    slots = asyncio.Semaphore(MAX_PARALLEL)

    async def run_after_predecessors(number: int, earlier: Collection[int]) -> None:
        for each in earlier:
            await finished[each].wait()
        async with slots:
            await run(ordered[number])
        finished[number].set()

    async with run_concurrently(
        *(run_after_predecessors(*each) for each in enumerate(predecessors(ordered)))
    ) as running:
        await asyncio.gather(*running)


def _put_bases_first(builds: Sequence[Build]) -> list[Build]:
    """Move each build behind those whose images it uses."""
    makers = {name: build for build in builds for name in _names((build.image, *build.tags))}
    seen, ordered = set[int](), list[Build]()

    def visit(build: Build) -> None:
        if id(build) not in seen:
            seen.add(id(build))
            for name in sorted(makers.keys() & (_used_images(build) or ())):
                visit(makers[name])
            ordered.append(build)

    for build in builds:
        visit(build)
    return ordered


def predecessors(builds: Sequence[Build]) -> Sequence[Collection[int]]:
    """Return, for each build, the positions of the earlier builds that it must wait for. Two builds keep their order
    if one produces an image name that the other uses or also produces."""
    given = [_names((build.image, *build.tags)) for build in builds]
    used = [_used_images(each) for each in builds]

    def uses(one: int, other: int) -> bool:
        names = used[one]
        return names is None or not given[other].isdisjoint(names | given[one])

    return [[n for n in range(number) if uses(number, n) or uses(n, number)] for number in range(len(builds))]


def _used_images(build: Build) -> frozenset[str] | None:
    """Return the names of the images that a build uses; None if they are unknown, as for a context given by URL."""
    named = base_images(build)
    contexts = [location.removeprefix("docker-image://") for location in build.additional_contexts.values()]
    return _names((*named, *contexts)) if named is not None and all(named) else None


def base_images(build: Build) -> Sequence[str] | None:
    """Return the images that the Dockerfile names; None if it cannot be read."""
    try:
        return bases(
            build.dockerfile_inline or dockerfile_text(Path(build.context), build.dockerfile), build.args
        )
    except Invalid, OSError:
        return None


def _names(references: Sequence[str]) -> frozenset[str]:
    names: set[str] = set()
    for reference in references:
        with suppress(Invalid):
            names.update(parse(reference).local_names)
    return frozenset(names)
