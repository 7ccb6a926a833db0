"""Plans the migration of one Compose project from Docker to pyswarm.

The project's original Compose files are used if they still match its containers. Otherwise a Compose file is generated
from the containers.
"""

import graphlib
import os
import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from compose.convert import StackSpecs, convert_stack
from compose.deployment import with_tag
from compose.errors import ComposeErrors
from compose.load import load_project
from compose.project import Project
from deployer.migration import project_file
from deployer.migration.inventory import RUNNING, Inventory
from deployer.migration.plan import (
    Image,
    Stack,
    VolumeCopy,
    anonymous_mounts,
    first_health_check_delay,
    is_anonymous,
    is_on_lan,
    needs_plugin,
)
from deployer.projects import specs as local
from pyswarm.docker.dockerd import Json
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.identity.stack_names import member_name
from pyswarm.images.references import tagged
from pyswarm.objects.anonymous_volumes import SLOT
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.containers import docker_socket
from pyswarm.specs import ContainerSpec, Mount, PortConfig, ServiceSpec, with_container

ENV_FILES_LABEL = "com.docker.compose.project.environment_file"
NUMBER_LABEL = "com.docker.compose.container-number"
_OWN_LABELS = ("com.docker.", "pyswarm.")
"""The prefixes of the labels that Docker or pyswarm add to a container."""


def is_running(container: Json) -> bool:
    return container["State"]["Status"] in RUNNING


def by_service(containers: Sequence[Json]) -> dict[str, list[Json]]:
    """Return each service's containers, the running ones first."""
    running_first = sorted(containers, key=lambda each: not is_running(each))
    found = group_by(running_first, lambda container: container["Config"]["Labels"][local.SERVICE_LABEL])
    return dict(sorted(found.items()))


def files_of(stack: Stack) -> list[str]:
    """Return the Compose files with which the project's newest container was created."""
    return _paths(stack, local.FILES_LABEL)


def _paths(stack: Stack, label: str) -> list[str]:
    """Return the file paths that Docker Compose recorded, separated by commas, in the container label `label`.

    Compose v1 records relative paths, so those are resolved against the project's directory.
    """
    labels = _newest_labels(stack)
    directory = labels.get(local.DIRECTORY_LABEL, "")
    return [posixpath.join(directory, each) for each in labels.get(label, "").split(",") if each]


def _newest_labels(stack: Stack) -> Mapping[str, str]:
    return max(stack.containers, key=lambda each: each["Created"])["Config"]["Labels"]


def plan_project(name: str, containers: Sequence[Json], inventory: Inventory) -> Stack:
    """Plan the migration of one Compose project from this machine's Docker to pyswarm.

    `containers` has the `docker inspect` output for each of the project's containers.
    """
    machine = inventory.machines[0]
    containers = sorted(
        containers, key=lambda c: (int(c["Config"]["Labels"].get(NUMBER_LABEL, 0)), c["Name"])
    )
    services, host = by_service(containers), machine.engine.name
    mounts = [mount for container in containers for mount in container["Mounts"]]
    with_name = sorted({m["Name"] for m in mounts if m["Type"] == "volume" and not is_anonymous(m["Name"])})
    volumes = {each: machine.volumes[each] for each in with_name}
    attached = {network for container in containers for network in container["NetworkSettings"]["Networks"]}
    networks = {
        network["Name"]: network
        for network in sorted(inventory.networks, key=lambda each: each["Name"])
        if network["Name"] in attached - {"host", "none", "bridge"}
    }
    plain = [each for each, found in volumes.items() if not (found.get("Options") or {}).get("device")]
    running = [container for container in containers if is_running(container)]
    stack = Stack(
        name=name,
        kind="project",
        containers=tuple(containers),
        networks=tuple(networks.values()),
        docker_volumes=tuple(volumes.values()),
        volumes=(
            *(VolumeCopy(name=each, docker_name=each, node=host) for each in plain),
            *dict.fromkeys(copy for each in services.values() for copy in _anonymous_copies(each, host)),
        ),
        images={
            member_name(name, key): Image.of(first["Config"]["Image"], id=first["Image"], node=host)
            for key, (first, *_) in services.items()
        },
        ports=tuple(
            f"{f'{address}:' if address else ''}{port}->{target}"
            for each in running
            for address, port, target in _bound(each)
        ),
        blockers=_blockers(running, volumes),
        health_delay=_health_delay(by_service(running)),
        stop_grace=max(float(each["Config"].get("StopTimeout", 10)) for each in running),
    )
    notes = [
        f"service {key} is not running, and stays stopped"
        for key, c in services.items()
        if not is_running(c[0])
    ]
    reason = _why_not_own_files(stack, inventory.details)
    bound = (mount for mount in mounts if mount["Type"] == "bind")
    if binds := sorted({each["Source"] for each in bound} - set(docker_socket.PATHS)):
        notes.append(f"the project keeps using {', '.join(binds)} in place")
    if any(mount.get("Source") in docker_socket.PATHS for mount in mounts):
        notes.append("the project gets pyswarm's Engine API instead of Docker's socket")
    if reason:
        text = project_file.generate(name, services, inventory.details, networks, volumes)
        lost = (
            f"only container {container['Name'][1:]} has the secret {path}, which a generated file would lack: "
            "restore the project's Compose files and variables, so that they match its containers"
            for container in running
            for path in inventory.copied_secrets.get(container["Id"], ())
        )
        stack = replace(stack, compose_file=text, blockers=(*stack.blockers, *lost))
        notes.append(f"its Compose file is generated from its containers, because {reason}")
        for key, (first, *_) in services.items():
            if missing := project_file.not_converted(first, networks):
                notes.append(f"service {key} loses these settings: {', '.join(missing)}")
    return replace(stack, notes=tuple(notes))


def _health_delay(services: Mapping[str, Sequence[Json]]) -> float:
    """Estimate the seconds from the project's start until every service has had its first health check.

    A service that depends on another's health (`depends_on`) starts only after that service's check, so their delays
    add up.
    """
    needs = {name: project_file.dependencies(service[0]) for name, service in services.items()}
    started: dict[str, float] = {}
    healthy: dict[str, float] = {}
    for name in graphlib.TopologicalSorter(needs).static_order():
        if name in services:
            waits = (
                (healthy if condition == "service_healthy" else started).get(other, 0.0)
                for other, condition in needs[name].items()
            )
            started[name] = max(waits, default=0.0)
            healthy[name] = started[name] + first_health_check_delay(
                services[name][0]["Config"].get("Healthcheck")
            )
    return max(healthy.values())


def _blockers(running: Sequence[Json], volumes: Mapping[str, Json]) -> tuple[str, ...]:
    plugins = (
        needs_plugin(name, volume["Driver"])
        for name, volume in volumes.items()
        if volume["Driver"] != "local"
    )
    failing = (
        f"container {each['Name'][1:]} is unhealthy or restarting in Docker: fix it, or stop it"
        for each in running
        if each["State"]["Restarting"] or (each["State"].get("Health") or {}).get("Status") == "unhealthy"
    )
    return (*plugins, *failing)


def _bound(container: Json) -> list[tuple[str, int, str]]:
    """Return the address, the port and the target (`80/tcp`) of each port that a container has published."""
    found = (
        (_address(each["HostIp"]), int(each["HostPort"]), target)
        for target, bindings in (container["NetworkSettings"].get("Ports") or {}).items()
        for each in bindings or ()
    )
    return list(dict.fromkeys(found))


def _address(host_ip: str) -> str:
    """Return the address at which a port is published; "" for all addresses."""
    return "" if host_ip in ("0.0.0.0", "::") else host_ip


def _anonymous_sources(containers: Sequence[Json]) -> dict[str, str]:
    """Return the pyswarm names for a service's anonymous Docker volumes, keyed by mount path.

    Each name ends in a placeholder for the replica number, like the names that `pyswarm compose` gives such volumes.
    """
    return {mount["Destination"]: f"{mount['Name'][:25]}-{SLOT}" for mount in anonymous_mounts(containers[0])}


def _anonymous_copies(containers: Sequence[Json], host: str) -> list[VolumeCopy]:
    sources = _anonymous_sources(containers)
    return [
        VolumeCopy(name=source.replace(SLOT, str(slot)), docker_name=mount["Name"], node=host, anonymous=True)
        for slot, container in enumerate(containers, 1)
        for mount in anonymous_mounts(container)
        if (source := sources.get(mount["Destination"]))
    ]


# ---------------------------------------------------------------------------------------------- the project's files


def load_generated(text: str, name: str) -> Project:
    """Load a generated Compose file, which takes nothing from the environment. Raises ComposeErrors."""
    return load_project(
        ["-"], project_name=name, env_files=[Path(os.devnull)], environ={}, stdin=lambda: text
    )


def _load(stack: Stack) -> tuple[Project, StackSpecs]:
    """Load the project's Compose files, and return the project and its specs. Raises ComposeErrors.

    The specs include only the services that have containers in Docker.
    """
    if stack.compose_file:
        project = load_generated(stack.compose_file, stack.name)
    else:
        project = load_project(
            files_of(stack),
            project_directory=Path(_newest_labels(stack)[local.DIRECTORY_LABEL]),
            project_name=stack.name,
            env_files=[Path(each) for each in _paths(stack, ENV_FILES_LABEL)],
            environ=os.environ,
            profiles=["*"],
        )
    specs = local.select_services(
        convert_stack(local.with_bound_files(project), stack.name, one_machine=True),
        by_service(stack.containers),
    )
    return project, replace(specs, services=tuple(map(with_tag, specs.services)), builds=())


def _why_not_own_files(stack: Stack, details: Mapping[str, Json]) -> str:
    """Return why the project's own files cannot be used, or "" if they can."""
    files = files_of(stack)
    if not files or local.DIRECTORY_LABEL not in _newest_labels(stack):
        return "its containers' labels do not name its Compose files"
    if missing := [each for each in files if not Path(each).is_absolute() or not Path(each).is_file()]:
        return f"{missing[0]} does not exist"
    try:
        specs = {service.name: service for service in _load(stack)[1].services}
    except ComposeErrors as errors:
        return f"its own files cannot be loaded ({str(errors).splitlines()[0]})"
    for key, containers in by_service(stack.containers).items():
        spec = specs.get(member_name(stack.name, key))
        if spec is None:
            return f"{files[0]} no longer has the service {key}"
        for container in containers:
            if settings := list_differences(spec, container, details.get(container["Image"], {})):
                return f"service {key} differs from {files[0]} in {', '.join(settings)}"
    return ""


def list_differences(spec: ServiceSpec, container: Json, image: Json) -> list[str]:
    """List the settings in which a container differs from its service in the Compose file.

    Differences arise if the file was edited after the container was created, or if the file refers to variables that
    were set only in the shell that ran `docker compose up`.
    """
    wanted, config, defaults = spec.task.container, container["Config"], image.get("Config") or {}
    return [
        *_compare_variables(wanted, config, defaults),
        *_compare_process(wanted, config, defaults),
        *_compare_labels(wanted, config),
        *_compare_mounts(wanted, container),
        *_compare_ports(spec, container),
    ]


def _compare_variables(wanted: ContainerSpec, config: Json, defaults: Json) -> list[str]:
    actual = set(config.get("Env") or ())
    missing = {entry for entry in wanted.env if "=" in entry} - actual
    extra = actual.difference(wanted.env, defaults.get("Env") or ())
    return [f"the variable {name}" for name in sorted({entry.partition("=")[0] for entry in missing | extra})]


def _compare_process(wanted: ContainerSpec, config: Json, defaults: Json) -> Iterator[str]:
    if wanted.image not in (tagged(config["Image"]), tagged(config["Image"].replace("_", "-"))):
        yield "its image"
    entrypoint, command = wanted.command, ()
    if entrypoint is None:  # the image's command applies only with the image's entrypoint
        entrypoint, command = defaults.get("Entrypoint") or (), defaults.get("Cmd") or ()
    if list(command if wanted.args is None else wanted.args) != (config.get("Cmd") or []):
        yield "its command"
    if [*filter(None, entrypoint)] != [*filter(None, config.get("Entrypoint") or ())]:
        yield "its entrypoint"
    if (wanted.user or defaults.get("User") or "") != (config.get("User") or ""):
        yield "its user"


def _compare_labels(wanted: ContainerSpec, config: Json) -> Iterator[str]:
    for name, value in sorted(wanted.labels.items()):
        if config["Labels"].get(name) != value and not name.startswith(_OWN_LABELS):
            yield f"the label {name}"


def _compare_mounts(wanted: ContainerSpec, container: Json) -> list[str]:
    # Anonymous volumes have no name in the file; `_as_running` carries them over.
    mounted = {
        (mount["Destination"], mount.get("Name") or mount["Source"])
        for mount in container["Mounts"]
        if mount["Type"] in ("volume", "bind") and not is_anonymous(mount.get("Name", ""))
    }
    declared = {
        (posixpath.normpath(mount.target), posixpath.normpath(mount.source))
        for mount in wanted.mounts
        if mount.type in ("volume", "bind") and mount.source
    }
    # A spec does not list its stored secrets and configs among its mounts.
    files = {posixpath.join("/run/secrets", secret.target) for secret in wanted.secrets}
    files |= {posixpath.join("/", config.target) for config in wanted.configs}
    return [f"the mount at {path}" for path in sorted({path for path, _ in mounted ^ declared} - files)]


def _compare_ports(spec: ServiceSpec, container: Json) -> list[str]:
    published = {
        (target, _address(binding["HostIp"]), binding["HostPort"])
        for target, bindings in (container["HostConfig"].get("PortBindings") or {}).items()
        for binding in bindings or ()
        if binding["HostPort"].isdigit() and int(binding["HostPort"])
    }
    ports = {
        (f"{p.target_port}/{p.protocol}", _address(p.host_ip), str(p.published_port))
        for p in spec.endpoint.ports
        if p.published_port
    }
    return [] if ports == published else ["its ports"]


def specs_of(stack: Stack, node_id: str) -> StackSpecs:
    """Return the specs with which pyswarm takes over a Compose project from Docker. Raises ComposeErrors.

    They are the specs that `pyswarm compose up` would deploy, adjusted to match the project's current Docker
    containers.
    """
    project, specs = _load(stack)
    containers = {member_name(stack.name, key): group for key, group in by_service(stack.containers).items()}
    running = {name for name, container in containers.items() if is_running(container[0])}
    services = local.localized(specs, project, node_id).services
    services = (_as_running(service, containers[service.name], running) for service in services)
    lans = {network["Name"] for network in stack.networks if is_on_lan(network)}
    return replace(
        specs,
        services=tuple(_with_lan_addresses(service, containers[service.name], lans) for service in services),
    )


def _with_lan_addresses(spec: ServiceSpec, containers: Sequence[Json], lans: set[str]) -> ServiceSpec:
    """Keep the address that Docker chose on a macvlan or ipvlan network, because other machines use it."""
    if len(containers) > 1:
        return spec
    endpoints = containers[0]["NetworkSettings"]["Networks"]
    addresses = {name: each.get("IPAddress") for name, each in endpoints.items() if name in lans}
    networks = (
        replace(attachment, addresses=(address,))
        if not attachment.addresses and (address := addresses.get(attachment.target))
        else attachment
        for attachment in spec.task.networks
    )
    return replace(spec, task=replace(spec.task, networks=tuple(networks)))


def _as_running(spec: ServiceSpec, containers: Sequence[Json], running: set[str]) -> ServiceSpec:
    """Return the spec with the replica count, anonymous volumes and ports that the service's containers have now.

    Dependencies on services that have exited, such as a schema migration, are dropped, because those services are not
    run again.
    """
    sources = _anonymous_sources(containers)
    mounts = spec.task.container.mounts
    declared = {posixpath.normpath(mount.target) for mount in mounts}

    def with_name(mount: Mount) -> Mount:
        source = sources.get(posixpath.normpath(mount.target))
        if mount.type != "volume" or mount.source or source is None:
            return mount
        return replace(mount, source=source, volume_labels={**mount.volume_labels, ANONYMOUS: ""})

    of_image = (Mount(target=each) for each in sources if each not in declared)
    count = sum(map(is_running, containers))
    ports = spec.endpoint.ports
    return replace(
        with_container(spec, mounts=tuple(map(with_name, (*mounts, *of_image)))),
        mode=replace(spec.mode, replicas=count or len(containers)),
        stopped=not count,
        depends_on=tuple(dependency for dependency in spec.depends_on if dependency.service in running),
        endpoint=replace(
            spec.endpoint, ports=_with_assigned_ports(ports, containers[0]) if count == 1 else ports
        ),
    )


def _with_assigned_ports(ports: Sequence[PortConfig], container: Json) -> tuple[PortConfig, ...]:
    """Return `ports` with each unspecified published port set to the number that Docker chose for `container`."""
    fixed = {port.published_port for port in ports}
    chosen = {target: port for _, port, target in _bound(container) if port not in fixed}
    return tuple(
        replace(
            port, published_port=port.published_port or chosen.pop(f"{port.target_port}/{port.protocol}", 0)
        )
        for port in ports
    )
