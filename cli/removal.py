"""Tells the user what the removal of a stack has killed, and what it has kept."""

from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from typing import TypedDict

from cli.app import current_app, show_warning, warn
from pyswarm.errors import PyswarmError
from pyswarm.identity.stack_names import stack_of
from pyswarm.next_steps import with_steps
from pyswarm.objects import Node, NodeState, Preview
from pyswarm.plumbing.concurrency import both, run_concurrently
from pyswarm.remote.changes import changes
from pyswarm.rules.tasks.states import ended_at
from pyswarm.rules.tasks.stopping import describe_kill, kill_warning
lazy from pyswarm.api import RemoveStackRequest
lazy from pyswarm.api.risks import Effect
lazy from pyswarm.client import Client

_POLL, _DATA_WAIT = 0.2, 60.0


class Removed(TypedDict):
    removed: Sequence[str]
    """The stacks. One that did not exist is left out."""


@asynccontextmanager
async def reporting_kills(client: Client, stacks: Collection[str]) -> AsyncGenerator[None]:
    """Warn once of each of the stacks' services that has a task killed at its stop during the block. Only events show
    that, because a removed task is deleted soon after it ends."""
    began_at = current_app().now()
    reported: set[str] = set()

    async def report() -> None:
        with suppress(PyswarmError):  # the removal reports a lost connection itself
            async for event in client.events([("type", "task")]):
                task = event.object.task
                if task is None or stack_of(task) not in stacks or task.service_id in reported:
                    continue
                if ended_at(task) >= began_at and (kill := describe_kill(task)):
                    reported.add(task.service_id)
                    show_warning(kill_warning(task.service_name, kill))

    async with run_concurrently(report()):
        yield


async def fetch_kept(client: Client, request: RemoveStackRequest) -> list[Effect]:
    """Return what the leader's plan says will outlast a stack."""
    with suppress(PyswarmError):  # the removal reports its own errors
        return [effect for effect in (await client.plan([request])).effects if effect.kind == "stays"]
    return []


def show_kept(kept: Sequence[Effect]) -> None:
    for effect in kept:
        text = f"Kept {effect.text[0].lower()}{effect.text[1:]}".replace("`", "")
        warn(with_steps(text, effect.next_steps))


async def wait_for_data(client: Client, removed: Preview) -> None:
    """Wait until the nodes that are up have deleted the preview's data, and name the nodes that still may have some."""
    nodes: list[Node] = []
    async for records, all_nodes in changes(
        client, lambda: both(client.previews(), client.nodes()), poll=_POLL, timeout=_DATA_WAIT
    ):
        previews = (each for record in records for each in record.previews)
        left = next(
            (each for each in previews if each.stack == removed.stack and each.state != "active"), None
        )
        if left is None:
            return
        nodes = [node for node in all_nodes if left.state != "cleared" or node.id in left.nodes]
        if not any(node.status.state == NodeState.READY for node in nodes):
            break
    if names := ", ".join(sorted(node.hostname_or_id for node in nodes)):
        warn(f"note: any data of preview {removed.name} on {names} is deleted as soon as possible")
