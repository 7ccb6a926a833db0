"""Makes and reads changes to a stack outside its files, and writes them into a copy of those files."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from compose.convert_domains import exposed_port
from compose.file_edits import Editor
from compose.files import MemoryDisk
from compose.load import Passes, load_project
from pyswarm.api import RevisionContent, StackSources
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import member_key
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Service
from pyswarm.rules.services.change_sentences import STOP, is_implied, sentences
from pyswarm.rules.stacks.outside_changes import changes
from pyswarm.rules.stacks.revisions import files_revision
from pyswarm.specs import Route, ServiceSpec, UpdateConfig, overlapping_updates, update_config
lazy from pyswarm.client import Client


@dataclass(frozen=True, slots=True)
class OutsideChange:
    service: str
    text: str
    is_written: bool
    """Whether the edited files have it."""


@dataclass(frozen=True, slots=True)
class StackFiles:
    revision: int = 0
    """The revision that the files are from; 0 if the stack was not deployed from files."""
    deployed: StackSources | None = None
    """None also if the user may not read them."""
    edited: StackSources | None = None
    changes: tuple[OutsideChange, ...] = ()

    @property
    def is_complete(self) -> bool:
        """Whether the edited files have all changes that a Compose file can express."""
        return all(change.is_written or change.text == STOP for change in self.changes)


async def stack_files(client: Client, stack: str, *, secrets: bool = False) -> StackFiles:
    """Return the files that the stack runs. With `secrets`, they have the values of secrets."""
    running = (await client.revision(stack)).content
    revision = files_revision(await client.revisions(stack))
    if revision is None:
        return StackFiles()
    deployed = (await client.revision(stack, revision.number, secrets=secrets)).content.sources
    files = StackFiles(revision.number, deployed, deployed)
    try:
        return await asyncio.to_thread(_with_changes, files, stack, running, deployed)
    except Invalid:
        return _with_changes(files, stack, running, None)


async def fetch_exposed_port(client: Client, spec: ServiceSpec) -> int:
    """Return the port that the stack's files would give a domain without one. Only they have `expose`."""
    stack = recorded_stack(spec)
    if not stack or (sources := (await stack_files(client, stack)).deployed) is None:
        return 0
    try:
        project = await asyncio.to_thread(
            load_project,
            [Path(sources.root, name) for name in sources.compose_files],
            project_directory=Path(sources.root, sources.directory),
            env_files=[Path(sources.root, name) for name in sources.env_files],
            environ={"COMPOSE_PROJECT_NAME": stack, "COMPOSE_PROFILES": "*", **sources.variables},
            passes=Passes(env_files=False, consistency=False),
            disk=MemoryDisk({str(Path(sources.root, file.name)): file.data for file in sources.files}),
        )
    except Invalid:  # such as an encrypted `.env`; the cluster then chooses the port
        return 0
    service = project.services.get(member_key(stack, spec.name))
    return exposed_port(service) if service else 0


async def change_domains(
    client: Client, service: Service, change: Callable[[Sequence[Route]], Sequence[Route]]
) -> Service:
    """Change a service's domains. Its update order follows them, as it would if the files had the same change."""
    stack = recorded_stack(service.spec)
    sources = (await stack_files(client, stack)).deployed if stack else None
    editor = await asyncio.to_thread(Editor, stack, sources) if sources else None

    def is_unset(name: str, *path: str) -> bool:
        if editor is None:
            return getattr(service.spec, name) is None
        return editor.leaves_out(service.spec.name, "deploy", f"{name}_config", *path)

    def changed(spec: ServiceSpec) -> ServiceSpec:
        follows = {name: is_unset(name, "order") for name in ("update", "rollback")}
        for name in (name for name in follows if follows[name] and spec.domains):
            config = replace(update_config(getattr(spec, name)), order="stop-first", explicit_order=False)
            spec = replace(spec, **{name: None if is_unset(name) and config == UpdateConfig() else config})
        return overlapping_updates(replace(spec, domains=tuple(change(spec.domains))), **follows)

    return await client.amend(service, changed)


def _with_changes(
    files: StackFiles, stack: str, content: RevisionContent, sources: StackSources | None
) -> StackFiles:
    running = {spec.name: spec for spec in content.services}
    found = [
        OutsideChange(spec.name, "remove it", False) for spec in content.declared if spec.name not in running
    ]
    changed = {
        spec.name: changes(spec, running[spec.name]) for spec in content.declared if spec.name in running
    }
    editor = Editor(stack, sources) if sources and any(changed.values()) else None
    for name, fields in changed.items():
        for field in (field for field in fields if not is_implied(field, fields)):
            is_written = editor is not None and editor.apply(running[name], field)
            found += (OutsideChange(name, text, is_written) for text in sentences([field], values=False))
    return replace(files, edited=editor.sources() if editor else files.deployed, changes=tuple(found))
