"""Finds the networks whose settings have changed. They are replaced, since the managers change only labels."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from deployer.projects.containers import is_one_off
from deployer.projects.observed import Observed, Resources
from deployer.projects.steps import RemoveNetwork
from pyswarm.errors import Conflict
from pyswarm.objects import Network, Service
lazy from compose.convert import StackSpecs


def find_outdated(networks: Sequence[Network], specs: StackSpecs) -> list[Network]:
    wanted = {spec.name: spec for spec in specs.networks}
    return [
        network
        for network in networks
        if (spec := wanted.get(network.spec.name)) is not None
        and not network.pending_delete
        and replace(network.spec, labels=spec.labels) != spec
    ]


def plan_replacements(
    observed: Observed, resources: Resources, specs: StackSpecs, removed: Collection[Service]
) -> list[RemoveNetwork]:
    """Return the removals of the outdated networks. The services in `removed` are about to go.

    Raises Conflict if such a network has a service that deploying `specs` would not connect again."""
    selected, gone = {spec.name for spec in specs.services}, {service.id for service in removed}
    steps: list[RemoveNetwork] = []
    for network in find_outdated(resources.networks, specs):
        services = [
            service
            for service in resources.all_services
            if not service.pending_delete
            and service.id not in gone
            and any(attachment.target == network.id for attachment in service.spec.task.networks)
        ]
        for service in services:
            is_finished_run = is_one_off(service) and observed.has_finished(service)
            if service.spec.name not in selected and not is_finished_run:
                raise Conflict(
                    f"network {network.spec.name} has changed and must be replaced, but is also used by "
                    f"{service.spec.name}: include that service in `compose up`, or remove it"
                )
        steps.append(RemoveNetwork(network, services))
    return steps


def with_old_settings(specs: StackSpecs, replaced: Sequence[RemoveNetwork]) -> StackSpecs:
    """Return specs that the managers can check while the outdated networks still exist."""
    old = {step.network.spec.name: step.network.spec for step in replaced}
    return replace(specs, networks=tuple(old.get(spec.name, spec) for spec in specs.networks))
