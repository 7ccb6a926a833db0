"""The plan of `down`, in two parts: the services, and then what is left once they are gone."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from deployer.projects.containers import short_name
from deployer.projects.events import Status
from deployer.projects.observed import Observed, Resources
from deployer.projects.options import DownOptions
from deployer.projects.plan.stops import plan_removal, shut_down_providers
from deployer.projects.steps import RemoveImage, RemoveUnused, RemoveVolume, Step, Warn
from pyswarm.images.references import tagged
from pyswarm.objects import Service
from pyswarm.risks.data_loss import kept_by_down
from pyswarm.stack_names import read_stack_label, stack_of


def select_removed(observed: Observed, options: DownOptions) -> list[Service]:
    """Return the services that `down` removes. Orphans stay, unless they are named or asked for."""
    chosen = observed.targets(options.names, one_offs=True, orphans=True)
    return [service for service in chosen if service not in _spared_orphans(observed, options)]


def _spared_orphans(observed: Observed, options: DownOptions) -> list[Service]:
    return [] if options.remove_orphans or options.names else observed.orphans()


def plan_down(observed: Observed, options: DownOptions) -> list[Step]:
    orphans = ", ".join(sorted(orphan.spec.name for orphan in _spared_orphans(observed, options)))
    warning = Warn(f"found orphan services ({orphans}) for this project: --remove-orphans removes them")
    return [
        *([warning] if orphans else []),
        *plan_removal(observed, select_removed(observed, options), options.timeout, volumes=options.volumes),
        *shut_down_providers(observed, options.names, "down"),
    ]


def plan_clean_up(before: Observed, resources: Resources, options: DownOptions) -> list[Step]:
    """Remove the project's other objects. `before` is the snapshot for `plan_down`, and `resources` are from after."""
    steps: list[Step] = [
        *(RemoveUnused("network", each.id, each.spec.name) for each in resources.networks),
        *(RemoveUnused("secret", each.id, each.spec.name) for each in resources.secrets),
        *(RemoveUnused("config", each.id, each.spec.name) for each in resources.configs),
    ]
    if options.volumes:
        steps += _remove_volumes(before, resources)
    if options.images is not None:
        images = _images_to_remove(before, select_removed(before, options), options.names, options.images)
        steps += map(RemoveImage, sorted(images))
    return steps


def _remove_volumes(observed: Observed, resources: Resources) -> Iterator[Step]:
    """Delete the project's volumes, except the external ones. Without a Compose file, a volume counts as external if
    its mount lacks the project's label."""
    declared: set[str] | None = None
    mounts = [mount for service in observed.services for mount in service.spec.task.container.mounts]
    external = {mount.source for mount in mounts if read_stack_label(mount.volume_labels) != observed.name}
    if (project := observed.project) is not None:
        used = {mount.source for service in project.services.values() for mount in service.volumes}
        declared = {
            volume.name for key, volume in project.volumes.items() if key in used or project.all_resources
        }
        external = {volume.name for volume in project.volumes.values() if volume.external}
    spared = [service for service in observed.services if project and short_name(service) in project.disabled]
    in_use = {mount.source for service in spared for mount in service.spec.task.container.mounts}
    for volume in resources.volumes:
        if stack_of(volume) == observed.name:
            reason = (
                "it is in use" if volume.spec.name in in_use else kept_by_down(volume, declared, external)
            )
            yield Status("Volume", volume.spec.name, f"Kept: {reason}") if reason else RemoveVolume(volume)


def _images_to_remove(
    observed: Observed, removed: Sequence[Service], names: Sequence[str], rmi: str
) -> set[str]:
    """Return the images of the removed services and of those that `names` selects in the file. If `rmi` is "local",
    return only the images that were named automatically (`<project>-<service>`)."""
    from compose.builds import image_name  # slow to import, and only `--rmi` needs it

    used = {service.spec.task.container.image for service in removed}
    if observed.project is None:
        return {image for image in used if rmi == "all" or image.startswith(f"{observed.name}-")}
    generated: set[str] = set()
    for name, service in observed.project.services.items():
        if names and name not in names:
            continue
        if service.image:
            used.add(tagged(service.image))
        elif service.build is not None:
            generated.add(image_name(observed.name, name))
    return generated if rmi == "local" else generated | used
