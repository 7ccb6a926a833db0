"""Adapts a Compose project to run on one node by Docker Compose's rules, for `pyswarm compose`. It does no I/O.

`compose.convert` produces the specs of a stack. This module turns them into those of a single-machine
project: all containers run on one node, ports are published only on that node, an exited container is
restarted only if `restart` asks for it, and containers get Docker Compose's labels.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Literal

from deployer.projects.errors import UnknownService
from pyswarm import __version__
from pyswarm.docker.labels import CONFIG_HASH_LABEL, CONTAINER_NAME_LABEL, IMAGE_ID_LABEL, VERSION_LABEL
from pyswarm.docker.labels import DIRECTORY_LABEL as DIRECTORY_LABEL
from pyswarm.docker.labels import FILES_LABEL as FILES_LABEL
from pyswarm.docker.labels import ONEOFF_LABEL as ONEOFF_LABEL
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import member_key, member_name, stack_labels
from pyswarm.identity.workloads import is_project_service
from pyswarm.images.references import tagged
from pyswarm.specs import (
    PROJECT_LABEL,
    Healthcheck,
    Mount,
    NetworkSpec,
    Placement,
    PortConfig,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    UpdateConfig,
    docker_restart,
)
lazy from compose.convert import StackSpecs
lazy from compose.file_binds import has_stored_copies
lazy from compose.model import Service as ComposeService
lazy from compose.project import Project

SERVICE_LABEL = "com.docker.compose.service"
NETWORK_LABEL = "com.docker.compose.network"
MOUNTED_IMAGES_LABEL = "pyswarm.mounted-images"
"""Like `IMAGE_ID_LABEL`, for the images that the container mounts as volumes."""


# ------------------------------------------------------------------------------------------- which services


def closure(project: Project, names: Iterable[str]) -> frozenset[str]:
    """Return the services and their transitive dependencies. Raises NotFound for a name that is not in the project."""
    found: set[str] = set()
    pending = sorted(names, reverse=True)
    while pending:
        name = pending.pop()
        if name in found:
            continue
        found.add(name)
        for key, dependency in sorted(checked(project, name).depends_on.items(), reverse=True):
            if dependency.required or key in project.services:
                pending.append(key)
    return frozenset(found)


def checked(project: Project, name: str) -> ComposeService:
    """Return the service with that name. Raises NotFound, or Invalid if its profiles are disabled."""
    service = project.services.get(name)
    if service is not None:
        return service
    if name in project.disabled:
        profiles = ", ".join(project.disabled[name].profiles)
        raise Invalid(f"service {name} is disabled: enable one of its profiles ({profiles}) with --profile")
    raise UnknownService(name)


def dependents(project: Project, names: Iterable[str]) -> frozenset[str]:
    """Return the services and those that restart with them (`depends_on.X.restart: true`)."""
    found = set(names)
    growing = True
    while growing:
        added = {
            name
            for name, service in project.services.items()
            for target, dependency in service.depends_on.items()
            if dependency.restart and target in found and name not in found
        }
        found |= added
        growing = bool(added)
    return frozenset(found)


def select_services(specs: StackSpecs, names: Iterable[str]) -> StackSpecs:
    """Return the specs reduced to these services (short names). Dependencies on omitted services are dropped."""
    wanted = {member_name(specs.stack, name) for name in names}
    kept = [spec for spec in specs.services if spec.name in wanted]
    services = tuple(
        replace(each, depends_on=tuple(d for d in each.depends_on if d.service in wanted)) for each in kept
    )
    short = {member_key(specs.stack, name) for name in wanted}
    return replace(specs, services=services, builds=tuple(b for b in specs.builds if b.service in short))


# ------------------------------------------------------------------------------------------- specs


def with_bound_files(project: Project, deployed: Iterable[ServiceSpec] = ()) -> Project:
    """Return the project for a client on its node, where services bind the files of their secrets and configs.

    A `deployed` service that has stored copies of them, as from a remote client, keeps those. Otherwise
    an unchanged `up` would recreate its containers, whose user may be unable to read the files themselves."""
    by_name = {member_key(project.name, spec.name): spec.task.container for spec in deployed}
    storing = {
        name
        for name in project.services
        if name in by_name and has_stored_copies(project, name, by_name[name])
    }
    return replace(project, binding_services=frozenset(project.services.keys() - storing))


def localized(
    specs: StackSpecs, project: Project, node_id: str, images: Mapping[str, str] | None = None
) -> StackSpecs:
    """Adapt a stack's specs for `pyswarm compose`: they follow Docker Compose's rules, and run only on the node
    `node_id`.

    `images` maps the name of each image on that node to the image's id.
    """
    services = tuple(_local(each, specs.stack, project, node_id, images or {}) for each in specs.services)
    networks = tuple(_labelled_network(network, specs.stack, project) for network in specs.networks)
    return replace(specs, services=services, networks=networks)


def _labelled_network(spec: NetworkSpec, stack: str, project: Project) -> NetworkSpec:
    keys = {network.name: key for key, network in project.networks.items()}
    key = keys.get(spec.name) or member_key(stack, spec.name)
    labels = {PROJECT_LABEL: stack, NETWORK_LABEL: key, VERSION_LABEL: __version__}
    return replace(spec, labels={**spec.labels, **labels})


def _local(
    spec: ServiceSpec, stack: str, project: Project, node_id: str, images: Mapping[str, str]
) -> ServiceSpec:
    name = member_key(stack, spec.name)
    service = project.services[name]
    container, labels = spec.task.container, _labels(stack, name, False)
    if container.image in images:
        labels[IMAGE_ID_LABEL] = images[container.image]
    if mounted := [tagged(mount.source) for mount in container.mounts if mount.type == "image"]:
        labels[MOUNTED_IMAGES_LABEL] = ",".join(images.get(reference, "") for reference in mounted)
    is_named = service.container_name and spec.cron is None
    update = spec.update or UpdateConfig()
    ports = tuple(replace(port, publish_mode="host") for port in spec.endpoint.ports)
    return replace(
        spec,
        labels={
            **spec.labels,
            **_labels(stack, name, False),
            **({CONTAINER_NAME_LABEL: service.container_name} if is_named else {}),
            FILES_LABEL: ",".join(project.files),
            DIRECTORY_LABEL: project.directory,
            **({} if spec.cron else {CONFIG_HASH_LABEL: project.hash(name), VERSION_LABEL: __version__}),
        },
        task=replace(
            spec.task,
            container=replace(container, labels={**container.labels, **labels}),
            restart=_restart(service, spec),
            placement=Placement(
                constraints=(f"node.id=={node_id}",) if node_id else (),
                platforms=spec.task.placement.platforms,
            ),
        ),
        mode=_mode(spec),
        update=UpdateConfig(
            parallelism=0,
            monitor=0.0,
            failure_action="continue",
            order=_order(update.order, ports),
            explicit_order=update.explicit_order,
        ),
        rollback=None,
        endpoint=replace(spec.endpoint, ports=ports),
    )


def _labels(stack: str, service: str, one_off: bool) -> dict[str, str]:
    return {PROJECT_LABEL: stack, SERVICE_LABEL: service, ONEOFF_LABEL: "True" if one_off else "False"}


def _order(
    order: Literal["stop-first", "start-first"], ports: Sequence[PortConfig]
) -> Literal["stop-first", "start-first"]:
    """Return the update order, forcing stop-first if a fixed port is published, since two containers cannot
    bind the same host port.
    """
    return "stop-first" if any(port.published_port for port in ports) else order


def _restart(service: ComposeService, spec: ServiceSpec) -> RestartPolicy:
    """Return the restart policy: `deploy.restart_policy`, else `restart`, else Docker's default of never restarting. A
    policy without a condition also means never."""
    if service.deploy is not None and service.deploy.restart_policy is not None:
        never = RestartPolicy(condition="none")
        return spec.task.restart if service.deploy.restart_policy.condition else never
    name, _, attempts = service.restart.partition(":")
    policy = docker_restart(name, int(attempts or "0")) or RestartPolicy(condition="none")
    if service.pyswarm is not None and service.pyswarm.restart_max_delay is not None:
        return replace(policy, max_delay=service.pyswarm.restart_max_delay)
    return policy


def _mode(spec: ServiceSpec) -> ServiceMode:
    """Make the service replicated, as all Docker Compose services are. Scheduled jobs keep their mode."""
    if spec.cron is not None:
        return spec.mode
    counts = {
        "replicated": spec.mode.replicas,
        "replicated-job": spec.mode.total_completions,
        "global": 1,
        "global-job": 1,
    }
    return ServiceMode(kind="replicated", replicas=counts[spec.mode.kind])


def scaled(specs: StackSpecs, counts: Mapping[str, int]) -> StackSpecs:
    """Return the specs with the replica counts from `--scale`. Raises NotFound if `counts` names an unknown service,
    and Invalid if a service has too few host ports."""
    names = {spec.name for spec in specs.services}
    for name in counts:
        if member_name(specs.stack, name) not in names:
            raise UnknownService(name)
    services = tuple(
        with_replicas(spec, counts[short])
        if (short := member_key(specs.stack, spec.name)) in counts
        else _divide_host_ports(spec)
        for spec in specs.services
    )
    return replace(specs, services=services)


def _divide_host_ports(spec: ServiceSpec) -> ServiceSpec:
    """Give each of several replicas its own port of each range. Raises Invalid if two would need the same host port."""
    count = spec.mode.replicas if spec.mode.kind == "replicated" else 1
    if count <= 1 or not is_project_service(spec):  # a stack's replicas can run on different nodes
        return spec
    ports: list[PortConfig] = []
    for port_range in _port_ranges(spec.endpoint.ports):
        first = port_range[0]
        if not first.published_port:
            ports += port_range
        elif len(port_range) >= count:
            ports += (replace(port, slot=slot) for slot, port in enumerate(port_range, start=1))
        else:
            raise Invalid(
                f"services.{spec.labels[SERVICE_LABEL]}: {count} containers cannot all bind "
                f"host port {first.published_port}/{first.protocol}: publish a range of {count} host ports, or "
                "only the container port, so that each gets its own host port"
            )
    return replace(spec, endpoint=replace(spec.endpoint, ports=tuple(ports)))


def _port_ranges(ports: Iterable[PortConfig]) -> list[list[PortConfig]]:
    """Group consecutive host ports that lead to the same container port, as those of `8000-8009:80` do."""
    ranges: list[list[PortConfig]] = []
    successor = None
    for port in ports:
        if replace(port, slot=0) != successor:
            ranges.append([])
        ranges[-1].append(port)
        successor = replace(port, slot=0, published_port=port.published_port + 1)
    return ranges


def with_compose_v1_name(spec: ServiceSpec) -> ServiceSpec:
    """Give a service with one container the default `container_name` `project_service_1`, for `--compatibility`."""
    if spec.mode.kind != "replicated" or spec.mode.replicas != 1:
        return spec
    return replace(spec, labels={CONTAINER_NAME_LABEL: f"{spec.name}_1", **spec.labels})


def parse_scales(entries: Sequence[str]) -> dict[str, int]:
    """Parse entries such as `web=3` into a mapping. Raises Invalid."""
    found: dict[str, int] = {}
    for text in entries:
        name, separator, count = text.partition("=")
        if not separator or not name or not count.isdigit():
            raise Invalid(f"invalid scale {text!r}: use SERVICE=NUMBER")
        found[name] = int(count)
    return found


def with_replicas(spec: ServiceSpec, count: int) -> ServiceSpec:
    """Return the spec with `count` replicas. Raises Invalid for a scheduled job, or too few host ports."""
    if spec.mode.kind != "replicated":
        raise Invalid(f"{spec.name}: a scheduled job cannot be scaled")
    return _divide_host_ports(replace(spec, mode=replace(spec.mode, replicas=count)))


def stopped(spec: ServiceSpec) -> ServiceSpec:
    """Return the spec marked as stopped: its containers exit but remain available for inspection."""
    return replace(spec, stopped=True)


def started(spec: ServiceSpec) -> ServiceSpec:
    """Return the spec marked as not stopped, so that its containers run."""
    return replace(spec, stopped=False)


# ------------------------------------------------------------------------------------------- one-off tasks


@dataclass(frozen=True, slots=True, kw_only=True)
class OneOff:
    """The overrides that `compose run` applies to a service."""

    name: str
    """Full name of the new service."""
    args: tuple[str, ...] | None = None
    entrypoint: tuple[str, ...] | None = None
    env: tuple[str, ...] = ()
    mounts: tuple[Mount, ...] = ()
    ports: tuple[PortConfig, ...] = ()
    service_ports: bool = False
    labels: Mapping[str, str]
    user: str = ""
    workdir: str = ""
    cap_add: tuple[str, ...] = ()
    cap_drop: tuple[str, ...] = ()
    aliases: bool = False
    tty: bool = False
    stdin: bool = False
    """Keep the process's stdin open for a client."""
    attached: bool = False
    """Start the process only once a client has attached."""


def one_off(spec: ServiceSpec, stack: str, overrides: OneOff) -> ServiceSpec:
    """Return the spec of a one-off service for `compose run`, which runs one container of `spec` once.

    The container gets the service's network aliases only if `overrides.aliases` is set, and its published ports only if
    `overrides.service_ports` is set.
    """
    container = spec.task.container
    service = container.labels.get(SERVICE_LABEL, member_key(stack, spec.name))
    labels = {**_labels(stack, service, True), **overrides.labels}
    args = container.args
    if overrides.entrypoint is not None:
        args = ()
    if overrides.args is not None:
        args = overrides.args
    targets = {mount.target for mount in overrides.mounts}
    names = {entry.partition("=")[0] for entry in overrides.env}
    kept = tuple(each for each in container.env if each.partition("=")[0] not in names)
    networks = spec.task.networks
    if not overrides.aliases:
        networks = tuple(replace(each, aliases=(), addresses=(), mac_address="") for each in networks)
    ports = (*(spec.endpoint.ports if overrides.service_ports else ()), *overrides.ports)
    return replace(
        spec,
        name=overrides.name,
        labels={
            **{key: value for key, value in spec.labels.items() if key != CONTAINER_NAME_LABEL},
            **labels,
            **stack_labels(stack),
        },
        task=replace(
            spec.task,
            container=replace(
                container,
                labels={**container.labels, **labels},
                command=container.command if overrides.entrypoint is None else overrides.entrypoint,
                args=args,
                env=(*kept, *overrides.env),
                mounts=(*(m for m in container.mounts if m.target not in targets), *overrides.mounts),
                user=overrides.user or container.user,
                dir=overrides.workdir or container.dir,
                cap_add=(*container.cap_add, *overrides.cap_add),
                cap_drop=(*container.cap_drop, *overrides.cap_drop),
                healthcheck=Healthcheck(test=("NONE",)),  # failing the server's check would stop the command
                pre_start=(),
                tty=overrides.tty,
                open_stdin=overrides.stdin,
                attach_first=overrides.attached,
            ),
            restart=RestartPolicy(condition="none"),
            networks=networks,
        ),
        mode=ServiceMode(kind="replicated", replicas=1),
        endpoint=replace(spec.endpoint, ports=ports),
        depends_on=(),
        cron=None,
        autoscale=None,
        domains=(),
        canary=None,
        stopped=False,
    )
