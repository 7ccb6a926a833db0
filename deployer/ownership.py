"""Keeps a project from taking over another project's stack when both derive the same name, such as `app`."""

import asyncio
import posixpath
from collections.abc import Sequence
from pathlib import Path

from deployer import git_queries
from deployer.events import Listener, Notice
from deployer.loading import Stack
from pyswarm.api import StackSources
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import member_name
from pyswarm.objects import StackRevision
from pyswarm.specs import ServiceSpec
lazy from pyswarm.client import Client


async def check(client: Client, stack: Stack, running: Sequence[ServiceSpec], on_event: Listener) -> None:
    """Raise Invalid if the stack's name is derived, and nothing shows that the `running` services are this project's.

    They are if the last deploy came from the same directory. From another directory, the project must have the same
    files, be a clone of the same repository, or set its own name and define all the running services.
    """
    project, sources = stack.project, stack.sources
    if not (running and stack.derived_name) or project is None or sources is None:
        return
    previous, previous_commit = None, ""
    if last := await _last_from_files(client, stack.name):
        previous, previous_commit = (
            (await client.revision(stack.name, last.number)).readable_sources,
            last.live_commit or last.commit,
        )
        if previous is None:  # a viewer gets no files, and can only plan
            return
    if previous is not None and project_directory(previous) == project_directory(sources):
        return
    if previous is not None and await asyncio.to_thread(
        git_queries.is_clone, Path(project.directory), project_directory(previous), previous_commit
    ):
        return  # such as a colleague's checkout
    origin = f"from {project_directory(previous)}" if previous is not None else "by another command"
    names = {spec.name for spec in running}
    defined = {member_name(stack.name, name) for name in (*project.services, *project.disabled)}
    same_project = project.has_own_name and names <= defined
    if previous is not None and not same_project:
        same_project = _contents(previous) == _contents(sources)
    if not same_project:
        raise name_taken(stack.name, f"runs {', '.join(sorted(names))}, and was deployed {origin}")
    on_event(Notice(f"stack {stack.name} exists, and was last deployed {origin}", "note"))


def name_taken(stack: str, description: str) -> Invalid:
    return Invalid(
        f"stack {stack} may belong to another project: it {description}. Nothing was changed.\n"
        f"To update that stack with this project, add `-p {stack}`. To deploy beside it, add `-p OTHER-NAME`"
    )


async def _last_from_files(client: Client, stack: str) -> StackRevision | None:
    """Return the newest revision that was deployed from files."""
    revisions = reversed(await client.revisions(stack))
    return next((revision for revision in revisions if revision.has_sources), None)


def project_directory(sources: StackSources) -> str:
    return posixpath.normpath(posixpath.join(sources.root, sources.directory))


def _contents(sources: StackSources) -> dict[str, list[bytes]]:
    return {file.name: file.data.splitlines() for file in sources.files if file.kind == "file"}
