"""`pyswarm stack maintenance`."""

import click

from cli.app import connected, show_warning
from cli.lazy import LazyGroup
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.project import stack_argument
from pyswarm.api import MaintenanceRequest, MaintenanceResponse
from pyswarm.next_steps import advised
from pyswarm.operations.maintenance import switch_maintenance
from pyswarm.rules.domains.maintenance_page import MAX_MESSAGE
from pyswarm.rules.stacks.names import check_name
lazy from pyswarm.client import Client


@click.group(cls=LazyGroup, entries={})
def maintenance() -> None:
    """Show visitors a maintenance page instead of a stack's sites."""


@maintenance.command("on", cls=OwnCommand)
@stack_argument()
@click.option(
    "--message", help=f"Plain text for the page, up to {MAX_MESSAGE} characters. Default: its present text."
)
@connected
async def turn_on(client: Client, name: str, message: str | None) -> Result:
    """Answer the stack's domains with the maintenance page and status 503.

    Its services keep running. The page stays through deploys, until you turn it off.
    """
    check_name(name)
    state = await switch_maintenance(client, MaintenanceRequest(stack=name, action="on", message=message))
    _warn_of_absent_nodes(state)
    return Result(
        advised(
            t"Visitors of {name} get the maintenance page. End it with `pyswarm stack maintenance off {name}`"
        )
    )


@maintenance.command("off", cls=OwnCommand)
@stack_argument()
@connected
async def turn_off(client: Client, name: str) -> Result:
    """Let visitors reach the stack's services again."""
    check_name(name)
    state = await switch_maintenance(client, MaintenanceRequest(stack=name, action="off"))
    remark = ", but the page stays until its data is in place and its services run" if state.is_shown else ""
    _warn_of_absent_nodes(state)
    return Result(f"Maintenance of {name} is off{remark}")


def _warn_of_absent_nodes(state: MaintenanceResponse) -> None:
    for node in state.absent:
        show_warning(f"node {node} is unreachable, so its proxy has not confirmed the change")
