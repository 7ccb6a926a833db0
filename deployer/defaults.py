"""Chooses between Compose's and Swarm's defaults for a stack. Does no I/O.

The first deploy decides, and marks the services with a label. Later deploys keep that choice whatever their form, so
that using another command restarts nothing. A stack that succeeds a Compose project gets Compose's defaults, under
which its services keep their anonymous volumes and directories."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from compose import model
from compose.convert import StackSpecs
from compose.volumes_from import volume_sources
from deployer.loading import Stack
from pyswarm.docker.labels import CONTAINER_NAME_LABEL
from pyswarm.identity.stack_names import member_key, member_name
from pyswarm.identity.workloads import DEFAULTS_LABEL, STACK, is_project_service, workload_of
from pyswarm.rules.tasks.restarts import IMPLICIT_LABEL, STEP
from pyswarm.specs import IMAGE_LABEL, PROJECT_LABEL, ServiceSpec, VolumeSource, with_container

_MAX_DNS_LABEL = 63


def applied(stack: Stack, running: Sequence[ServiceSpec]) -> StackSpecs:
    """Return the stack's specs with the defaults that it was created with. `running` are its deployed services."""
    was_compose = any(workload_of(spec) is STACK for spec in running) or all(map(is_project_service, running))
    chosen = was_compose if running else stack.compose_defaults
    if not chosen or stack.project is None:
        return stack.specs
    declared = {member_name(stack.name, name): service for name, service in stack.project.services.items()}
    services = (
        _with_compose_defaults(
            _with_compose_names(spec, stack.name, declared[spec.name].container_name), declared[spec.name]
        )
        for spec in stack.specs.services
    )
    deployed = {spec.name: spec for spec in running}
    steps = {
        member_name(stack.name, name)
        for service in declared.values()
        for name, dependency in service.depends_on.items()
        if dependency.condition == "service_completed_successfully"
    }
    marked = (
        _with_implicit_restart(spec, declared[spec.name], deployed.get(spec.name), is_step=spec.name in steps)
        for spec in services
    )
    sources = volume_sources(stack.name, declared)
    return replace(stack.specs, services=tuple(_with_shared_volumes(spec, sources) for spec in marked))


def _with_shared_volumes(spec: ServiceSpec, sources: Mapping[str, tuple[VolumeSource, ...]]) -> ServiceSpec:
    sharers = (name for name in sources if any(source.service == spec.name for source in sources[name]))
    return with_container(spec, volume_sources=sources[spec.name], shared_with=tuple(sharers))


def _with_implicit_restart(
    spec: ServiceSpec, service: model.Service, deployed: ServiceSpec | None, *, is_step: bool
) -> ServiceSpec:
    """Mark a service that declares no restart policy. A service that was deployed without the mark gets it with its
    next change of image, command or environment, so that an unchanged deploy stays unchanged."""
    follows_deploy = service.deploy is not None and (not is_step or service.deploy.restart_policy is not None)
    if service.restart or follows_deploy or spec.mode.kind != "replicated":
        return spec
    if (
        deployed is not None
        and IMPLICIT_LABEL not in deployed.labels
        and _program(deployed) == _program(spec)
    ):
        return spec
    return replace(spec, labels={**spec.labels, IMPLICIT_LABEL: STEP if is_step else "true"})


def _program(spec: ServiceSpec) -> tuple[object, ...]:
    container = spec.task.container
    image = spec.labels.get(IMAGE_LABEL, "").partition("@")[0]
    return image, container.command, container.args, container.env, spec.task.restart


def _with_compose_defaults(spec: ServiceSpec, service: model.Service) -> ServiceSpec:
    """A service with neither `restart` nor `deploy` is complete when it exits with 0."""
    spec = replace(spec, labels={**spec.labels, DEFAULTS_LABEL: "compose"})
    if service.restart or service.deploy is not None:
        return spec
    return replace(spec, task=replace(spec.task, restart=replace(spec.task.restart, condition="on-failure")))


def _with_compose_names(spec: ServiceSpec, project: str, container_name: str) -> ServiceSpec:
    """Add Compose's container labels, and the name of its first container (`shop-web-1`) as a network alias.

    There is no `config-hash` label, because Docker Compose manages the containers that have one. Nothing depends on the
    number of replicas, so that scaling restarts no task."""
    if container_name and spec.mode.kind == "replicated":  # a changed label would run a job again
        spec = replace(spec, labels={**spec.labels, CONTAINER_NAME_LABEL: container_name})
    name = member_key(project, spec.name)
    labels = {
        PROJECT_LABEL: project,
        "com.docker.compose.service": name,
        "com.docker.compose.oneoff": "False",
    }
    spec = with_container(spec, labels={**labels, **spec.task.container.labels})
    alias = f"{project}-{name}-1"
    if len(alias) > _MAX_DNS_LABEL:
        return spec
    networks = tuple(
        network if alias in network.aliases else replace(network, aliases=(*network.aliases, alias))
        for network in spec.task.networks
    )
    return replace(spec, task=replace(spec.task, networks=networks))
