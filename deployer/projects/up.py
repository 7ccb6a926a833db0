"""Makes a project's services match its Compose file: the work of `up`, which other commands share."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from deployer.projects import anonymous_volumes
from deployer.projects import specs as local
from deployer.projects.apply import apply
from deployer.projects.images import prepare
from deployer.projects.observed import Resources
from deployer.projects.options import UpOptions
from deployer.projects.plan.networks import find_outdated
from deployer.projects.plan.up import changes_node, plan_after_deploy, plan_up, with_flags
from deployer.projects.provider import with_provider_variables
from deployer.projects.scope import Scope
from deployer.projects.service_providers import providers
from deployer.projects.steps import RunProvider
from pyswarm.errors import NotFound

if TYPE_CHECKING:
    from compose.convert import StackSpecs


async def bring_up(scope: Scope, specs: StackSpecs, options: UpOptions) -> list[str]:
    """Do the work of `compose up`, and return the ids of the services; none in a dry run.

    Images and providers come first, because the specs need their ids and variables."""
    await _check_external_networks(scope, specs)
    specs = await _resolve(scope, specs, options)
    if not specs.services and not scope.observed.loaded().all_resources:
        return []
    specs = with_flags(scope.observed, specs, options, scope.options)
    resources = await _read_resources(scope, specs, options)
    deployed = (
        await apply(scope, plan_up(scope.observed, resources, specs, options, scope.options))
    ).deployed
    if deployed is None:
        return []
    names = {spec.name for spec in specs.services}
    ids = [service.id for service in scope.services if service.spec.name in names]
    if rest := plan_after_deploy(scope.observed, deployed.before, specs, options, deployed.recreated):
        await apply(scope, rest)
        await scope.refresh()
    return ids


async def run_providers(scope: Scope, specs: StackSpecs, names: Sequence[str]) -> StackSpecs:
    """Run the providers among the named services and their dependencies, and return the specs with their variables."""
    project = scope.observed.loaded()
    outcome = await apply(scope, [RunProvider(name, "up") for name in providers(project, names)])
    return with_provider_variables(specs, project, outcome.provided, scope.display.warn)


async def _resolve(scope: Scope, specs: StackSpecs, options: UpOptions) -> StackSpecs:
    """Complete the specs with their images, their node, their anonymous volumes and the providers' variables."""
    images = await prepare(scope, specs, options)
    specs = local.localized(specs, scope.observed.loaded(), await scope.node(), images)
    renews = partial(options.renews, stack=scope.name)
    specs = await anonymous_volumes.name_anonymous_volumes(scope, specs, images, renew=renews)
    return specs if options.no_start else await run_providers(scope, specs, options.providers)


async def _read_resources(scope: Scope, specs: StackSpecs, options: UpOptions) -> Resources:
    """Read what `plan_up` needs. The whole cluster's services and volumes matter only in rare cases."""
    networks = () if options.no_recreate else await scope.client.networks(scope.label)
    moves = any(changes_node(scope.observed, spec) for spec in specs.services)
    return Resources(
        networks=networks,
        all_services=await scope.client.services() if find_outdated(networks, specs) else (),
        volumes=await scope.client.volumes() if moves else (),
    )


async def _check_external_networks(scope: Scope, specs: StackSpecs) -> None:
    """Raise NotFound, before anything is built, if one of the services joins an external network that is missing."""
    joined = {attachment.target for spec in specs.services for attachment in spec.task.networks}
    external = joined.intersection(specs.external_networks)
    if not external:
        return
    existing = {ref for network in await scope.client.networks() for ref in (network.id, network.spec.name)}
    if missing := sorted(external - existing):
        raise NotFound(
            f"network {missing[0]} declared as external, but could not be found: "
            f"create it with `pyswarm network create {missing[0]}`"
        )
