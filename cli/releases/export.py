"""`pyswarm stack export`: prints or saves the files that a revision was deployed from."""

import os
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TypedDict

import click

from cli.app import connected, is_terminal, show_warning, warn
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.project import stack_argument
from cli.releases.history import REVISION, history_of
from cli.reply import wants_json
from pyswarm.api import KEPT_SECRET, StackSources
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import StackRevision
from pyswarm.rules.secrets.values import lacks_values
from pyswarm.rules.stacks.revisions import current
lazy from cli.releases.generated import sources_of
lazy from compose.read import decode_yaml
lazy from deployer.outside_changes import stack_files
lazy from pyswarm.client import Client

VARIABLES_FILE = "variables.sh"
"""The exported file that holds the shell variables which the Compose files used."""


class Exported(TypedDict):
    compose_files: Mapping[str, str]
    """The texts by name, unless they were saved."""
    saved: Sequence[str]


@click.command(cls=OwnCommand)
@stack_argument(following="revision")
@click.argument("number", metavar="[REVISION]", type=REVISION, required=False)
@click.option(
    "-o",
    "--output",
    type=click.Path(file_okay=False, path_type=Path),
    metavar="DIR",
    help="Write all files into this new or empty directory, instead of printing the Compose files.",
)
@click.option(
    "--secrets", is_flag=True, help="With --output, write the values of secrets. Needs the admin role."
)
@connected
async def export(
    client: Client, name: str, number: int | None, output: Path | None, secrets: bool
) -> Result[Exported]:
    """Print or save the files of a stack's revision, by default the current one."""
    if secrets and output is None:
        raise click.UsageError("--secrets needs --output")
    revisions = await history_of(client, name)
    found = await client.revision(
        name, number or (current(revisions) or revisions[-1]).number, secrets=secrets
    )
    assert found.revision is not None
    sources = found.content.sources
    members = (*found.content.services, *found.content.networks, *found.content.volumes)
    specs = (*members, *(config.spec for config in found.content.configs if stack_of(config) == name))
    if sources is None and (found.revision.has_sources or lacks_values(specs)):
        raise PermissionDenied(
            f"the files of stack {name} may contain passwords: you need the operator role for the stack to export them"
        )
    sources = (None if number else await _edited_files(client, found.revision, secrets)) or sources
    if sources is None:
        sources, losses = sources_of(name, found.content)
        warn(
            f"note: revision {found.revision.number} was not deployed from files, so this Compose "
            "file is generated from its service specs"
        )
        for text in losses:
            show_warning(text)
    mounts = (mount for spec in found.content.services for mount in spec.task.container.mounts)
    if shipped := sorted({mount.project_path for mount in mounts if mount.bundle}):
        warn(f"note: the export leaves out the shipped files of {', '.join(shipped)}")
    if unstored := [variable for variable, id in sources.secret_variables.items() if not id]:
        show_warning(f"the cluster does not store build secrets: to build, set {', '.join(unstored)} again")
    if output is None:
        return _print(sources)
    saved = _save(name, sources, output)
    note = f"To deploy these files, run in {output}:\n  {await _command(client, name, sources)}"
    return Result(data=Exported(compose_files={}, saved=saved), text="\n".join(saved), notes=[note])


async def _edited_files(client: Client, revision: StackRevision, secrets: bool) -> StackSources | None:
    """Return the stack's files with the changes that were made outside them. Returns None if a file that is
    generated from the revision would have more of them."""
    files = await stack_files(client, revision.stack, secrets=secrets)
    if not files.edited or not (revision.has_sources or files.is_complete):
        return None
    for change in files.changes:
        start = "note: the files include" if change.is_written else "warning: the files lack"
        warn(f"{start} a change that was made outside them: {change.service}: {change.text}")
    return files.edited


def _print(sources: StackSources) -> Result[Exported]:
    data = {file.name: file.data for file in sources.files}
    texts = {name: decode_yaml(data.get(name, b""), name).text for name in sources.compose_files}
    if len(texts) == 1 and not is_terminal():
        printed = data.get(sources.compose_files[0], b"")
    else:
        joined = "---\n".join(text.rstrip("\n") + "\n" for text in texts.values())
        printed = joined if is_terminal() else joined.encode()
    if not wants_json():
        click.echo(printed, nl=False)
    if others := sorted(data.keys() - set(sources.compose_files)) + ["variables"] * bool(sources.variables):
        warn(f"note: the revision also has {', '.join(others)}: use --output DIR to get everything")
    return Result(data=Exported(compose_files=texts, saved=()))


def _save(stack: str, sources: StackSources, output: Path) -> list[str]:
    if output.exists() and any(output.iterdir()):
        raise Invalid(f"{output} is not empty: export into a new directory")
    files = {file.name: file.data for file in sources.files if file.kind != "unused"}
    variables = "".join(
        f"export {shlex.quote(f'{key}={value}')}\n" for key, value in sorted(sources.variables.items())
    )
    if variables:
        files.setdefault(VARIABLES_FILE, variables.encode())
    if outside := [name for name in (*files, sources.directory) if not _is_inside(output, name)]:
        raise Invalid(f"the revision's file {outside[0]!r} would be written outside {output}")
    output.mkdir(mode=0o700, parents=True, exist_ok=True)
    (output / sources.directory).mkdir(parents=True, exist_ok=True)
    for name, data in files.items():
        (output / name).parent.mkdir(parents=True, exist_ok=True)
        with open(output / name, "xb", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
            file.write(data)
    for file in sources.files:
        if file.kind == "unused":
            show_warning(f"{file.name} cannot be exported: its content is not stored in the cluster")
        elif file.data.startswith(KEPT_SECRET):
            warn(
                f"note: {file.name} holds a placeholder instead of the secret; deploying it to {stack} keeps the value"
            )
    return [str(output / name) for name in files]


def _is_inside(directory: Path, name: str) -> bool:
    return (directory / name).resolve().is_relative_to(directory.resolve())


async def _command(client: Client, stack: str, sources: StackSources) -> str:
    arguments = ["pyswarm", "stack", "deploy"]
    for flag, given in (
        ("-c", sources.compose_files),
        ("--env-file", sources.env_files),
        ("--profile", sources.profiles),
    ):
        arguments += [argument for each in given for argument in (flag, each)]
    if sources.compose_files and Path(sources.compose_files[0]).parent != Path(sources.directory):
        arguments += ["--project-directory", sources.directory]
    previews = (preview for record in await client.previews() for preview in record.previews)
    target = next((["--preview", p.name, p.of] for p in previews if p.stack == stack), [stack])
    command = shlex.join([*arguments, *target])
    return f"(. ./{VARIABLES_FILE} && {command})" if sources.variables else command
