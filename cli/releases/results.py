"""The data of the results that several commands for stacks share."""

from collections.abc import Mapping, Sequence
from typing import TypedDict

import click

from cli.output.results import Result
from compose.plan import PlanDocument
from pyswarm.plumbing.printable import plain


class Planned(PlanDocument):
    has_changes: bool
    refused: bool
    """Whether the managers would refuse the deploy for another reason than a risk."""
    notes: Sequence[str]


class Compared(PlanDocument):
    has_changes: bool
    files: Mapping[str, Sequence[str]]
    """A unified diff for each file that differs."""


class DataPlan(TypedDict):
    """What a restore or a copy would do."""

    stack: str
    plan: Sequence[str]


def show_plan(stack: str, lines: Sequence[str], *, quiet: bool = False) -> Result[DataPlan]:
    """Print a plan, which a question may follow, and return the result of its dry run."""
    for line in () if quiet else lines:
        click.echo(plain(line))
    return Result(
        lines[0], DataPlan(stack=stack, plan=[line.strip() for line in lines[1:]]), text="", advice=lines
    )
