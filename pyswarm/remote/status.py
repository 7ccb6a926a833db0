"""Fetches the snapshot of the cluster from which diagnoses and summaries are made."""

from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from typing import Any

from pyswarm.diagnosis.explanations import Snapshot
from pyswarm.errors import PyswarmError
from pyswarm.identity.stack_names import stack_filter
from pyswarm.remote.peer_paths import fetch_paths
from pyswarm.rules.backups.rehearsal import is_rehearsal
from pyswarm.rules.domains.descriptions import has_domains
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.rules.volumes.volume_state import with_settings
lazy from pyswarm.api import DnsResponse, Domain, InfoResponse
lazy from pyswarm.client import Client
lazy from pyswarm.objects import Channel

Gather = Callable[..., Awaitable[Sequence[Any]]]
"""Runs requests and returns their results, which are `Any` because each has its own type."""


async def in_turn(*requests: Coroutine[Any, Any, Any]) -> Sequence[Any]:
    try:
        return [await request for request in requests]
    finally:
        for request in requests:
            request.close()


async def fetch_cluster(
    client: Client, now: float, stack: str, gather: Gather
) -> tuple[InfoResponse, Snapshot]:
    """Return the manager's description and a snapshot of the cluster. With `stack`, the snapshot has only that
    stack's services, tasks and revisions, unless the stack has previews.

    By default the requests run in turn, which needs no event loop. With `asyncio.gather`, they take two round trips."""
    label = [stack_filter(stack)] if stack else []
    info, nodes, services, tasks, volumes, revisions, repositories, previews = await gather(
        client.info(),
        client.nodes(),
        client.services(label),
        client.tasks(label),
        client.volumes(),
        _optional(lambda: client.revisions(stack)),
        _optional(client.git_sources),
        client.previews(),
    )
    if any(record.id == stack and record.previews for record in previews):
        return await fetch_cluster(client, now, "", gather)

    async def fetch_domains() -> Sequence[Domain]:
        return await client.domains() if has_domains(info.cluster, services) else ()

    async def fetch_records() -> DnsResponse | None:
        return None if stack else await fetch_dns(client, info)

    async def fetch_all_channels() -> Sequence[Channel]:
        return () if stack else await fetch_channels(client)

    domains, paths, dns, channels = await gather(
        fetch_domains(), fetch_paths(client, nodes), fetch_records(), fetch_all_channels()
    )
    return info, Snapshot(
        known=Known(
            nodes={node.id: node for node in nodes}, services={service.id: service for service in services}
        ),
        tasks=tasks,
        now=now,
        volumes=[with_settings(volume, info.cluster) for volume in volumes],
        domains=domains,
        repositories=repositories,
        revisions=revisions[-1:] if stack else revisions,
        paths=paths,
        previews=previews,
        dns=dns,
        channels=channels,
    )


async def fetch_channels(client: Client) -> Sequence[Channel]:
    """Return the notification channels, or none if the user is not an administrator."""
    return await _optional(client.channels)


async def fetch_dns(client: Client, info: InfoResponse) -> DnsResponse | None:
    """Return the state of the DNS records, or None if the cluster keeps none at present."""
    if info.cluster is None or info.cluster.spec.dns is None or is_rehearsal(info.cluster):
        return None
    return await client.dns()


async def _optional[T](fetch: Callable[[], Awaitable[Sequence[T]]]) -> Sequence[T]:
    """Return details that a snapshot can do without, such as those for which the user lacks a role."""
    with suppress(PyswarmError):
        return await fetch()
    return ()
