"""`pyswarm stack cancel`."""

import click

from cli.app import connected, show_warning
from cli.output.answers import OwnCommand
from cli.output.deploy import deploy_display
from cli.output.outcome import ChangedStack, conclude_briefly
from cli.output.results import Result
from cli.project import stack_argument
from deployer.rollout import Rollout
from pyswarm.remote import releases
from pyswarm.rules.stacks.names import check_name
lazy from pyswarm.client import Client


@click.command(cls=OwnCommand)
@stack_argument()
@click.option("-d", "--detach", is_flag=True, help="Do not wait until a cancelled rollout is undone.")
@connected
async def cancel(client: Client, name: str, detach: bool) -> Result[ChangedStack]:
    """Cancel the deploy that is in progress.

    This stops a git commit's fetch or build, stops a pre_deploy command, or undoes a rollout.
    """
    check_name(name)
    revision = (await client.cancel_release(name)).stack_revision
    if revision is None:
        return await conclude_briefly(
            client, name, f"Cancelled the deploy of {name} from git; no service was changed"
        )
    unchanged = "" if revision.applied_at else "; no service was changed"
    headline = f"Cancelled revision {revision.number} of {name}{unchanged}"
    click.echo(headline)
    if revision.rolled_back_by and not detach:
        rollback = await releases.until(client, name, revision.rolled_back_by, lambda _: True)
        async with deploy_display() as show:
            await Rollout(client, show).follow(rollback)
    elif revision.applied_at and not revision.rolled_back_by:
        show_warning(f"its changes stay in place: {revision.rollback_refusal or 'a rollback is not undone'}")
    return await conclude_briefly(client, name, headline, quiet=True)
