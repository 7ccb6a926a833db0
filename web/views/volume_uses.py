"""What the web UI calls a volume, and which services use it."""

from collections.abc import Collection, Mapping

from pyswarm.objects import Service, Task, Volume
from pyswarm.rules.volumes.held_volumes import services_needing
from pyswarm.rules.volumes.kept_data import is_kept, title_of
from pyswarm.rules.volumes.volume_owners import display_name


def describe_use(
    volume: Volume, services: Collection[Service], tasks: Mapping[str, Mapping[str, Task]]
) -> Mapping[str, object]:
    """`tasks` are by service id, and then by their own."""
    owner = volume.owner.service if volume.owner else None
    own_tasks = [task for s in services if s.spec.name == owner for task in tasks.get(s.id, {}).values()]
    names = set(services_needing(volume, list(services), own_tasks))
    if owner:  # only the managers know what `volumes_from` leads to, and they record it in the volume
        sharing = {service.spec.name for service in services if service.spec.task.container.volume_sources}
        names |= (sharing - {owner}) & {membership.service for membership in volume.memberships}
    users = sorted(service.id for service in services if service.spec.name in names)
    is_point = is_kept(volume) and not users
    title = title_of(volume) if is_point else display_name(volume)
    return {"display_name": title, "services": users, "is_kept": is_point}
