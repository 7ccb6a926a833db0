"""Chooses between Compose's and Swarm's defaults for a stack. Does no I/O.

The first deploy decides, and marks the services with a label. Later deploys keep that choice whatever their form, so
that using another command restarts nothing."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from compose import model
from compose.convert import StackSpecs
from deployer.loading import Stack
from pyswarm.specs import ServiceSpec

DEFAULTS_LABEL = "pyswarm.defaults"


def applied(stack: Stack, running: Sequence[ServiceSpec]) -> StackSpecs:
    """Return the stack's specs with the defaults that it was created with. `running` are its deployed services."""
    chosen = any(DEFAULTS_LABEL in spec.labels for spec in running) if running else stack.compose_defaults
    if not chosen or stack.project is None:
        return stack.specs
    declared = {f"{stack.name}_{name}": service for name, service in stack.project.services.items()}
    services = (_with_compose_defaults(spec, declared[spec.name]) for spec in stack.specs.services)
    return replace(stack.specs, services=tuple(services))


def _with_compose_defaults(spec: ServiceSpec, service: model.Service) -> ServiceSpec:
    """A service with neither `restart` nor `deploy` is complete when it exits with 0."""
    spec = replace(spec, labels={**spec.labels, DEFAULTS_LABEL: "compose"})
    if service.restart or service.deploy is not None:
        return spec
    return replace(spec, task=replace(spec.task, restart=replace(spec.task.restart, condition="on-failure")))
