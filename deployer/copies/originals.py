"""Finds the stacks that were deployed from the same project as a new one."""

import asyncio
import posixpath
from contextlib import suppress
from itertools import batched
from pathlib import Path

from deployer import git_queries, variables
from deployer.loading import Stack
from deployer.ownership import project_directory
from pyswarm.api import StackSources
from pyswarm.errors import NotFound
from pyswarm.objects import StackRevision
lazy from pyswarm.client import Client

_AT_ONCE = 8


async def find_originals(client: Client, stack: Stack) -> dict[str, StackSources]:
    """Return the sources of each such stack. Only a stack's operators get its sources, and so find it."""
    originals: dict[str, StackSources] = {}

    async def compare(revision: StackRevision) -> None:
        with suppress(NotFound):  # it has just been removed
            _, sources = await variables.deployed_sources(client, revision.stack)
            if await asyncio.to_thread(_is_same_project, stack.sources or StackSources(), sources, revision):
                originals[revision.stack] = sources

    others = (revision for revision in await client.revisions() if revision.stack != stack.name)
    for batch in batched(others, _AT_ONCE, strict=False):
        await asyncio.gather(*map(compare, batch))
    return originals


def _is_same_project(own: StackSources, other: StackSources, revision: StackRevision) -> bool:
    """Compare only the main Compose files: a copy may add others, and a directory may hold several projects."""
    if not own.compose_files or not other.compose_files:
        return False
    (own_name, own_text), (other_name, other_text) = _read_main_file(own), _read_main_file(other)
    if own_text == other_text:
        return True
    here, there = project_directory(own), project_directory(other)
    commit = revision.live_commit or revision.commit
    return own_name == other_name and (here == there or git_queries.is_clone(Path(here), there, commit))


def _read_main_file(sources: StackSources) -> tuple[str, list[bytes]]:
    name = sources.compose_files[0]
    return posixpath.relpath(name, sources.directory), [
        file.data for file in sources.files if file.name == name
    ]
