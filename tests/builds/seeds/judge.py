"""Builds seeds with pyswarm, and reports how the outcomes differ from BuildKit's."""

import asyncio
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from node_agent.images.assembly import Images
from node_agent.interfaces import Paths
from node_agent.storage import mounts
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from tests.builds.corpus import builds, write_entry
from tests.builds.seeds.bases import base_builds
from tests.builds.seeds.buildkit import expected_outcomes
from tests.builds.seeds.generator import DOWNLOADS, PORT, Case, generate
from tests.builds.seeds.outcomes import Outcome, differences
from tests.integration.image_lab import Lab, build_from_client, open_images
from tests.integration.sandbox_builds import SharedNetwork, build_as_from_git
from tests.no_route_out import only_loopback
from tests.threaded_server import in_thread


def record(seeds: Sequence[int], cache: Path, *, sandboxed: bool) -> dict[int, list[Outcome]]:
    """Return BuildKit's outcomes by seed."""
    cases = [_case(seed, sandboxed) for seed in seeds]
    with _isolated_lab() as lab:
        return dict(zip(seeds, expected_outcomes(cases, cache, lab.paths.run / "docker"), strict=True))


def compare(expected: Mapping[int, Sequence[Outcome]], *, sandboxed: bool) -> dict[int, list[str]]:
    """Build the seeds in one new store, and return the differences of those that have any."""
    with _isolated_lab() as lab:
        return asyncio.run(_compare(lab, expected, sandboxed))


def _case(seed: int, sandboxed: bool) -> Case:
    case = generate(seed)
    return {**case, "ssh": False} if sandboxed else case  # a sandbox gets no SSH agent


async def _compare(
    lab: Lab, expected: Mapping[int, Sequence[Outcome]], sandboxed: bool
) -> dict[int, list[str]]:
    images = open_images(lab.paths)
    differing: dict[int, list[str]] = {}
    try:
        for request in base_builds(lab.directory / "bases"):
            await images.builds.builder.build(request, lambda line: None)
        for seed, outcomes in expected.items():
            requests = builds(_case(seed, sandboxed), lab.directory / str(seed))
            for title, theirs, request in zip(("build", "rebuild"), outcomes, requests, strict=False):
                try:
                    ours = await _build(lab, images, request, sandboxed)
                except Exception as crash:
                    lines = [f"pyswarm crashed: {crash!r}"]
                else:
                    lines = differences(theirs, ours)
                if lines:
                    differing[seed] = [f"{title}: {line}" for line in lines]
                    break
    finally:
        await images.stop(remove=True)
    return differing


async def _build(lab: Lab, images: Images, request: BuildImage, sandboxed: bool) -> Outcome:
    output: list[str] = []
    try:
        if sandboxed:
            await build_as_from_git(lab, images, request, output.append, network_type=SharedNetwork)
        else:
            await build_from_client(lab, images, replace(request, network="host"), output.append)
    except Invalid as error:
        return Outcome.of_failure(str(error))
    root = await images.for_tasks.mount(await images.for_tasks.ensure("result", "never", ""))
    return Outcome.of_image(await images.store.listing.inspect("result"), root, "\n".join(output))


class _QuietFiles(SimpleHTTPRequestHandler):
    def log_message(self, format: str, *args: object) -> None:
        """Log no requests."""


@contextmanager
def _isolated_lab() -> Iterator[Lab]:
    """Yield scratch directories, in a network that has nothing but the server of `DOWNLOADS`."""
    with only_loopback(), tempfile.TemporaryDirectory(dir="/var/tmp", prefix="seeds-") as scratch:
        directory = Path(scratch)
        for name, entry in DOWNLOADS.items():
            write_entry(directory / "downloads", name, entry)
        handler = partial(_QuietFiles, directory=str(directory / "downloads"))
        paths = Paths(state=directory / "state", run=directory / "run")
        paths.run.mkdir()
        mounts.mount("tmpfs", paths.run, "tmpfs")
        try:
            with in_thread(ThreadingHTTPServer(("127.0.0.1", PORT), handler)):
                yield Lab(directory, paths)
        finally:
            mounts.unmount_below(directory)
