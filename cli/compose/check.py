"""`pyswarm compose check`: validates Compose files for a stack. Needs no cluster."""

from collections.abc import Sequence
from typing import Any, TypedDict

import click

from cli.compose.group import source_options
from cli.compose.scope import OwnComposeCommand
from cli.compose_files import Sources, explained, show_warnings, warnings_of
from cli.output.results import Result
lazy from compose.convert import convert_stack


class CheckedProject(TypedDict):
    services: Sequence[str]


@click.command(cls=OwnComposeCommand)
@source_options
@click.option("--stack", "as_stack", default="stack", help="Check the files as if deployed under this name.")
def check(as_stack: str, **options: Any) -> Result[CheckedProject]:
    """Validate Compose files and check that they can be deployed as a stack. Exits with 1 if not."""
    sources = Sources.of(options)
    project = sources.project(use=lambda project: convert_stack(project, as_stack))
    with explained():
        specs = convert_stack(project, as_stack)
    show_warnings(warnings_of(project, specs, sources.strict))
    count = len(specs.services)
    message = f"{count} service{'' if count == 1 else 's'}, no errors"
    return Result(message, CheckedProject(services=sorted(project.services)))
