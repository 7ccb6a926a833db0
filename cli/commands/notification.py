"""`pyswarm notification`: the channels to which the cluster reports deploys and problems."""

from typing import Annotated, get_args

import click

from cli.app import connected, current_app, format_option, quiet_option, read_only
from cli.backups.rehearsal import warn_if_rehearsal
from cli.lazy import LazyGroup
from cli.output.answers import OwnCommand
from cli.output.results import Listing, Result, listing
from cli.output.table import Layout, row
from cli.parsing import text_input
from cli.parsing.parameters import DURATION
from pyswarm.api import AddChannelRequest
from pyswarm.docker import human
from pyswarm.objects import Topic
lazy from pyswarm.client import Client

LAYOUT = Layout(
    columns=("Name", "Service", "Topics", "Stacks", "Delivered", "Waiting", "Error"),
    others=("Dropped",),
    quiet="Name",
)


@click.group(cls=LazyGroup, entries={})
def notification() -> None:
    """Manage notification channels, such as mail, Slack and webhooks."""


@notification.command(cls=OwnCommand, takes_values=("url",))
@click.argument("name")
@click.argument("url")
@click.option(
    "--on",
    "topics",
    multiple=True,
    type=click.Choice(get_args(Topic)),
    help="Send only messages on this topic.",
)
@click.option(
    "--stack", "stacks", multiple=True, metavar="STACK", help="Send only messages about this stack."
)
@click.option(
    "--heartbeat",
    type=DURATION,
    help="Send no messages, but request URL at this interval while the cluster works.",
)
@connected
async def add(
    client: Client,
    name: str,
    url: str,
    topics: tuple[Topic, ...],
    stacks: tuple[str, ...],
    heartbeat: float | None,
) -> Result:
    """Add a notification channel.

    URL is an Apprise URL, such as mailtos://USER:PASSWORD@HOST or ntfys://HOST/TOPIC, or the https:// URL of a webhook.
    It is stored encrypted and never shown again. With -, it is read from standard input."""
    url = text_input.read_stdin() if url == "-" else url
    await client.add_channel(
        AddChannelRequest(name=name, url=url.strip(), topics=topics, stacks=stacks, heartbeat=heartbeat)
    )
    await warn_if_rehearsal(client)
    return Result(f"Added channel {name}", text=name)


@notification.command("ls", cls=OwnCommand)
@format_option
@quiet_option("Only display names.")
@read_only
async def list_channels(client: Client, format: str, quiet: bool) -> Annotated[Result[Listing], LAYOUT]:
    """List notification channels and their delivery state."""
    shown = [
        row(
            Name=channel.id,
            Service=channel.service,
            Topics=f"every {channel.heartbeat:g}s"
            if channel.heartbeat
            else ",".join(channel.topics) or "all",
            Stacks=",".join(channel.stacks) or "all",
            Delivered=human.ago(channel.delivered_at, current_app().now())
            if channel.delivered_at
            else "never",
            Waiting=len(channel.outbox),
            Dropped=channel.dropped,
            Error=channel.error,
        )
        for channel in await client.channels()
    ]
    await warn_if_rehearsal(client)
    return listing(shown, LAYOUT, format, quiet)


@notification.command(cls=OwnCommand)
@click.argument("name")
@connected
async def test(client: Client, name: str) -> Result:
    """Send a test message from the cluster."""
    await client.test_channel(name)
    await warn_if_rehearsal(client)
    return Result(f"Sent a test message to {name}")


@notification.command("rm", cls=OwnCommand)
@click.argument("names", nargs=-1, required=True, metavar="NAME...")
@connected
async def remove(client: Client, names: tuple[str, ...]) -> Result:
    """Remove notification channels. Their undelivered messages are discarded."""
    for name in names:
        await client.remove_channel(name)
        click.echo(name)
    return Result(f"Removed {', '.join(names)}", text="")
