"""Gives each group of image commands the components that it needs."""

from collections.abc import Callable, Mapping

from node_agent.command_exchange import Handlers
from node_agent.commands.images.backups import BackupCommands
from node_agent.commands.images.builds import BuildCommands
from node_agent.commands.images.registries import RegistryCommands
from node_agent.commands.images.store import StoreCommands
from node_agent.commands.images.transfer import TransferCommands
from node_agent.images.assembly import Images
from node_agent.images.transfer.direct import DirectImages
from node_agent.interfaces import NetworkPort, Paths


def image_handlers(
    images: Images,
    paths: Paths,
    direct: DirectImages,
    network: NetworkPort,
    tasks_per_image: Callable[[], Mapping[str, int]],
) -> Handlers:
    library, builds, collection, transfer = (
        images.store.library,
        images.builds,
        images.collection,
        images.transfer,
    )
    scratch = paths.state / "scratch"
    groups = (
        StoreCommands(
            library,
            images.store.listing,
            collection.cleaner,
            collection.collector,
            collection.users,
            tasks_per_image,
        ),
        RegistryCommands(library, transfer.lookups, transfer.pulls, transfer.pushes, images.store.holders),
        BuildCommands(
            library,
            builds.builder,
            builds.commits,
            builds.mirrors,
            collection.budget,
            scratch,
            paths,
            network,
        ),
        TransferCommands(
            library, transfer.pulls, transfer.copies, direct, transfer.archives, collection.budget, scratch
        ),
        BackupCommands(library, transfer.copies, transfer.pulls, collection.budget, paths.state / "restic"),
    )
    return {request: handler for group in groups for request, handler in group.handlers().items()}
