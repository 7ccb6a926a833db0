"""Reads what the nodes have reported about the mounts of a task, a service or a volume."""

from collections.abc import Iterable

from pyswarm.objects import DatabaseFiles, MountContent, Service, Volume
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.rules.data.engines import CACHE_ENGINES, is_server
from pyswarm.specs import Mount, ServiceSpec


def place_of(mount: Mount) -> MountContent:
    """Return the record of a mount in which nothing has been found."""
    source = clean_path(mount.source) if mount.type == "bind" else mount.source
    return MountContent(
        target=clean_path(mount.target), source=source, subpath=clean_path(mount.volume_subpath)
    )


def declared_place(spec_mounts: Iterable[Mount], target: str) -> MountContent:
    """Return the empty record for a normalized path. Where no mount is declared, it is that of an image's volume."""
    places = (place for place in map(place_of, spec_mounts) if place.target == target)
    return next(places, MountContent(target=target))


def is_mounted(content: MountContent, spec: ServiceSpec) -> bool:
    """Return whether the spec has the same source at the content's target."""
    place = declared_place(spec.task.container.mounts, content.target)
    return (place.source, place.subpath) == (content.source, content.subpath)


def contents_of_service(service: Service) -> list[MountContent]:
    """Return what the mounts of the service's present spec hold. Empty mounts and unseen ones are left out."""
    return [content for content in service.contents if is_mounted(content, service.spec)]


def database_in(volume: Volume, subpath: str) -> DatabaseFiles | None:
    """Return the database that a task last found in this normalized part of the volume."""
    return next((content.database for content in volume.contents if content.subpath == subpath), None)


def database_as_of(volume: Volume, subpath: str, at: float) -> DatabaseFiles | None:
    """Like `database_in`, for an earlier time."""
    for past in volume.past_contents:
        if past.content.subpath == subpath and at < past.until:
            return past.content.database
    return database_in(volume, subpath)


def server_contents(contents: Iterable[MountContent]) -> list[MountContent]:
    """Return the contents that are a database server's files."""
    return [content for content in contents if is_server(content.database)]


def holds_cache(contents: Iterable[MountContent]) -> bool:
    """Return whether these are a cache or a queue, which has no schema and is not expected to refer to files."""
    return any(content.database and content.database.engine in CACHE_ENGINES for content in contents)


def holds_database(contents: Iterable[MountContent]) -> bool:
    """Return whether these may refer to files elsewhere. An object store does not: it has such files."""
    return any(content.database and content.database.engine != "minio" for content in contents)
