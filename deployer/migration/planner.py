"""Plans the migration of everything that Docker runs: which stacks there are, and which must move together."""

import itertools
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

import networkx

from compose.deployment import request_of
from deployer.migration import desired
from deployer.migration.inventory import RUNNING, SERVICE_ID_LABEL, Inventory, Target, is_manager
from deployer.migration.plan import MIGRATED_LABEL, Group, Stack, copies, is_on_lan
from deployer.migration.project_plan import is_running, plan_project
from deployer.migration.swarm_plan import is_job, plan_stack
from deployer.projects.specs import ONEOFF_LABEL, SERVICE_LABEL
from pyswarm.docker.dockerd import Json
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import read_stack_label, stack_of
from pyswarm.rules.stacks.names import check_name
from pyswarm.specs import PROJECT_LABEL, SecretSpec
lazy from pyswarm.client import Client


def plan(
    inventory: Inventory, target: Target, chosen: Mapping[str, str], moved: Collection[str] = ()
) -> list[Group]:
    """Return the stacks to migrate, in groups and in migration order. Stacks that share a network or volume form one
    group and move together.

    `chosen` maps a volume to the node whose data the user selected with --volume-node. `moved` holds the names of the
    stacks that are already migrated.
    """
    stacks = [each for each in _stacks(inventory, target, chosen) if each.name not in moved]
    graph: networkx.Graph[int | tuple[str, ...]] = networkx.Graph()
    for number, stack in enumerate(stacks):
        shared = [("network", network["Name"]) for network in stack.networks]
        shared += [("volume", volume.name) for volume in stack.volumes]
        graph.add_edges_from((number, each) for each in [*shared, ("name", stack.name)])
    groups = [
        tuple(stacks[number] for number in sorted(each for each in component if isinstance(each, int)))
        for component in networkx.connected_components(graph)
    ]
    return [tuple(_with_checks(stack, group, inventory, target) for stack in group) for group in groups]


def _stacks(inventory: Inventory, target: Target, chosen: Mapping[str, str]) -> list[Stack]:
    stacks: dict[str, list[Json]] = {}
    found: list[Stack] = []
    for service in inventory.services:
        spec = service["Spec"]
        if "ContainerSpec" not in spec["TaskTemplate"]:  # a plugin
            continue
        if name := read_stack_label(spec.get("Labels") or {}):
            stacks.setdefault(name, []).append(service)
        elif not is_job(service, inventory.tasks):
            found.append(plan_stack(spec["Name"], "service", [service], inventory, target, chosen))
    found += [
        plan_stack(name, "stack", services, inventory, target, chosen)
        for name, services in stacks.items()
        if not all(is_job(each, inventory.tasks) for each in services)
    ]
    found += [
        plan_project(name, containers, inventory)
        for name, containers in _projects(inventory).items()
        if any(map(is_running, containers))
    ]
    return sorted(found, key=lambda each: each.name)


def _projects(inventory: Inventory) -> dict[str, list[Json]]:
    """Return each project's containers as `docker inspect` shows them, without those of `docker compose run`."""
    projects: dict[str, list[Json]] = {}
    for summary in inventory.machines[0].containers:
        labels = summary["Labels"]
        # A container inherits its image's labels, and an image built by Compose has the project's labels.
        if (
            summary["Id"] in inventory.details
            and SERVICE_LABEL in labels
            and labels.get(ONEOFF_LABEL) == "False"
        ):
            projects.setdefault(labels[PROJECT_LABEL], []).append(inventory.details[summary["Id"]])
    return projects


def _with_checks(stack: Stack, group: Group, inventory: Inventory, target: Target) -> Stack:
    """Return the stack with added blockers (reasons why it cannot be migrated) and notes for the user.

    These checks look beyond the stack itself: at other stacks, at other containers and at the pyswarm cluster.
    """
    blockers, notes = list(stack.blockers), list(stack.notes)
    if sum(each.name == stack.name for each in group) > 1:
        blockers.append(f"Docker has several stacks, services or projects named {stack.name}: rename one")
    if any(MIGRATED_LABEL in (each.spec.get("Labels") or {}) for each in stack.services):
        blockers.append(
            "it was migrated from another machine or state directory: run `pyswarm migrate` there"
        )
    for one, other in itertools.product(stack.volumes, copies(group)):
        per_node = one.per_node and other.per_node and one.docker_name == other.docker_name
        if one != other and one.name == other.name and not per_node:
            blockers.append(
                f"Docker's volumes {one.docker_name} on {one.node} and {other.docker_name} on {other.node} would both "
                f"become {one.name}: give one of them another name"
            )
    blockers += [
        blocker
        for machine in inventory.machines
        for container in machine.containers
        if _is_member(container, (stack,))
        for blocker in machine.bind_blockers.get(container["Id"], ())
    ]
    for name, container in _other_containers(group, inventory):
        title = f"container {container['Names'][0].lstrip('/')} on {name}"
        used = {mount.get("Name") for mount in container["Mounts"] if mount["RW"]}
        blockers += [
            f"{title} is not being migrated, and writes to the volume {volume.docker_name}: stop it"
            for volume in stack.volumes
            if volume.node == name and volume.docker_name in used
        ]
        attached = (container.get("NetworkSettings") or {}).get("Networks") or {}
        notes += [
            f"{title} stays in Docker, so it and {stack.name} will no longer reach each other through the network "
            f"{network['Name']}. If one is a reverse proxy for the other, that site goes down"
            for network in stack.networks
            if network["Name"] in attached and not is_on_lan(network)
        ]
    for machine in inventory.machines:
        options = machine.info.get("SecurityOptions") or ()
        if machine.engine.name in {volume.node for volume in stack.volumes} and {
            "name=userns",
            "name=rootless",
        } & {*options}:
            blockers.append(
                f"Docker on {machine.engine.name} maps user ids, so its volumes' files have other owners than pyswarm "
                "needs: deploy the stack from its Compose file, and restore its data from a dump"
            )
    try:
        check_name(stack.name)
        specs = desired.specs_of(stack, inventory.machines[0].engine.node_id)
    except Invalid as error:
        return replace(stack, blockers=(*blockers, *str(error).splitlines()), notes=tuple(notes))
    notes += [
        f"{warning.path}: {warning.message}" if warning.path else warning.message
        for warning in specs.warnings
    ]
    blockers += _conflicts(stack, target)
    nodes = desired.with_swarm_labels(target.nodes, inventory)
    for service in specs.services if nodes and not blockers else ():
        if (
            service.mode.kind == "replicated"
            and service.mode.replicas
            and not desired.possible_nodes(stack, service, nodes)
        ):
            needs = [
                *service.task.placement.constraints,
                *(f"data on {n}" for n in sorted(desired.homes(stack, service))),
            ]
            blockers.append(
                f"no active pyswarm node can run {service.name} ({', '.join(needs)}): compare the roles and labels "
                "in `pyswarm node ls` with Swarm's"
            )
    return replace(stack, blockers=tuple(blockers), notes=tuple(notes))


def _other_containers(group: Group, inventory: Inventory) -> Iterator[tuple[str, Json]]:
    """Yield the running containers that are not part of the group, each with the name of its machine."""
    for machine in inventory.machines:
        for container in machine.containers:
            if container["State"] in RUNNING and not _is_member(container, group):
                yield machine.engine.name, container


def _is_member(container: Json, group: Group) -> bool:
    """Return whether a container belongs to one of the group's projects or Swarm services."""
    return any(
        any(service.id == container["Labels"].get(SERVICE_ID_LABEL) for service in stack.services)
        or any(member["Id"] == container["Id"] for member in stack.containers)
        for stack in group
    )


def _conflicts(stack: Stack, target: Target) -> Iterator[str]:
    """Yield a blocker for each stack, service or volume name that is already in use in pyswarm."""
    volumes = {volume.name for volume in stack.volumes}
    for service in (each.spec for each in target.services):
        if stack_of(service) == stack.name:
            yield f"pyswarm already has a stack {stack.name}: remove it with `pyswarm stack rm {stack.name}`"
            return
        if service.name in stack.images:
            yield f"pyswarm already has a service {service.name}: remove it"
        for mount in service.task.container.mounts:
            if mount.type == "volume" and mount.source in volumes:
                yield f"pyswarm's service {service.name} uses a volume named {mount.source}: remove that service"


async def validated(client: Client, group: Group, inventory: Inventory) -> Group:
    """Check each stack of the group with a dry-run deploy, and return the group with any errors recorded.

    An error, such as a port that is already published, blocks that stack's migration.
    """
    networks = {network.spec.name for network in await client.networks()}
    checked: list[Stack] = []
    for stack in group:
        if not stack.blockers:
            specs = desired.specs_of(stack, inventory.machines[0].engine.node_id)
            missing = [each for each in desired.external_networks(stack, specs) if each.name not in networks]
            secrets = {secret.spec.name for secret in await client.secrets()}
            specs = replace(
                specs,
                networks=(*specs.networks, *missing),
                secrets=(
                    *specs.secrets,
                    *(SecretSpec(name=n, data=b"-") for n in specs.external_secrets if n not in secrets),
                ),
                configs=(*specs.configs, *desired.configs(stack)),
            )
            try:
                await client.deploy(replace(request_of(specs, resolve_image="never"), dry_run=True))
            except Invalid as error:
                stack = replace(stack, blockers=tuple(str(error).splitlines()))
        checked.append(stack)
    return tuple(checked)


def left_behind(inventory: Inventory, groups: Sequence[Group]) -> list[str]:
    """List the containers, projects, jobs, secrets and configs that stay in Docker, because no group includes them."""
    stacks = [stack for group in groups for stack in group]
    local, found = inventory.machines[0], list[str]()
    if local.engine.swarm_id and not is_manager(local.info):
        found.append("Swarm's stacks: this machine is a Swarm worker; run `pyswarm migrate` on a manager")
    in_projects = {container["Id"] for stack in stacks for container in stack.containers}
    for machine in inventory.machines:
        running = [
            c for c in machine.containers if c["State"] in RUNNING and SERVICE_ID_LABEL not in c["Labels"]
        ]
        running = [each for each in running if each["Id"] not in in_projects]
        elsewhere = [c for c in running if c["Labels"].get(ONEOFF_LABEL) == "False" and machine is not local]
        for project in sorted({each["Labels"].get(PROJECT_LABEL, "") for each in elsewhere}):
            found.append(
                f"Compose project {project}: run `pyswarm migrate` on {machine.engine.name}, with its files"
            )
        if others := sorted(each["Names"][0].lstrip("/") for each in running if each not in elsewhere):
            found.append(f"standalone containers on {machine.engine.name}: {', '.join(others)}")
    stopped = _projects(inventory).keys() - {stack.name for stack in stacks}
    containers = [
        service["Spec"]["TaskTemplate"].get("ContainerSpec") or {} for service in inventory.services
    ]
    used = {each["SecretID"] for spec in containers for each in spec.get("Secrets") or ()}
    used |= {each["ConfigID"] for spec in containers for each in spec.get("Configs") or ()}
    lists = {
        "stopped Compose projects": stopped,
        "jobs, which are not run again": [
            service["Spec"]["Name"] for service in inventory.services if is_job(service, inventory.tasks)
        ],
        "unused secrets": [each["Spec"]["Name"] for each in inventory.secrets if each["ID"] not in used],
        "unused configs": [each["Spec"]["Name"] for each in inventory.configs if each["ID"] not in used],
    }
    return found + [f"{title}: {', '.join(sorted(names))}" for title, names in lists.items() if names]
