"""The objects that a planned stack becomes in pyswarm."""

from __future__ import annotations

import base64
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from cli.migration import project_plan, swarm_file
from cli.migration.inventory import Inventory
from cli.migration.plan import Stack
from compose import deployment
from compose.convert import StackSpecs
from compose.errors import ComposeErrors
from compose.load import load_project
from pyswarm.errors import Invalid
from pyswarm.objects import Node
from pyswarm.specs import ConfigSpec, Driver, NetworkSpec, ServiceSpec, VolumeSpec
from pyswarm.validation.constraints import node_matches


def specs_of(stack: Stack, node_id: str) -> StackSpecs:
    """Return the stack's specs. `node_id` is this machine's node, on which a project runs. Raises Invalid."""
    try:
        if stack.kind == "project":
            return project_plan.specs_of(stack, node_id)
        project = load_project(
            ["-"],
            project_name="stack",
            env_files=[Path(os.devnull)],
            environ={},
            stdin=lambda: stack.compose_file,
        )
        return deployment.specs_of(project, stack.name)
    except ComposeErrors as errors:
        raise Invalid(str(errors)) from None


def external_networks(stack: Stack, specs: StackSpecs) -> list[NetworkSpec]:
    """Return the networks that the stack uses and does not define."""
    return [
        NetworkSpec(
            name=found["Name"],
            labels=swarm_file.own_labels(found),
            driver=Driver(
                name="overlay",
                options=swarm_file.network(found).get("driver_opts", {})
                if found["Driver"] == "overlay"
                else {},
            ),
            internal=bool(found.get("Internal")),
            attachable=bool(found.get("Attachable")) or found["Driver"] != "overlay",
            enable_ipv6=bool(found.get("EnableIPv6")),
        )
        for found in stack.networks
        if found["Name"] in specs.external_networks
    ]


def external_volumes(stack: Stack, specs: StackSpecs) -> list[VolumeSpec]:
    """Return the volumes that the stack uses and does not define."""
    return [
        VolumeSpec(name=found["Name"], driver=Driver(name="local", options=found.get("Options") or {}))
        for found in stack.docker_volumes
        if found["Name"] in specs.external_volumes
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
    swarm_ids = {each.engine.node_id: each.engine.swarm_id for each in inventory.machines}
    labels = {each["ID"]: each["Spec"].get("Labels") or {} for each in inventory.nodes}
    return [
        replace(
            node,
            spec=replace(node.spec, labels={**labels.get(swarm_ids.get(node.id), {}), **node.spec.labels}),
        )
        for node in nodes
    ]


def homes(stack: Stack, service: ServiceSpec) -> set[str]:
    """Return the nodes to whose volumes a service is bound."""
    mounted = {each.source for each in service.task.container.mounts}
    found = {each.node for each in stack.volumes if each.name in mounted and not each.per_node}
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
