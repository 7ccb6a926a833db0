"""The plan of `up`, in two parts: the deploy that creates containers, and then their starts."""

from collections.abc import Collection, Iterator
from dataclasses import replace
from functools import partial

from deployer.projects import specs as local
from deployer.projects.containers import (
    containers,
    desired_count,
    is_one_off,
    short_name,
)
from deployer.projects.observed import Observed, Resources, restarts_with
from deployer.projects.options import ProjectOptions, UpOptions
from deployer.projects.plan import networks
from deployer.projects.plan.starts import start_of
from deployer.projects.plan.stops import plan_removal, stop_of
from deployer.projects.plan.successors import record_successors
from deployer.projects.steps import Amend, Deploy, Start, Step, Warn
from pyswarm.errors import Conflict, NotFound
from pyswarm.identity.stack_names import member_key, member_name
from pyswarm.identity.workloads import is_project_service
from pyswarm.objects import Service
from pyswarm.objects.anonymous_volumes import ANONYMOUS, SLOT
from pyswarm.rules.containers import docker_socket
from pyswarm.rules.tasks.node_paths import pinned_node
from pyswarm.specs import ServiceSpec
lazy from compose.convert import StackSpecs


def with_flags(
    observed: Observed, specs: StackSpecs, options: UpOptions, general: ProjectOptions
) -> StackSpecs:
    """Return the specs as `--scale`, `--compatibility`, `--no-start` and `--no-recreate` change them."""
    specs = local.scaled(specs, local.parse_scales(options.scales))
    if general.compatibility:
        specs = replace(specs, services=tuple(map(local.with_compose_v1_name, specs.services)))
    specs = replace(specs, services=tuple(_without_start(observed, each, options) for each in specs.services))
    return _without_changes(observed, specs) if options.no_recreate else specs


def plan_up(
    observed: Observed, resources: Resources, specs: StackSpecs, options: UpOptions, general: ProjectOptions
) -> list[Step]:
    """Remove orphans and outdated networks, and deploy the specs. Raises Conflict or NotFound if that cannot work."""
    steps: list[Step] = [] if options.no_start else [*_check_left_out(observed, specs)]
    for spec in specs.services:
        _refuse_leaving_data(observed, resources, spec)
        if missing := [
            path for path in required_paths(observed, spec, options) if path in resources.missing_paths
        ]:
            raise NotFound(
                f"{member_key(observed.name, spec.name)}: bind source path does not exist: {missing[0]}"
            )
    steps += plan_orphans(observed, options, general)
    removed = _leftovers(observed) if options.remove_orphans else []
    replaced = networks.plan_replacements(observed, resources, specs, removed)
    for removal in replaced:
        steps += (stop_of(observed, removal.services, options.timeout), removal)
    specs = _with_forced_updates(observed, specs, options)
    return [*steps, Deploy(specs, networks.with_old_settings(specs, replaced), options.timeout)]


def plan_orphans(observed: Observed, options: UpOptions, general: ProjectOptions) -> list[Step]:
    """Warn of orphans, or remove them: a renamed service must not share its volumes with its old self."""
    orphans = _leftovers(observed)
    if options.remove_orphans:
        return plan_removal(observed, orphans, options.timeout)
    if not orphans or general.ignore_orphans:
        return []
    names = ", ".join(sorted(orphan.spec.name for orphan in orphans))
    return [Warn(f"found orphan services ({names}) for this project: use --remove-orphans to remove them")]


def _leftovers(observed: Observed) -> list[Service]:
    """Return the services that are not in the Compose file, and the one-offs that have exited."""
    finished = {
        container.task.service_id
        for container in containers(observed.services, observed.tasks)
        if container.has_finished
    }
    one_offs = [service for service in observed.services if is_one_off(service) and service.id in finished]
    return [*observed.orphans(), *one_offs]


def _check_left_out(observed: Observed, specs: StackSpecs) -> Iterator[Warn]:
    """Raise NotFound if `--no-deps` has left out a service whose network namespace another one needs. Warn if
    it has left out one in `volumes_from`."""
    names = {spec.name for spec in specs.services} | {service.spec.name for service in observed.services}
    for spec in specs.services:
        key = member_key(observed.name, spec.name)
        for source in (entry.partition(":")[0] for entry in observed.loaded().services[key].volumes_from):
            if source in observed.loaded().services and member_name(observed.name, source) not in names:
                yield Warn(f"{key} does not get the anonymous volumes of {source}, which has no container")
        kind, _, owner = spec.task.container.network_mode.partition(":")
        if kind == "service" and owner not in names:
            raise NotFound(
                f"{key} cannot share network namespace with service "
                f"{member_key(observed.name, owner)}: container missing. Leave out --no-deps to create it"
            )


def required_paths(observed: Observed, spec: ServiceSpec, options: UpOptions) -> list[str]:
    """Return the bind sources that must exist for the service to get new containers. An unchanged one needs none."""
    old, container = observed.deployed(spec.name), spec.task.container
    # The labels have the hash of the configuration, and the image's id.
    same_labels = old and (old.spec.labels, old.spec.task.container.labels) == (spec.labels, container.labels)
    if same_labels and not options.forces(spec.name, observed.name):
        return []
    binds = (mount for mount in container.mounts if mount.type == "bind" and not mount.bind_create_host_path)
    return [
        mount.source
        for mount in binds
        if mount.source not in docker_socket.PATHS and "{{" not in mount.source
    ]


def changes_node(observed: Observed, spec: ServiceSpec) -> bool:
    """Return whether the spec would move a project's service to another node."""
    old = observed.deployed(spec.name)
    return (
        old is not None
        and is_project_service(old.spec)
        and pinned_node(old.spec) not in ("", pinned_node(spec))
    )


def _refuse_leaving_data(observed: Observed, resources: Resources, spec: ServiceSpec) -> None:
    """Raise Conflict if the spec would move a project's service away from the data of a volume that it keeps."""
    if (deployed := observed.deployed(spec.name)) is None or not changes_node(observed, spec):
        return
    old, home = deployed.spec, pinned_node(deployed.spec)
    anonymous = {mount.source for mount in old.task.container.mounts if ANONYMOUS in mount.volume_labels}
    recorded = {volume.spec.name: volume.node_id for volume in resources.volumes}
    # A record comes first: the volume may have been moved or restored.
    left = {name for name in (*anonymous, *recorded) if recorded.get(name.replace(SLOT, "1"), home) == home}
    if paths := [mount.target for mount in spec.task.container.mounts if mount.source in left]:
        raise Conflict(f"{spec.name} has the data of {paths[0]} on node {home}: connect to that manager")


def _without_start(observed: Observed, spec: ServiceSpec, options: UpOptions) -> ServiceSpec:
    """Mark the spec as stopped unless the service runs. A scheduled job has nothing to start, so `up` enables it."""
    if spec.cron is not None:
        return replace(spec, stopped=options.no_start)
    deployed = observed.deployed(spec.name)
    is_running = deployed is not None and desired_count(deployed) and not observed.has_finished(deployed)
    return spec if is_running else local.stopped(spec)


def _without_changes(observed: Observed, specs: StackSpecs) -> StackSpecs:
    """Return `specs` adjusted for `--no-recreate`: a service that already exists keeps its deployed spec. Only its
    replica count and whether it is stopped are taken from `specs`."""
    existing = {service.spec.name: service.spec for service in observed.services}
    services = tuple(
        replace(existing[spec.name], mode=spec.mode, stopped=spec.stopped) if spec.name in existing else spec
        for spec in specs.services
    )
    return replace(specs, services=services)


def _with_forced_updates(observed: Observed, specs: StackSpecs, options: UpOptions) -> StackSpecs:
    """Return specs that replace the containers of `--force-recreate`, even if nothing else has changed."""

    def forced(spec: ServiceSpec) -> ServiceSpec:
        deployed = observed.deployed(spec.name)
        if deployed is None or not options.forces(spec.name, observed.name):
            return spec
        return replace(spec, task=replace(spec.task, force_update=deployed.spec.task.force_update + 1))

    return replace(specs, services=tuple(map(forced, specs.services)))


# ------------------------------------------------------------------------------------------- after the deploy


def as_deployed(observed: Observed, specs: StackSpecs, recreated: Collection[str]) -> Observed:
    """Return the project as a dry run's deploy would have left it."""
    services = {service.spec.name: service for service in observed.services}
    for spec in specs.services:
        if spec.name not in services or spec.name in recreated or spec.stopped:
            id = services[spec.name].id if spec.name in services else spec.name
            services[spec.name] = Service(id=id, spec=local.stopped(spec))
    return replace(observed, services=list(services.values()))


def plan_after_deploy(
    observed: Observed, specs: StackSpecs, options: UpOptions, recreated: Collection[str]
) -> list[Step]:
    """Return what has to precede the starts after the deploy of `specs`."""
    wanted, counts = {spec.name: spec for spec in specs.services}, local.parse_scales(options.scales)
    selected = _deployed_services(observed, specs)
    steps: list[Step] = [*record_successors(observed, selected)]
    for service in selected:
        if limits := service.spec.autoscale:  # the deploy has kept its count, even if that is 0
            first = limits.limited(wanted[service.spec.name].mode.replicas)
            count = counts.get(short_name(service), service.replicas or first)
            steps.append(Amend(service, partial(local.with_replicas, count=count)))
    running = {each.task.service_id for each in containers(selected, observed.tasks) if each.is_running}
    dependents = [
        service
        for service in selected
        if service.id in running and service.spec.name not in recreated and restarts_with(service, recreated)
    ]
    return [*steps, stop_of(observed, dependents, options.timeout)] if dependents else steps


def plan_starts(observed: Observed, specs: StackSpecs) -> Start:
    """Start the services that `specs` have deployed."""
    return start_of(observed, _deployed_services(observed, specs))


def _deployed_services(observed: Observed, specs: StackSpecs) -> list[Service]:
    names = {spec.name for spec in specs.services}
    return [service for service in observed.services if service.spec.name in names]
