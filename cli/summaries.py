"""Fetches stack summaries whose addresses work from this machine."""

from collections.abc import Sequence
lazy import asyncio

from cli.app import current_app
from pyswarm.diagnosis import stacks
from pyswarm.remote.overview import summarize_stacks
from pyswarm.remote.status import Gather, fetch_cluster, in_turn
from pyswarm.rules.domains.addresses import Entrance
lazy from pyswarm.api import InfoResponse
lazy from pyswarm.client import Client
lazy from pyswarm.diagnosis.explanations import Snapshot


def entrance(info: InfoResponse) -> Entrance:
    """Return where the running command reached the cluster."""
    endpoint = current_app().endpoint
    return Entrance(endpoint.server_host if endpoint else "", info.node_id)


async def fetch_snapshot(
    client: Client, stack: str = "", gather: Gather = in_turn
) -> tuple[InfoResponse, Snapshot]:
    """Return the manager's description, and a snapshot of the cluster or of one stack (see `fetch_cluster`)."""
    return await fetch_cluster(client, current_app().now(), stack, gather)


async def fetch_summary(client: Client, stack: str) -> stacks.StackSummary:
    """Return a stack's summary. Its requests run concurrently, so a `read_only` command cannot call this."""
    info, cluster = await fetch_snapshot(client, stack, asyncio.gather)
    return stacks.summarize(stack, cluster, entrance(info))


async def fetch_summaries(client: Client, names: Sequence[str]) -> list[stacks.StackSummary]:
    if not names:
        return []
    info, cluster = await fetch_snapshot(client)
    return summarize_stacks(names, cluster, entrance(info))


async def fetch_services(
    client: Client, stack: str, names: Sequence[str]
) -> list[stacks.ServiceSummary | None]:
    """Summarize these services of a stack, including one-off jobs. A service that no longer exists gives None."""
    info, cluster = await fetch_snapshot(client, stack)
    summaries = {
        service.spec.name: stacks.summarize_service(service, cluster, entrance(info))
        for service in cluster.known.services.values()
    }
    return [summaries.get(name) for name in names]
