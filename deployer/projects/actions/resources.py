"""Removes networks, secrets, configs and volumes."""

from dataclasses import replace

from deployer.projects import steps
from deployer.projects.scope import Scope
from pyswarm.errors import Conflict, NotFound
from pyswarm.operations.volumes.deletion import remove_volume
from pyswarm.specs import ServiceSpec


async def remove_network(scope: Scope, step: steps.RemoveNetwork) -> None:
    network = step.network

    def disconnect(spec: ServiceSpec) -> ServiceSpec:
        others = tuple(attachment for attachment in spec.task.networks if attachment.target != network.id)
        return replace(spec, task=replace(spec.task, networks=others), stopped=True)

    scope.report("Network", network.spec.name, "Removing")
    for service in step.services:
        await scope.amend(service, disconnect)
    await scope.client.remove("network", network.id)
    await scope.refresh()
    scope.report("Network", network.spec.name, "Removed")


async def remove_unused(scope: Scope, step: steps.RemoveUnused) -> None:
    try:
        await scope.client.remove(step.kind, step.id)
    except NotFound:
        return
    except Conflict as error:
        scope.display.warn(f"{step.kind} {step.name} was not removed: {error}")
    else:
        scope.report(step.kind.capitalize(), step.name, "Removed")


async def delete_volume(scope: Scope, step: steps.RemoveVolume) -> None:
    scope.report("Volume", step.volume.spec.name, "Removing")
    await remove_volume(scope.client, step.volume)
    scope.report("Volume", step.volume.spec.name, "Removed")
