"""Completes the names of objects when the user presses Tab in a shell."""

from collections.abc import Callable
from pathlib import Path
from typing import Any
lazy import asyncio

import click
lazy from click.shell_completion import CompletionItem

lazy from cli.app import DEFAULT_RUN_DIR, App
lazy from pyswarm.api.node_commands import ListImages
lazy from pyswarm.client import Client
lazy from pyswarm.errors import PyswarmError
lazy from pyswarm.identity.stack_names import IN_ANY_STACK, stack_of
lazy from pyswarm.objects import Kind
lazy from pyswarm.remote import node_client
lazy from pyswarm.rules.volumes.kept_data import is_kept, list_ordinary, title_of

TIMEOUT = 1.0
"""Seconds to wait for the manager. Short, because the user is waiting at the prompt."""
Complete = Callable[[click.Context, click.Parameter, str], "list[CompletionItem]"]


def complete(kind: Kind) -> Complete:
    """Return a completer for the names of one kind of object."""

    async def names(client: Client) -> list[str]:
        found = await client.list(kind)
        if kind == "node":
            return [node.description.hostname for node in found.nodes]
        if kind == "task":
            return sorted({f"{task.service_name}.{task.slot or task.node_id}" for task in found.tasks})
        groups = (found.services, found.networks, list_ordinary(found.volumes), found.secrets, found.configs)
        return [each.spec.name for group in groups for each in group]

    return complete_from(names)


def complete_restorable() -> Complete:
    """Return a completer for the names of volumes, including removed ones that have restore points."""

    async def names(client: Client) -> list[str]:
        return sorted({title_of(v) if is_kept(v) else v.spec.name for v in await client.volumes()})

    return complete_from(names)


def complete_stacks() -> Complete:
    """Return a completer for stack names."""

    async def names(client: Client) -> list[str]:
        return sorted({stack_of(service) for service in await client.services([IN_ANY_STACK])})

    return complete_from(names)


def complete_images() -> Complete:
    """Return a completer for the names of the images on the manager's node."""

    async def names(client: Client) -> list[str]:
        return [name for each in await node_client.ask(client, ListImages()) for name in each["RepoTags"]]

    return complete_from(names)


def complete_from(names: Callable[[Client], Any]) -> Complete:
    """Return a completer for the names that a request to the manager returns."""

    def completer(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[CompletionItem]:
        async def names_in_time(client: Client) -> Any:
            async with asyncio.timeout(TIMEOUT):
                return await names(client)

        del param
        try:
            found = _app(ctx).run(names_in_time)
        except PyswarmError, OSError, TimeoutError:
            return []
        return [CompletionItem(name) for name in found if name.startswith(incomplete)]

    return completer


def _app(ctx: click.Context) -> App:
    """Build the `App` from the global options typed so far.

    During shell completion, click does not run the root command, which normally creates it.
    """
    given = ctx.find_root().params
    run_dir = Path(given.get("run_dir") or DEFAULT_RUN_DIR)
    return App(host=given.get("host") or "", context=given.get("context") or "", run_dir=run_dir)
