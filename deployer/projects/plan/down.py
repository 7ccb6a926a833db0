"""The plan of `down`, in two parts: the services, and then what is left once they are gone."""

from collections.abc import Iterator

from deployer.projects.containers import short_name
from deployer.projects.events import Status
from deployer.projects.observed import Observed, Resources
from deployer.projects.options import DownOptions
from deployer.projects.plan.stops import plan_removal, shut_down_providers
from deployer.projects.steps import RemoveImage, RemoveUnused, RemoveVolume, Step, Warn
from pyswarm.identity.stack_names import read_stack_label, stack_of
from pyswarm.images.references import tagged
from pyswarm.objects import SLOT_OF_LABEL, Service, Volume
from pyswarm.rules.volumes.kept_data import list_ordinary
lazy from compose.builds import image_name
lazy from compose.project import Project


def select_removed(observed: Observed, options: DownOptions) -> list[Service]:
    """Return the services that `down` removes. Orphans stay, unless they are named or asked for."""
    targets = observed.targets(options.names, one_offs=True, orphans=True)
    spared = _spared_orphans(observed, options)
    return [service for service in targets if service not in spared]


def _spared_orphans(observed: Observed, options: DownOptions) -> list[Service]:
    return [] if options.remove_orphans or options.names else observed.orphans()


def plan_down(observed: Observed, options: DownOptions) -> list[Step]:
    steps: list[Step] = []
    if orphans := _spared_orphans(observed, options):
        names = ", ".join(sorted(orphan.spec.name for orphan in orphans))
        steps.append(Warn(f"found orphan services ({names}) for this project: --remove-orphans removes them"))
    steps += plan_removal(
        observed, select_removed(observed, options), options.timeout, volumes=options.volumes
    )
    steps += shut_down_providers(observed, options.names, "down")
    return steps


def plan_clean_up(before: Observed, resources: Resources, options: DownOptions) -> list[Step]:
    """Remove the project's other objects. `before` is the snapshot for `plan_down`, and `resources` are from after."""
    steps: list[Step] = [
        *(RemoveUnused("network", network.id, network.spec.name) for network in resources.networks),
        *(RemoveUnused("secret", secret.id, secret.spec.name) for secret in resources.secrets),
        *(RemoveUnused("config", config.id, config.spec.name) for config in resources.configs),
    ]
    if options.volumes:
        steps += _remove_volumes(before, resources)
    if options.images is not None:
        steps += map(RemoveImage, sorted(_images_to_remove(before, options)))
    return steps


def _remove_volumes(observed: Observed, resources: Resources) -> Iterator[Step]:
    """Delete the project's volumes, and report each one that must stay."""
    for volume in list_ordinary(resources.volumes):
        if stack_of(volume) != observed.name:
            continue
        if (reason := _find_reason_to_keep(observed, volume)) is None:
            yield RemoveVolume(volume)
        else:
            yield Status("Volume", volume.spec.name, f"Kept: {reason}")


def _find_reason_to_keep(observed: Observed, volume: Volume) -> str | None:
    name, labels = volume.spec.name, volume.spec.labels
    if name in _volumes_of_disabled_services(observed):
        return "it is in use"
    # The file knows a replica's own volume by the name that all replicas share.
    names = {name, labels.get(SLOT_OF_LABEL, name)}
    if names & _external_volumes(observed):
        return "it is external"
    # Without a Compose file, nothing tells a volume that was dropped from it from the others.
    if observed.project is not None and not names & _volumes_used_in_file(observed.project):
        return "no service in the file uses it"
    return None


def _volumes_of_disabled_services(observed: Observed) -> set[str]:
    """`down` leaves the services of inactive profiles alone."""
    if observed.project is None:
        return set()
    disabled = (service for service in observed.services if short_name(service) in observed.project.disabled)
    return {mount.source for service in disabled for mount in service.spec.task.container.mounts}


def _external_volumes(observed: Observed) -> set[str]:
    """Without a Compose file, a volume counts as external if its mount lacks the project's label."""
    if observed.project is not None:
        return {volume.name for volume in observed.project.volumes.values() if volume.external}
    mounts = (mount for service in observed.services for mount in service.spec.task.container.mounts)
    return {mount.source for mount in mounts if read_stack_label(mount.volume_labels) != observed.name}


def _volumes_used_in_file(project: Project) -> set[str]:
    """With `--all-resources`, every volume of the file counts as used."""
    mounted = {mount.source for service in project.services.values() for mount in service.volumes}
    return {volume.name for key, volume in project.volumes.items() if key in mounted or project.all_resources}


def _images_to_remove(observed: Observed, options: DownOptions) -> set[str]:
    """Return the images of the removed services and of the selected ones in the file. For `--rmi local`, return only
    those that were named automatically (`<project>-<service>`)."""
    images = {service.spec.task.container.image for service in select_removed(observed, options)}
    if observed.project is None:
        auto_named = {image for image in images if image.startswith(f"{observed.name}-")}
    else:
        auto_named = set[str]()
        for name, service in observed.project.services.items():
            if options.names and name not in options.names:
                continue
            if service.image:
                images.add(tagged(service.image))
            elif service.build is not None:
                auto_named.add(image_name(observed.name, name))
    return auto_named if options.images == "local" else auto_named | images
