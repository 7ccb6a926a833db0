"""Replaces a project's networks whose settings have changed, since the managers change only a network's labels."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from cli.compose.files import settings
from cli.compose.session import Scope, report_step
from deployer.projects.containers import has_exited_container, is_one_off
from pyswarm.errors import Conflict
from pyswarm.objects import Network, Service
from pyswarm.specs import ServiceSpec

if TYPE_CHECKING:
    from compose.convert import StackSpecs


@dataclass(frozen=True, slots=True)
class OutdatedNetwork:
    network: Network
    services: Sequence[Service]
    """The services that must stop and leave the network before it can be removed."""


async def find_outdated(
    scope: Scope, specs: StackSpecs, removed: Collection[Service]
) -> list[OutdatedNetwork]:
    """Return the project's networks that differ from `specs`. The services in `removed` are about to go.

    Raises Conflict if such a network has a service that deploying `specs` would not connect again."""
    wanted = {spec.name: spec for spec in specs.networks}
    selected = {spec.name for spec in specs.services}
    outdated: list[OutdatedNetwork] = []
    for network in await scope.client.networks(scope.label):
        spec = wanted.get(network.spec.name)
        if spec is None or network.pending_delete or replace(network.spec, labels=spec.labels) == spec:
            continue
        services = await _services_on(scope, network, except_ids={service.id for service in removed})
        for service in services:
            is_finished_run = is_one_off(service) and has_exited_container(service, scope.tasks)
            if service.spec.name not in selected and not is_finished_run:
                raise Conflict(
                    f"network {spec.name} has changed and must be replaced, but is also used by "
                    f"{service.spec.name}: include that service in `compose up`, or remove it"
                )
        outdated.append(OutdatedNetwork(network, services))
    return outdated


async def _services_on(scope: Scope, network: Network, except_ids: Collection[str]) -> list[Service]:
    """Return the services on a network, including those of other projects."""
    return [
        service
        for service in await scope.client.services()
        if not service.pending_delete
        and service.id not in except_ids
        and any(attachment.target == network.id for attachment in service.spec.task.networks)
    ]


def with_old_settings(specs: StackSpecs, outdated: Sequence[OutdatedNetwork]) -> StackSpecs:
    """Return specs that the managers can check while the outdated networks still exist."""
    old = {entry.network.spec.name: entry.network.spec for entry in outdated}
    return replace(specs, networks=tuple(old.get(spec.name, spec) for spec in specs.networks))


async def remove(scope: Scope, outdated: OutdatedNetwork) -> None:
    """Disconnect a network's stopped services and remove it. The services stay, and so keep their anonymous volumes."""
    network = outdated.network

    def disconnect(spec: ServiceSpec) -> ServiceSpec:
        others = tuple(attachment for attachment in spec.task.networks if attachment.target != network.id)
        return replace(spec, task=replace(spec.task, networks=others), stopped=True)

    report_step("Network", network.spec.name, "Removing")
    if settings().dry_run:
        return
    for service in outdated.services:
        await scope.amend(service, disconnect)
    await scope.client.remove("network", network.id)
    await scope.refresh()
    report_step("Network", network.spec.name, "Removed")
