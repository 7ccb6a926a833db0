"""Finds the warnings about an image's volumes, which are known only once a node has prepared a task."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from pyswarm.errors import PyswarmError
from pyswarm.status.data_loss import anonymous_paths, anonymous_volume_warning

if TYPE_CHECKING:
    from pyswarm.client import Client


async def anonymous_volume_warnings(client: Client, names: Sequence[str]) -> list[str]:
    """Return the warnings about the named services' anonymous volumes. Returns none if the managers do not answer,
    because the change itself has succeeded."""
    if not names:
        return []
    try:
        tasks = await client.tasks([("service", name) for name in names])
        warnings: list[str] = []
        for service in await client.services([("name", name) for name in names]):
            own = [task for task in tasks if task.service_id == service.id]
            if service.spec.name in names and anonymous_paths(service.spec, own):
                warnings.append(anonymous_volume_warning(service.spec, own, await client.nodes()))
    except PyswarmError:
        return []
    return list(filter(None, warnings))
