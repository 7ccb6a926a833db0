"""Asks the nodes which bind sources they have, and places a stack's services accordingly."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from compose.convert import StackSpecs
from deployer.binds.placement import NodeSurvey, PathPlacement, node_binds
from deployer.events import Listener, Notice
from pyswarm.api.node_commands import PathStatus, ProbePaths
from pyswarm.errors import PermissionDenied, PyswarmError
from pyswarm.host.path_status import path_status
from pyswarm.objects import Node, NodeState
from pyswarm.operations.volumes.copies import AT_ONCE
from pyswarm.remote import node_client
from pyswarm.specs import ServiceSpec
lazy from compose.project import Project
lazy from pyswarm.client import Client

_PROBE_TIMEOUT = 15.0


@dataclass(frozen=True, slots=True)
class Presence:
    """A node that has a path."""

    node_id: str
    hostname: str
    has_content: bool
    is_local: bool
    """Whether it is the same file or directory that the client sees."""


async def probe(client: Client, paths: Sequence[str], on_event: Listener) -> Mapping[str, Sequence[Presence]]:
    """Return the nodes on which each path exists. Only administrators learn anything."""
    nodes = sorted(await client.nodes(), key=lambda node: node.description.hostname) if paths else []
    answers = await _ask(client, nodes, paths, on_event)
    local = await asyncio.to_thread(lambda: {path: _local_identity(path) for path in paths})
    return {
        path: [
            Presence(
                node.id, node.description.hostname, status["has_content"], status["identity"] == local[path]
            )
            for node in nodes
            if (status := answers.get(node.id, {}).get(path))
        ]
        for path in paths
    }


async def place(
    client: Client,
    specs: StackSpecs,
    running: Sequence[ServiceSpec],
    on_event: Listener,
    project: Project | None,
) -> StackSpecs:
    """Return the specs with each service kept on the nodes that have its bind sources. Changes nothing in the cluster.

    `project` says which sources have `create_host_path: false`. Specs without a project are already placed."""
    paths = sorted({path for spec in specs.services for path, _ in node_binds(spec)})
    if not paths or project is None:
        return specs
    nodes = await client.nodes()
    cluster = NodeSurvey(
        nodes=nodes,
        answers=await _ask(client, nodes, paths, on_event),
        homes={volume.spec.name: volume.node_id for volume in await client.volumes() if volume.node_id},
        running=running,
    )
    binds = (
        mount for service in project.services.values() for mount in service.volumes if mount.type == "bind"
    )
    placement = PathPlacement(
        specs, cluster, [mount.source for mount in binds if not mount.bind.create_host_path]
    )
    for path, node in placement.created.items():
        on_event(
            Notice(f"{path} is created on {node.description.hostname}, and its services stay there", "note")
        )
    for path, node in placement.chosen.items():
        text = (
            f"the services that use {path} stay on {node.description.hostname}. If every node has the same files "
            "there, set `x-pyswarm: {shared_binds: true}` on them"
        )
        on_event(Notice(text, "note"))
    return placement.specs()


async def _ask(
    client: Client, nodes: Sequence[Node], paths: Sequence[str], on_event: Listener
) -> dict[str, Mapping[str, PathStatus]]:
    """Return the answers by node id, and warn about the nodes that gave none."""
    answers: dict[str, Mapping[str, PathStatus]] = {}
    failures = {node.id: "it is not ready" for node in nodes if node.status.state != NodeState.READY}
    denied: list[Node] = []
    semaphore = asyncio.Semaphore(AT_ONCE)

    async def ask(node: Node) -> None:
        try:
            async with semaphore, asyncio.timeout(_PROBE_TIMEOUT):
                answers[node.id] = await node_client.ask(client, ProbePaths(paths=tuple(paths)), node=node.id)
        except PermissionDenied:
            denied.append(node)
        except (PyswarmError, TimeoutError) as error:
            failures[node.id] = str(error) or "it did not answer in time"

    async with asyncio.TaskGroup() as group:
        for node in nodes:
            if node.id not in failures:
                group.create_task(ask(node))
    for node in nodes:
        if node.id in failures and not denied:
            host = node.hostname_or_id
            on_event(Notice(f"cannot check whether node {host} has {', '.join(paths)}: {failures[node.id]}"))
    return answers


def _local_identity(path: str) -> str:
    try:
        status = path_status(path)
    except OSError:
        return ""
    return status["identity"] if status else ""
