"""Loads, builds and deploys one git commit. The leader runs this as a child process (`manager.git.follower`).

It reads a `GitJob` from standard input and writes a `GitJobResult` to standard output. All its API calls are made on
behalf of the user who connected the repository.
"""

from __future__ import annotations

import asyncio
import sys
from collections import deque
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from cli import credentials
from cli.builds.parallel import run_builds
from cli.builds.submit import build_on, request_for
from cli.releases.checkout import Checkout
from cli.releases.directory import deploy_directory
from compose.builds import Build
from compose.convert import StackSpecs
from compose.start import shown_path
from pyswarm.api import DeployResponse, GitJob, GitJobResult, Release
from pyswarm.client import Client
from pyswarm.errors import Conflict, Invalid, PyswarmError, Unavailable, reworded
from pyswarm.images.references import registry_of
from pyswarm.specs import ServiceSpec
from pyswarm.transport.rpc import Peer
from pyswarm.transport.wire import from_bytes, to_bytes

BUILD_LINES = 15
"""How many of a failed build's last lines are reported."""


async def run(job: GitJob) -> GitJobResult:
    def with_relative_paths(text: object) -> str:
        """Return the text with its paths relative to the repository's root."""
        short = str(text).replace(f"{job.checkout}/", "").replace(f"{shown_path(job.checkout)}/", "")
        return short.encode(errors="replace").decode()

    source = job.source
    notes = Checkout(Path(job.checkout)).warnings()
    author = Peer("user", source.author_id) if source.author_id else Peer("admin", by=source.author)
    try:
        async with Client(job.control) as client:
            response = await _deploy(client.speaking_for(author), job)
    except (Unavailable, Conflict) as error:
        return GitJobResult(outcome="interrupted", error=with_relative_paths(error))
    except PyswarmError as error:
        return GitJobResult(outcome="broken", error="\n".join((with_relative_paths(error), *notes)))
    return GitJobResult(outcome="deployed", warnings=(*notes, *map(with_relative_paths, response.warnings)))


async def _deploy(client: Client, job: GitJob) -> DeployResponse:
    source, settings, checkout = job.source, job.source.settings, Checkout(Path(job.checkout))
    directory = checkout.root / settings.path

    def prepare(specs: StackSpecs) -> StackSpecs:
        if not specs.services:
            raise Invalid("the Compose file has no services")
        checkout.check(specs, privileged=settings.privileged)
        return replace(specs, services=tuple(_with_login(each, job.inputs.logins) for each in specs.services))

    return await deploy_directory(
        client,
        source.id,
        directory,
        checkout.compose_files(settings),
        Release(
            trigger="git",
            commit=source.preparing,
            message=job.subject,
            atomic=True,
            git_attempt=source.attempt,
        ),
        lambda builds: run_builds(builds, lambda each: _build(client, source.id, each, job.inputs.logins)),
        environ={"PWD": str(directory), **job.inputs.variables},
        profiles=settings.profiles,
        disk=checkout,
        prune=settings.prune,
        prepare=prepare,
    )


def _with_login(spec: ServiceSpec, logins: Mapping[str, str]) -> ServiceSpec:
    registry = registry_of(spec.task.container.image)
    login = logins.get(credentials.key(registry), "") if registry else ""
    return replace(spec, task=replace(spec.task, registry_auth=login))


async def _build(client: Client, stack: str, build: Build, logins: Mapping[str, str]) -> None:
    lines: deque[str] = deque(maxlen=BUILD_LINES)
    request = replace(request_for(build), stack=stack)
    try:
        await build_on(client, request, "", lambda line: lines.append(line[:160]), logins=logins)
    except PyswarmError as error:
        output = "".join(f"\n  {line}" for line in lines)
        raise reworded(error, f"services.{build.service}.build: {error}{output}") from None


if __name__ == "__main__":
    sys.stdout.buffer.write(to_bytes(asyncio.run(run(from_bytes(GitJob, sys.stdin.buffer.read())))))
