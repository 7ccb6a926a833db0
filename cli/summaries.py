"""Fetches stack summaries whose addresses work from this machine."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cli.app import current_app
from pyswarm.remote.status import fetch_cluster
from pyswarm.status import stacks
from pyswarm.status.addresses import Entrance

if TYPE_CHECKING:
    from pyswarm.api import InfoResponse
    from pyswarm.client import Client


def entrance(info: InfoResponse) -> Entrance:
    """Return where the running command reached the cluster."""
    endpoint = current_app().endpoint
    return Entrance(endpoint.server_host() if endpoint else "", info.node_id)


async def fetch_summary(client: Client, stack: str) -> stacks.StackSummary:
    info = await client.info()
    return stacks.summarize(
        stack, await fetch_cluster(client, info, current_app().now(), stack), entrance(info)
    )
