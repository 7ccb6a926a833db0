"""The `pyswarm image` commands for the images that nodes store: ls, inspect, pull, push, tag, rm and prune."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial
from typing import Any

import click

from cli import pruning
from cli.app import (
    connected,
    current_app,
    filter_option,
    format_option,
    frees_space,
    inspect_format_option,
    no_trunc_option,
    prune_filter_option,
    quiet_option,
    read_only,
    works_locally,
)
from cli.commands.image import ONE_PLATFORM, all_nodes_option, node_option, progress_printer, targets
from cli.completers import complete_images
from cli.consent import accept_option
from cli.lazy import GoCommand, ignored_option, unsupported_option
from cli.output import inspection
from cli.output.activity import activity, is_interactive
from cli.output.table import Layout, formatted, row
from cli.parsing import values
from deployer import credentials
from engine_api import structs
from pyswarm.api.node_commands import (
    InspectImage,
    ListImages,
    NodeRequest,
    PruneImages,
    PullImage,
    PushImage,
    RemoveImages,
    TagImage,
)
from pyswarm.docker import human
from pyswarm.docker.gotemplate import Struct, Time
from pyswarm.errors import NotFound
from pyswarm.images.references import parse
from pyswarm.plumbing.clock import rfc3339
from pyswarm.remote import node_client
lazy from pyswarm.client import Client

LAYOUT = Layout(
    columns=("Repository", "Tag", "ID", "CreatedSince", "Size"),
    others=("Digest", "CreatedAt", "Containers", "VirtualSize", "SharedSize", "UniqueSize", "Node"),
    headers={"ID": "IMAGE ID", "CreatedSince": "CREATED", "VirtualSize": "SIZE"},
)
DIGEST_LAYOUT = LAYOUT.with_columns("Repository", "Tag", "Digest", "ID", "CreatedSince", "Size")

UNUSED = "all images without at least one container associated to them"
DANGLING = "all dangling images"


async def _send_to_each[Answer](
    client: Client,
    where: Sequence[tuple[str, str]],
    request: NodeRequest[Answer],
    on_progress: node_client.ProgressCallback | None = None,
) -> list[Answer]:
    def send(node_id: str, name: str) -> Awaitable[Answer]:
        return node_client.ask(client, request, node=node_id, say=on_progress or progress_printer(name))

    return await _on_each(where, send)


async def _on_each[Answer](
    where: Sequence[tuple[str, str]], send: Callable[[str, str], Awaitable[Answer]]
) -> list[Answer]:
    """Call `send` with each node's id and name in turn. Errors are raised together at the end."""
    responses: list[Answer] = []
    failures = inspection.Failures()
    for node_id, name in where:
        with failures.collect(f"node {name}" if name else ""):
            responses.append(await send(node_id, name))
    failures.finish()
    return responses


# ---------------------------------------------------------------------------------------- inspecting


def _split(reference: str) -> tuple[str, str]:
    """Split an image name into (repository, tag), with Docker's <none> for a missing tag."""
    name, separator, tag = reference.rpartition(":")
    return (name, tag) if separator and "/" not in tag else (reference, "<none>")


def _names(summary: Mapping[str, Any]) -> list[tuple[str, str, str]]:
    """Return (repository, tag, digest) for each row that the image gets in `image ls`."""
    digests = {each.partition("@")[0]: each.partition("@")[2] for each in summary.get("RepoDigests") or ()}
    tags = [_split(each) for each in summary.get("RepoTags") or ()]
    tagged = {name for name, _ in tags}
    return [
        *((name, tag, digests.get(name, "<none>")) for name, tag in tags),
        *((name, "<none>", digest) for name, digest in digests.items() if name not in tagged),
    ] or [("<none>", "<none>", "<none>")]


def image_rows(found: Sequence[tuple[str, Mapping[str, Any]]], now: float, full: bool) -> list[Struct]:
    """Return the rows of `image ls`, newest first. `found` pairs each image with the name of its node."""
    ordered = sorted(found, key=lambda pair: (-pair[1].get("Created", 0), str(pair[1].get("Id")), pair[0]))
    shown: list[Struct] = []
    for node, summary in ordered:
        identifier = str(summary.get("Id", ""))
        size = human.decimal_size(summary.get("Size", 0))
        for repository, tag, digest in _names(summary):
            shown.append(
                row(
                    ID=identifier if full else human.short(identifier.removeprefix("sha256:")),
                    Repository=repository,
                    Tag=tag,
                    Digest=digest,
                    CreatedSince=human.ago(summary.get("Created", 0), now),
                    CreatedAt=Time(rfc3339(summary.get("Created", 0))).shown(),
                    Size=size,
                    Containers=str(summary.get("Containers", "N/A")),
                    VirtualSize=size,
                    SharedSize="N/A",
                    UniqueSize="N/A",
                    Node=node,
                )
            )
    return shown


@click.command("ls", cls=GoCommand)
@click.argument("repository", required=False, default="", metavar="[REPOSITORY[:TAG]]")
@click.option("-a", "--all", "everything", is_flag=True, help="Show intermediate images too.")
@click.option("--digests", is_flag=True, help="Show digests.")
@filter_option
@format_option
@no_trunc_option
@quiet_option("Only show image IDs.")
@unsupported_option("--tree", why=ONE_PLATFORM, flag=True)
@node_option
@all_nodes_option
@works_locally
@read_only
async def list_images(
    client: Client,
    repository: str,
    everything: bool,
    digests: bool,
    filters: tuple[str, ...],
    format: str,
    no_trunc: bool,
    quiet: bool,
    node: str,
    all_nodes: bool,
) -> None:
    """List images."""
    app = current_app()
    pairs = values.filters(filters)
    if repository:
        pairs.append(("reference", repository))
    where = await targets(client, node, all_nodes)
    responses = await _send_to_each(client, where, ListImages(all=everything))
    found = [
        (name, summary)
        for (_, name), response in zip(where, responses, strict=True)
        for summary in structs.select_images(response, pairs, app.now())
    ]
    shown = image_rows(found, app.now(), no_trunc)
    if quiet:
        shown = list({each["ID"]: each for each in shown}.values())
    layout = DIGEST_LAYOUT if digests else LAYOUT
    if all_nodes:
        layout = layout.with_columns("Node", *layout.columns)
    click.echo(formatted(shown, layout, format, quiet), nl=False)


@click.command(cls=GoCommand)
@click.argument("names", nargs=-1, required=True, metavar="IMAGE...", shell_complete=complete_images())
@inspect_format_option
@unsupported_option("--platform", why=ONE_PLATFORM)
@node_option
@connected
async def inspect(client: Client, names: tuple[str, ...], format: str, node: str) -> None:
    """Display detailed information on one or more images."""
    target = await node_client.chosen(client, node)

    async def fetch(ref: str) -> Struct:
        return Struct(structs.image(await node_client.ask(client, InspectImage(name=ref), node=target)))

    await inspection.inspect(names, fetch, lambda found: found, format, strict=True)


# ------------------------------------------------------------------------------------------- changing


@click.command(cls=GoCommand)
@click.argument("name", metavar="NAME[:TAG|@DIGEST]")
@unsupported_option("-a", "--all-tags", why="pull each tag separately", flag=True)
@ignored_option("--disable-content-trust")
@click.option("--platform", default="", help="Platform to pull, if the image has several (os/arch).")
@click.option("-q", "--quiet", is_flag=True, help="Suppress verbose output.")
@node_option
@all_nodes_option
@connected
async def pull(client: Client, name: str, platform: str, quiet: bool, node: str, all_nodes: bool) -> None:
    """Download an image from a registry."""
    if values.tagged(name) != name:
        click.echo("Using default tag: latest")
    reference = values.tagged(name)
    request = PullImage(reference=reference, auth=credentials.registry_auth(reference), platform=platform)
    where = await targets(client, node, all_nodes)
    for target in where:
        if is_interactive() and not quiet:
            title = f"Pulling {reference}" + (f" on {target[1]}" if target[1] else "")
            async with activity(title, current_app().clock) as show:
                response = (await _send_to_each(client, [target], replace(request, bars=True), show))[0]
        else:
            response = (await _send_to_each(client, [target], request))[0]
        if not quiet:
            click.echo(f"Digest: {response['digest']}")
            outcome = "Downloaded newer image" if response.get("newer", True) else "Image is up to date"
            click.echo(f"Status: {outcome} for {reference}")
    click.echo(_with_registry(reference))


def _with_registry(reference: str) -> str:
    if parse(reference).explicit_domain:
        return reference
    return f"docker.io/{reference if '/' in reference else f'library/{reference}'}"


@click.command(cls=GoCommand)
@click.argument("name", metavar="NAME[:TAG]", shell_complete=complete_images())
@unsupported_option("-a", "--all-tags", why="push each tag separately", flag=True)
@ignored_option("--disable-content-trust")
@unsupported_option("--platform", why=ONE_PLATFORM)
@click.option("-q", "--quiet", is_flag=True, help="Suppress verbose output.")
@node_option
@connected
async def push(client: Client, name: str, quiet: bool, node: str) -> None:
    """Upload an image to a registry."""
    reference = values.tagged(name)
    request = PushImage(reference=reference, auth=credentials.registry_auth(reference))
    target = await node_client.chosen(client, node)
    response = await node_client.ask(client, request, node=target, say=progress_printer(""))
    if quiet:
        click.echo(_with_registry(reference))
    else:
        click.echo(f"{reference.rpartition(':')[2]}: digest: {response.get('digest', '')}")


@click.command(cls=GoCommand)
@click.argument("source", metavar="SOURCE_IMAGE[:TAG]", shell_complete=complete_images())
@click.argument("target", metavar="TARGET_IMAGE[:TAG]")
@node_option
@all_nodes_option
@connected
async def tag(client: Client, source: str, target: str, node: str, all_nodes: bool) -> None:
    """Create a tag TARGET_IMAGE that refers to SOURCE_IMAGE."""
    where = await targets(client, node, all_nodes)
    await _send_to_each(client, where, TagImage(source=source, target=values.tagged(target)))


@click.command("rm", cls=GoCommand)
@click.argument("names", nargs=-1, required=True, metavar="IMAGE...", shell_complete=complete_images())
@click.option("-f", "--force", is_flag=True, help="Force removal of the image.")
@click.option("--no-prune", is_flag=True, hidden=True)
@unsupported_option("--platform", why=ONE_PLATFORM)
@node_option
@all_nodes_option
@accept_option
@works_locally
@connected
async def remove(
    client: Client, names: tuple[str, ...], force: bool, no_prune: bool, node: str, all_nodes: bool
) -> None:
    """Remove one or more images."""
    del no_prune
    where = await targets(client, node, all_nodes)

    def remove_from(name: str, node_id: str, _: str) -> Awaitable[list[dict[str, str]]]:
        return node_client.remove_images(client, RemoveImages(references=(name,), force=force), node=node_id)

    failures = inspection.Failures()
    for name in names:
        with failures.collect(), suppress(NotFound) if force else nullcontext():
            responses = await _on_each(where, partial(remove_from, name))
            for entry in (entry for response in responses for entry in response):
                click.echo("\n".join(f"{action}: {subject}" for action, subject in entry.items()))
    failures.finish()


@click.command(cls=GoCommand)
@click.option(
    "-a", "--all", "everything", is_flag=True, help="Remove all unused images, not just dangling ones."
)
@prune_filter_option
@click.option("-f", "--force", is_flag=True, help="Do not prompt for confirmation.")
@node_option
@all_nodes_option
@works_locally
@frees_space
@connected
async def prune(
    client: Client,
    everything: bool,
    filters: tuple[str, ...],
    force: bool,
    node: str,
    all_nodes: bool,
) -> None:
    """Remove unused images. An image that a task on the node uses is never removed."""
    chosen = pruning.chosen(
        [each for each in filters if not each.startswith("dangling=")], current_app().now()
    )
    everything = everything or "dangling=false" in filters
    if not pruning.confirmed(f"{UNUSED if everything else DANGLING}.", force):
        return
    request = unused(everything, chosen)
    responses = await _send_to_each(client, await targets(client, node, all_nodes), request)
    deleted = [name for response in responses for name in response.get("deleted") or ()]
    pruning.print_deleted("Images", [f"deleted: {name}" for name in deleted])
    reclaimed = sum(int(response.get("reclaimed") or 0) for response in responses)
    click.echo(f"Total reclaimed space: {human.decimal_size(reclaimed)}")
    pruning.print_kept(responses)


def unused(all_images: bool, chosen: pruning.Chosen) -> PruneImages:
    """Build the request that prunes unused images. With `all_images`, tagged images are pruned too."""
    return PruneImages(all=all_images, before=chosen.before, labels=chosen.labels, without=chosen.without)
