"""Makes a project's services match its Compose file: the work of `up`, which other commands share."""

import shlex
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial

from deployer.build_secrets import stored_copy_warnings
from deployer.projects import anonymous_volumes
from deployer.projects import specs as local
from deployer.projects.apply import apply
from deployer.projects.images import ImageConfig, prepare, read_configs
from deployer.projects.observed import Resources
from deployer.projects.options import UpOptions
from deployer.projects.plan.networks import find_outdated
from deployer.projects.plan.up import (
    as_deployed,
    changes_node,
    plan_after_deploy,
    plan_starts,
    plan_up,
    required_paths,
    with_flags,
)
from deployer.projects.provider import with_provider_variables
from deployer.projects.scope import Scope
from deployer.projects.service_providers import providers
from deployer.projects.steps import RunProvider, Start
from pyswarm.api.node_commands import ProbePaths
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.remote import node_client
from pyswarm.rules.data.versions import select_variables
from pyswarm.specs import ServiceSpec
lazy from compose.convert import StackSpecs


async def bring_up(scope: Scope, specs: StackSpecs, options: UpOptions) -> None:
    """Do the work of `compose up -d`."""
    await apply(scope, [await create_containers(scope, specs, options)])


async def create_containers(scope: Scope, specs: StackSpecs, options: UpOptions) -> Start:
    """Do the work of `compose create`, and return the step that starts the containers.

    Images and providers come first, because the specs need their ids and variables."""
    await _check_external_networks(scope, specs)
    for text in await stored_copy_warnings(scope.client, specs):
        scope.display.warn(text)
    specs = await _resolve(scope, specs, options)
    if not specs.services and not scope.observed.loaded().all_resources:
        return plan_starts(scope.observed, specs)
    specs = with_flags(scope.observed, specs, options, scope.options)
    resources = await _read_resources(scope, specs, options)
    outcome = await apply(scope, plan_up(scope.observed, resources, specs, options, scope.options))
    recreated = outcome.recreated
    if scope.options.dry_run:
        scope.observed = as_deployed(scope.observed, specs, recreated)
    rest = plan_after_deploy(scope.observed, specs, options, recreated)
    await apply(scope, rest)
    if rest and not scope.options.dry_run:
        await scope.refresh()
    return plan_starts(scope.observed, specs)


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
    configs = await read_configs(scope, images)
    declared = {name: config.volumes for name, config in configs.items()}
    specs = anonymous_volumes.name_anonymous_volumes(scope, specs, declared, renew=renews)
    specs = replace(specs, services=tuple(_with_image_env(spec, configs) for spec in specs.services))
    return specs if options.no_start else await run_providers(scope, specs, options.providers)


def _with_image_env(spec: ServiceSpec, configs: Mapping[str, ImageConfig]) -> ServiceSpec:
    """Add the variables by which the managers tell a database's version."""
    config = configs.get(spec.task.container.image)
    return replace(spec, task=replace(spec.task, image_env=select_variables(config.env))) if config else spec


async def _read_resources(scope: Scope, specs: StackSpecs, options: UpOptions) -> Resources:
    """Read what `plan_up` needs. The whole cluster's services and volumes matter only in rare cases."""
    networks = () if options.no_recreate else await scope.client.networks(scope.label)
    moves = any(changes_node(scope.observed, spec) for spec in specs.services)
    return Resources(
        networks=networks,
        all_services=await scope.client.services() if find_outdated(networks, specs) else (),
        volumes=await scope.client.volumes() if moves else (),
        missing_paths=await _find_missing(
            scope, {path for spec in specs.services for path in required_paths(scope.observed, spec, options)}
        ),
    )


async def _find_missing(scope: Scope, paths: Collection[str]) -> list[str]:
    """Ask the project's node which of the paths it lacks. If it does not tell, a container fails at its start."""
    if not paths:
        return []
    try:
        found = await node_client.ask(scope.client, ProbePaths(paths=tuple(paths)), node=await scope.node())
    except PyswarmError:
        return []
    return [path for path in paths if not found.get(path)]


async def _check_external_networks(scope: Scope, specs: StackSpecs) -> None:
    """Raise NotFound, before anything is built, if one of the services joins an external network that is missing."""
    joined = {attachment.target for spec in specs.services for attachment in spec.task.networks}
    external = joined.intersection(specs.external_networks)
    if not external:
        return
    existing = {ref for network in await scope.client.networks() for ref in (network.id, network.spec.name)}
    if missing := sorted(external - existing):
        raise NotFound(
            t"network {missing[0]} declared as external, but could not be found: "
            t"create it with `pyswarm network create {shlex.quote(missing[0])}`"
        )
