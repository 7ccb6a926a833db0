"""Deploys a stack from a directory, without user interaction. Deploys from a git repository use this module.

This process's environment variables do not affect the deploy.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from compose import deployment
from compose.builds import Build
from compose.convert import StackSpecs
from compose.errors import ComposeErrors
from compose.load import load_project
from compose.sources import Recorder
from compose.start import DISK, Files
from pyswarm.api import DeployResponse, Release
from pyswarm.errors import Invalid
from pyswarm.validation.stacks import check_name

if TYPE_CHECKING:
    from pyswarm.client import Client


async def deploy_directory(
    client: Client,
    stack: str,
    directory: Path,
    files: Sequence[str],
    release: Release,
    build: Callable[[Sequence[Build]], Awaitable[None]],
    *,
    environ: Mapping[str, str] | None = None,
    profiles: Sequence[str] = (),
    disk: Files = DISK,
    prune: bool = False,
    prepare: Callable[[StackSpecs], StackSpecs] = lambda specs: specs,
) -> DeployResponse:
    """Load and validate the Compose `files` below `directory`, build their images by calling `build`, and deploy them
    as a new revision of `stack`, with the deploy options in `release`.

    Returns as soon as the managers have accepted the deploy; use `pyswarm.remote.releases.outcome` to wait for the
    rollout. If this raises, the stack is unchanged and no revision was recorded. All project files are read through
    `disk`. `prepare` is called with the specs before anything is built, and may change them or raise an error.
    """
    check_name(stack)
    recorder, environ = Recorder(disk), environ or {}
    try:
        paths = [directory / name for name in files]
        project = load_project(paths, environ=environ, profiles=profiles, disk=recorder)
        specs = prepare(deployment.specs_of(project, stack))
    except ComposeErrors as errors:
        raise Invalid(str(errors)) from None
    release = replace(release, sources=recorder.sources(project, specs, environ, profiles=profiles))
    request = replace(deployment.request_of(specs, prune=prune), release=release)
    await deployment.check(client, request, specs.external_volumes)
    await build(specs.builds)
    response = await client.deploy(request)
    return replace(response, warnings=(*map(str, specs.warnings), *response.warnings))
