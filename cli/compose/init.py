"""`pyswarm compose init`: writes the files that deploy an app. A deploy at a terminal offers it. Needs no cluster."""

import os
import shlex
import textwrap
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TypedDict

import click

from cli.app import warn
from cli.compose.scope import OwnComposeCommand
from cli.compose_files import Sources, settings
from cli.output.results import Result
from cli.output.wrap import paragraph
from pyswarm.errors import Invalid
from pyswarm.next_steps import advised
from pyswarm.plumbing.printable import plain
lazy from compose.errors import ComposeErrors
lazy from compose.start import DEFAULT_FILES, locate_project
lazy from compose.starter.plan import Choice, Edit
lazy from compose.starter.writing import Starter, prepare_starter
lazy from pyswarm.rules.domains.syntax import canonical_host, is_plain_host


class Initialized(TypedDict):
    files: Sequence[str]
    """The files that were written, or with --dry-run would be."""
    choices: Sequence[Choice]
    edits: Sequence[Edit]
    """The changes that the app's own files need."""


def _parse_domain(text: str) -> str:
    host = canonical_host(text.strip())
    if host and not is_plain_host(host):
        raise click.BadParameter("write a name such as shop.example.com, without a scheme, port or path")
    return host


@click.command(cls=OwnComposeCommand)
@click.argument("directory", required=False, type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.option("--domain", type=_parse_domain, metavar="HOST", help="Serve the app over HTTPS at this name.")
def init(directory: Path | None, domain: str | None) -> Result[Initialized]:
    """Write the Dockerfile, compose.yml and .dockerignore that an app lacks. Never overwrites a file.

    Knows Node.js, Python, Go, static sites, a Procfile, and any project with a Dockerfile. Says what it chose, and
    which lines of the app need an edit.
    """
    sources, is_dry_run = settings().sources, settings().dry_run
    if sources.files or sources.project_name:
        raise click.UsageError("compose init writes compose.yml, and takes neither -f nor -p")
    given = directory or sources.directory
    starter = prepare_starter((given or Path()).absolute(), domain or None)
    if domain and (starter is None or "compose.yml" not in starter.files):
        raise Invalid(
            f"the project has a Compose file, which stays as it is: add `x-pyswarm: {{domains: [{domain}]}}` "
            "to its service instead of --domain"
        )
    if starter is None:
        return Result("The project has all three files", Initialized(files=[], choices=[], edits=[]))
    if not is_dry_run:
        starter.write()

    message = f"{'Would write' if is_dry_run else 'Wrote'} {_list_files(starter)}"
    plan = starter.plan
    lead = "After these edits, run" if plan.edits else "Next, run"
    deploy = t"`pyswarm deploy {shlex.quote(str(given.absolute()))}`" if given else t"`pyswarm deploy`"
    notes = [] if is_dry_run else [advised(t"{lead} " + deploy)]
    if "compose.yml" not in starter.files:
        notes.insert(
            0, "Your Compose file stays as it is: add what it lacks of these services, volumes and variables."
        )
    return Result(
        message,
        Initialized(files=[*starter.files], choices=plan.choices, edits=plan.edits),
        text="\n".join((message, *_describe_choices(plan.choices), *_describe_edits(plan.edits))),
        notes=notes,
    )


def offer_init(sources: Sources) -> None:
    """If a deploy lacks its Compose file and the project is known, offer to write its files. Raises Abort."""
    directory = _find_bare_project(sources)
    if directory is None:
        return
    try:
        starter = prepare_starter(directory, None)
    except Invalid as error:
        warn(paragraph(f"note: {error}"))
        return
    assert starter is not None, "the Compose file is missing"
    warn(f"{directory} has no Compose file. pyswarm can write {_list_files(starter)}:")
    warn("\n".join(_describe_choices(starter.plan.choices)))
    click.confirm("Write them, and deploy?", default=True, abort=True, err=True)
    question = "Domain for HTTPS, or Enter to publish a port"
    if domain := click.prompt(question, default="", show_default=False, value_proc=_parse_domain, err=True):
        starter = prepare_starter(directory, domain) or starter
    starter.write()
    warn("\n".join((f"Wrote {_list_files(starter)}", *_describe_edits(starter.plan.edits))))
    if starter.plan.edits:
        click.confirm("Make these edits now. Then deploy?", default=True, abort=True, err=True)


def _find_bare_project(sources: Sources) -> Path | None:
    """Return the directory in which a deploy expects a Compose file, if it will find none."""
    match [Path(file).absolute() for file in sources.files]:
        case []:
            with suppress(ComposeErrors):
                locate_project((), sources.directory, (), os.environ)
                return None
            directory = (sources.directory or Path()).absolute()
        case [path]:
            directory = path.parent if path.name == "compose.yml" else path
        case _:
            return None
    is_bare = directory.is_dir() and not any((directory / name).exists() for name in DEFAULT_FILES)
    return directory if is_bare else None


def _list_files(starter: Starter) -> str:
    *others, last = sorted(starter.files, key=lambda name: name.startswith("."))
    return f"{', '.join(others)} and {last}" if others else last


def _describe_choices(choices: Sequence[Choice]) -> list[str]:
    width = max(len(choice.subject) for choice in choices)
    return [
        plain(
            f"  {choice.subject:{width}}  {choice.value} ({f'from {choice.source}' if choice.source else 'default'})"
        )
        for choice in choices
    ]


def _describe_edits(edits: Sequence[Edit]) -> list[str]:
    lines = (
        ["", "The app needs these edits. In this order, none shifts the line of the next:"] if edits else []
    )
    for edit in edits:
        place = f"{edit.file}:{edit.line}" if edit.line else edit.file
        lines.append(paragraph(f"{place}: {edit.advice}", "  ", "    "))
        if edit.code:
            lines.append(textwrap.indent(edit.code, " " * 6))
    return lines
