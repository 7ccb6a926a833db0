"""Chooses between Compose's and Swarm's defaults for a stack. Does no I/O.

The first deploy decides, and marks the services with a label. Later deploys keep that choice whatever their form, so
that using another command restarts nothing."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from compose import model
from compose.convert import StackSpecs
from deployer.loading import Stack
from pyswarm.docker.labels import PROJECT_LABEL
from pyswarm.specs import ServiceSpec, with_container
from pyswarm.workloads import DEFAULTS_LABEL, STACK, workload_of

_MAX_DNS_LABEL = 63


def applied(stack: Stack, running: Sequence[ServiceSpec]) -> StackSpecs:
    """Return the stack's specs with the defaults that it was created with. `running` are its deployed services."""
    chosen = any(workload_of(spec) is STACK for spec in running) if running else stack.compose_defaults
    if not chosen or stack.project is None:
        return stack.specs
    declared = {f"{stack.name}_{name}": service for name, service in stack.project.services.items()}
    services = (
        _with_compose_defaults(_with_compose_names(spec, stack.name), declared[spec.name])
        for spec in stack.specs.services
    )
    return replace(stack.specs, services=tuple(services))


def _with_compose_defaults(spec: ServiceSpec, service: model.Service) -> ServiceSpec:
    """A service with neither `restart` nor `deploy` is complete when it exits with 0."""
    spec = replace(spec, labels={**spec.labels, DEFAULTS_LABEL: "compose"})
    if service.restart or service.deploy is not None:
        return spec
    return replace(spec, task=replace(spec.task, restart=replace(spec.task.restart, condition="on-failure")))


def _with_compose_names(spec: ServiceSpec, project: str) -> ServiceSpec:
    """Add Compose's container labels, and the name of its first container (`shop-web-1`) as a network alias.

    There is no `config-hash` label, because Docker Compose manages the containers that have one. Nothing depends on the
    number of replicas, so that scaling restarts no task."""
    name = spec.name.removeprefix(f"{project}_")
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
