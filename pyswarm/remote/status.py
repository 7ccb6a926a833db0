"""Fetches the snapshot of the cluster from which diagnoses and summaries are made."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from pyswarm.errors import PyswarmError
from pyswarm.objects import GitSource, StackRevision
from pyswarm.remote.peer_paths import fetch_paths
from pyswarm.specs import STACK_LABEL
from pyswarm.status.diagnosis import Cluster
from pyswarm.status.domains import has_domains
from pyswarm.status.up_to_date import Known
from pyswarm.status.volume_state import with_settings

if TYPE_CHECKING:
    from pyswarm.api import InfoResponse
    from pyswarm.client import Client


async def fetch_cluster(client: Client, info: InfoResponse, now: float, stack: str = "") -> Cluster:
    """Return a snapshot of the cluster. With `stack`, it has only that stack's services, tasks and revisions."""
    label = [("label", f"{STACK_LABEL}={stack}")] if stack else []
    known = Known(
        nodes={node.id: node for node in await client.nodes()},
        services={service.id: service for service in await client.services(label)},
    )
    domains = await client.domains() if has_domains(info.cluster, known.services.values()) else ()
    repositories: Sequence[GitSource] = ()
    revisions: Sequence[StackRevision] = ()
    with suppress(PyswarmError):  # optional details, and the managers may lack Feature.REVISIONS
        revisions = (await client.revisions(stack))[-1:] if stack else await client.revisions()
        repositories = await client.git_sources()
    return Cluster(
        known=known,
        tasks=await client.tasks(label),
        now=now,
        volumes=[with_settings(volume, info.cluster) for volume in await client.volumes()],
        domains=domains,
        repositories=repositories,
        revisions=revisions,
        paths=await fetch_paths(client, list(known.nodes.values())),
    )
