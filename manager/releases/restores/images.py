"""Brings the images of a moment back from the cluster's destination, if no node has them any more."""

from collections.abc import Callable, Collection

from manager.core.controller import Controller
from manager.data.transfers.transfer import data_repository
from manager.images.inventory import Inventory
from pyswarm.api.node_commands import RestoreImage
from pyswarm.errors import PyswarmError
from pyswarm.restic import image_snapshots
from pyswarm.rules.backups.image_rules import snapshot_to_restore
from pyswarm.rules.volumes.backup_rules import data_settings

DOWNLOAD_TIMEOUT = 86_400.0
"""Seconds for one image. The node stops a download that makes no progress much earlier."""


async def fetch_images(
    controller: Controller,
    inventory: Inventory,
    unseal: Callable[[bytes], bytes],
    images: Collection[str],
    node_id: str,
    *,
    dry_run: bool = False,
) -> set[str]:
    """Load onto a node those of the images that only the destination has, and return them. Other nodes get them from
    there. Raises an error if the destination cannot be read."""
    locations = (await inventory.survey(images)).locations
    absent = sorted(image for image in images if not locations[image])
    cluster = await controller.read(lambda view: view.cluster)
    if not absent or cluster is None or data_settings(cluster.spec) is None:
        return set()
    repository = await controller.read(lambda view: data_repository(view, unseal))
    snapshots = await image_snapshots.listed(repository)
    saved = {
        image: found for image in absent if (found := snapshot_to_restore(snapshots, image, cluster.series))
    }
    for image, snapshot in () if dry_run else saved.items():
        request = RestoreImage(
            reference=image, to=repository.to, secret=repository.secret, snapshot=snapshot.id
        )
        if isinstance(answer := await inventory.ask(node_id, request, DOWNLOAD_TIMEOUT), PyswarmError):
            raise answer
    return set(saved)
