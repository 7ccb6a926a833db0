"""Sends a build to a node, with the directories, registry credentials and SSH agents that it needs from this
machine."""

import asyncio
import os
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import IO

from deployer.builds.context_sync import LocalContext
from pyswarm.api import BuildEvent
from pyswarm.api.node_commands import BuildImage, Built, build_secret
from pyswarm.errors import Invalid
from pyswarm.images.context_listing import MAIN, Listing
from pyswarm.images.dockerfiles import PACKED
from pyswarm.images.dockerignore import dockerfile_text, require_directories
from pyswarm.remote import node_client
from pyswarm.transport.meter import TransferMeter
lazy from compose.builds import Build
lazy from deployer.builds import context_archive
lazy from deployer.builds.context_archive import read_chunks
lazy from deployer.builds.kept_listings import KeptListings
lazy from deployer.builds.secret_files import locate_secrets
lazy from pyswarm.client import Client


def request_for(build: Build) -> BuildImage:
    """Return the build request for a Compose service's `build` section.

    If the section lists several platforms, the image is built only for the platform of the node that runs the build.
    """
    return BuildImage(
        context=build.context,
        dockerfile=build.dockerfile,
        dockerfile_inline=build.dockerfile_inline,
        tags=(build.image, *build.tags),
        args=build.args,
        labels=build.labels,
        target=build.target,
        cache_from=build.cache_from,
        no_cache=build.no_cache,
        pull=build.pull,
        network=build.network,
        shm_size=build.shm_size,
        extra_hosts=build.extra_hosts,
        additional_contexts=build.additional_contexts,
        secrets=tuple(build_secret(key, data) for key, data in build.secrets.items()),
        ssh=build.ssh,
        ulimits=build.ulimits,
        platforms=build.platforms if len(build.platforms) == 1 else (),
    )


def needs_local_paths(build: Build) -> bool:
    """Return whether the building node must open paths of this machine itself: SSH agents and keys, and the additional
    directories of a context that is given by URL."""
    return bool(build.ssh) or (
        _remote(build.context) and not all(map(_remote, build.additional_contexts.values()))
    )


async def build_on(
    client: Client,
    request: BuildImage,
    node: str,
    on_event: Callable[[BuildEvent], None],
    logins: Mapping[str, str] | None = None,
    listings: KeptListings | None = None,
    on_layers: node_client.ProgressCallback = lambda _: None,
    meter: TransferMeter | None = None,
    withheld: Collection[Path] = (),
) -> Built:
    """Build an image on a node. The build context is a local directory, standard input ("-") or a URL.

    `logins` holds the registry credentials for the build. The `withheld` paths are not sent.
    """

    async def on_build(event: BuildEvent) -> None:
        on_event(event)

    def on_upload(amount: str) -> None:
        on_event(BuildEvent(kind="output", text=f"Sending the context: {amount}"))

    meter = meter or TransferMeter(on_upload, interval=5.0)
    contexts = request.additional_contexts
    folders = _local_folders(request)
    is_local = request.context != "-" and not _remote(request.context)
    locations = {name: f"{PACKED}/{n}" if is_local else str(folders[name]) for n, name in enumerate(folders)}
    request = replace(
        request,
        auths=logins or {},
        ssh=tuple(map(_agent, request.ssh)),
        additional_contexts={**contexts, **locations},
    )
    if _remote(request.context):
        return await node_client.ask(client, request, node=node, on_build=on_build, on_layers=on_layers)
    extra_contexts = [(locations[name], folder) for name, folder in folders.items()]
    if is_local:
        built = await _build_from_mirror(
            client, request, extra_contexts, withheld, node, on_build, listings, on_layers, meter
        )
        if built is not None:
            return built
    file, name = _pack_context(request, extra_contexts, withheld)
    with file:
        question = replace(request, context="-", dockerfile=name)
        return await node_client.ask(
            client,
            question,
            node=node,
            data=meter.count(read_chunks(file)),
            on_build=on_build,
            on_layers=on_layers,
        )


async def _build_from_mirror(
    client: Client,
    request: BuildImage,
    extra_contexts: Sequence[tuple[str, Path]],
    withheld: Collection[Path],
    node: str,
    on_build: node_client.BuildCallback,
    listings: KeptListings | None,
    on_layers: node_client.ProgressCallback,
    meter: TransferMeter,
) -> Built | None:
    """Build an image from the node's copy of the build context (its mirror), sending only the files that changed.

    Returns None if the context must be sent as an archive instead: it has devices, named pipes or too many files, or
    the leader refuses the mirror, because the build runs in a sandbox.
    """
    context, name, text = await _list_context(request, extra_contexts, withheld, listings)
    if not text or not context.can_be_mirrored:
        return None
    question = replace(request, context="-", dockerfile=name, dockerfile_inline=text, mirror=context.name)
    try:
        return await node_client.converse(
            client,
            question,
            lambda receive: meter.count(context.dialogue(receive)),
            node=node,
            on_build=on_build,
            on_layers=on_layers,
        )
    except Invalid:
        if context.accepted:
            raise
        return None


async def _list_context(
    request: BuildImage,
    extra_contexts: Sequence[tuple[str, Path]],
    withheld: Collection[Path],
    listings: KeptListings | None,
) -> tuple[LocalContext, str, str]:
    """Return a local context's listing, with the name and the text of its Dockerfile."""
    context_dir = Path(request.context)
    require_directories(context_dir, extra_contexts)
    name, outside = _dockerfile(request)
    path = str(outside) if outside else name
    text = request.dockerfile_inline or dockerfile_text(context_dir, path)
    list_files = listings.context if listings else partial(asyncio.to_thread, LocalContext)
    return await list_files(context_dir, path, extra_contexts, withheld), name, text


async def list_sources(build: Build, listings: KeptListings | None) -> tuple[str, dict[str, Listing]]:
    """Return a local build's Dockerfile, and the files of each local context by its name; "" is the main one."""
    request = request_for(build)
    folders = {
        name: (f"{PACKED}/{n}", path) for n, (name, path) in enumerate(_local_folders(request).items())
    }
    context, _, text = await _list_context(request, list(folders.values()), locate_secrets(build), listings)
    additional = {name: context.list_folder(folder) for name, (folder, _) in folders.items()}
    return text, {"": context.list_folder(MAIN), **additional}


def _local_folders(request: BuildImage) -> dict[str, Path]:
    contexts = request.additional_contexts
    return {name: Path(location).resolve() for name, location in contexts.items() if not _remote(location)}


def _remote(context: str) -> bool:
    return "://" in context or context.startswith("git@")


def _agent(entry: str) -> str:
    """Return an `--ssh id[=path,...]` value with absolute paths; the default path is $SSH_AUTH_SOCK.

    The paths are resolved here because pyswarm's agent on the node has neither this user's environment nor working
    directory.
    """
    id, _, paths = entry.partition("=")
    paths = paths or os.environ.get("SSH_AUTH_SOCK", "")
    if not paths:
        raise Invalid(
            f"the build needs the SSH key {id!r}, but SSH_AUTH_SOCK is not set: "
            f"start ssh-agent, or specify a key with {id}=FILE"
        )
    return f"{id}={','.join(str(Path(path).expanduser().absolute()) for path in paths.split(','))}"


def _pack_context(
    request: BuildImage, extra_contexts: Sequence[tuple[str, Path]], withheld: Collection[Path]
) -> tuple[IO[bytes], str]:
    """Return the archive to send, and the Dockerfile's name in it."""
    context, dockerfile = request.context, request.dockerfile
    if context == "-":
        return context_archive.pack_stream(sys.stdin.buffer, dockerfile)
    name, outside = _dockerfile(request)
    return context_archive.pack(Path(context), name, outside, extra_contexts, withheld), name


def _dockerfile(request: BuildImage) -> tuple[str, Path | None]:
    """Return the Dockerfile's name in the context ("" for the default), and its path if it is outside or a link."""
    if not request.dockerfile or request.dockerfile_inline:
        return "", None
    context_dir = Path(request.context).resolve()
    path = context_dir / request.dockerfile
    if not path.is_file():
        raise Invalid(f"unable to evaluate the Dockerfile: {path} does not exist")
    if path.is_symlink() or not path.resolve().is_relative_to(context_dir):
        return ".pyswarm.Dockerfile", path  # not resolved, since a link's ignore file is beside the link
    return path.resolve().relative_to(context_dir).as_posix(), None
