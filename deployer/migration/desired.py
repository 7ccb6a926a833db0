"""Converts a planned stack to pyswarm's specs, and finds the nodes on which its services can run."""

import base64
from collections.abc import Sequence
from dataclasses import replace

from compose import deployment
from compose.convert import StackSpecs
from compose.errors import ComposeErrors
from deployer.migration import project_file, project_plan, swarm_file
from deployer.migration.inventory import Inventory
from deployer.migration.plan import Stack
from pyswarm.docker.dockerd import Json
from pyswarm.errors import Invalid
from pyswarm.objects import Node
from pyswarm.rules.tasks.constraints import node_matches
from pyswarm.rules.volumes.project_volumes import project_volumes
from pyswarm.specs import ConfigSpec, Driver, IpamPool, NetworkSpec, ServiceSpec, VolumeSpec


def specs_of(stack: Stack, node_id: str) -> StackSpecs:
    """Return the stack's specs. Raises Invalid.

    `node_id` is this machine's pyswarm node. It is used only for a Compose project, whose containers all run there.
    """
    try:
        if stack.kind == "project":
            return project_plan.specs_of(stack, node_id)
        return deployment.specs_of(project_plan.load_generated(stack.compose_file, "stack"), stack.name)
    except ComposeErrors as errors:
        raise Invalid(str(errors)) from None


def external_networks(stack: Stack, specs: StackSpecs) -> list[NetworkSpec]:
    """Return the networks that the stack uses and does not define."""
    return [_network(found) for found in stack.networks if found["Name"] in specs.external_networks]


def _network(found: Json) -> NetworkSpec:
    overlay = found["Driver"] == "overlay"
    entry = swarm_file.network(found) if overlay else project_file.network(found)
    return NetworkSpec(
        name=found["Name"],
        labels=swarm_file.own_labels(found),
        driver=Driver(name=entry.get("driver", "overlay"), options=entry.get("driver_opts", {})),
        internal=bool(found.get("Internal")),
        attachable=bool(found.get("Attachable")) or not overlay,
        enable_ipv6=bool(found.get("EnableIPv6")),
        ipam=tuple(IpamPool(**each) for each in entry.get("ipam", {}).get("config", ())),
    )


def external_volumes(stack: Stack, specs: StackSpecs) -> list[VolumeSpec]:
    """Return the volumes that the stack uses and does not define."""
    return [
        VolumeSpec(name=found["Name"], driver=Driver(name="local", options=found.get("Options") or {}))
        for found in stack.docker_volumes
        if found["Name"] in specs.external_volumes
    ]


def anonymous_volumes(stack: Stack, specs: StackSpecs) -> list[VolumeSpec]:
    """Return the inherited volumes that get the data of a Compose project's anonymous volumes."""
    copied = {volume.name for volume in stack.volumes}
    return [
        volume.spec
        for service in specs.services
        for slot in range(1, len(stack.containers) + 1)
        for volume in project_volumes(service, slot)
        if volume.spec.name in copied
    ]


def configs(stack: Stack) -> list[ConfigSpec]:
    return [
        ConfigSpec(
            name=each["Name"],
            labels=swarm_file.own_labels(each),
            data=base64.b64decode(each["Data"]),
            templating=Driver(name=each["Templating"]["Name"]) if each.get("Templating") else None,
        )
        for each in stack.configs
    ]


def with_swarm_labels(nodes: Sequence[Node], inventory: Inventory) -> list[Node]:
    """Return the nodes with the labels that their machines have in Swarm. A node's own labels take precedence."""
    swarm_ids = {machine.engine.node_id: machine.engine.swarm_id for machine in inventory.machines}
    labels = {node["ID"]: node["Spec"].get("Labels") or {} for node in inventory.nodes}
    return [
        replace(
            node,
            spec=replace(node.spec, labels={**labels.get(swarm_ids.get(node.id), {}), **node.spec.labels}),
        )
        for node in nodes
    ]


def homes(stack: Stack, service: ServiceSpec) -> set[str]:
    """Return the names of the nodes that hold a service's volumes. The service must run on these nodes."""
    mounted = {mount.source for mount in service.task.container.mounts}
    found = {volume.node for volume in stack.volumes if volume.name in mounted and not volume.per_node}
    return found if service.mode.kind == "replicated" else set()


def possible_nodes(stack: Stack, service: ServiceSpec, nodes: Sequence[Node]) -> list[Node]:
    """Return the nodes that may get the service's tasks."""
    bound = homes(stack, service)
    return [
        node
        for node in nodes
        if node.spec.availability == "active"
        and node_matches(service.task.placement.constraints, node)
        and bound <= {node.description.hostname}
    ]
