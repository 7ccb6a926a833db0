"""Loads, builds and deploys one git commit. The leader runs this as a child process (`manager.git.follower`).

It reads a `GitJob` from standard input and writes a `GitJobResult` to standard output. All its API calls are made on
behalf of the user who connected the repository.
"""

from __future__ import annotations

import asyncio
import sys
from dataclasses import replace
from pathlib import Path

from compose.start import shown_path
from deployer.binds.content import DiskReader
from deployer.checkout import Checkout
from deployer.deployment import Options, deploy
from deployer.events import Event, Notice
from deployer.loading import Stack, load
from pyswarm.api import GitJob, GitJobResult, Release
from pyswarm.client import Client
from pyswarm.errors import Conflict, Invalid, PyswarmError, Unavailable
from pyswarm.transport.rpc import Peer
from pyswarm.transport.wire import from_bytes, to_bytes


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
            warnings = await _deploy(client.speaking_for(author), job)
    except (Unavailable, Conflict) as error:
        return GitJobResult(outcome="interrupted", error=with_relative_paths(error))
    except PyswarmError as error:
        return GitJobResult(outcome="broken", error="\n".join((with_relative_paths(error), *notes)))
    return GitJobResult(outcome="deployed", warnings=(*notes, *map(with_relative_paths, warnings)))


def _load(job: GitJob) -> Stack:
    """Load the commit's project. It sees neither this process's environment nor files outside the checkout."""
    settings, checkout = job.source.settings, Checkout(Path(job.checkout))
    directory = checkout.root / settings.path
    stack = load(
        *(directory / name for name in checkout.compose_files(settings)),
        stack_name=job.source.id,
        project_name=job.source.id if settings.compose_defaults else "",
        environ={"PWD": str(directory), **job.inputs.variables},
        profiles=settings.profiles,
        disk=checkout,
    )
    if not stack.specs.services:
        raise Invalid("the Compose file has no services")
    checkout.check(stack.specs, privileged=settings.privileged)
    return replace(
        stack, compose_defaults=settings.compose_defaults, reader=DiskReader(directory, checkout.root)
    )


async def _deploy(client: Client, job: GitJob) -> list[str]:
    """Deploy the commit, and return the warnings. The leader watches the rollout."""
    source, stack = job.source, _load(job)
    warnings = [str(warning) for warning in stack.specs.warnings]

    def collect(event: Event) -> None:
        if isinstance(event, Notice) and event.level == "warning":
            warnings.append(event.text)

    release = Release(
        trigger="git", commit=source.preparing, message=job.subject, atomic=True, git_attempt=source.attempt
    )
    options = Options(
        prune=source.settings.prune,
        with_registry_auth=True,
        logins=job.inputs.logins,
        release=release,
        wait=False,
    )
    await deploy(client, stack, options, collect)
    return warnings


if __name__ == "__main__":
    sys.stdout.buffer.write(to_bytes(asyncio.run(run(from_bytes(GitJob, sys.stdin.buffer.read())))))
