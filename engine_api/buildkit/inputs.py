"""Runs a build on this node with the files and credentials that a client's session provides."""

import asyncio
import tarfile
import tempfile
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, aclosing, asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from engine_api.buildkit import request
from engine_api.buildkit.session import Session, packed, read
from engine_api.http.request import Backend
from pyswarm.api.node_commands import BuildImage, BuildSecret, build_secret
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import PACKED, agents, decode, secrets
from pyswarm.images.references import HUB_DOMAIN
from pyswarm.images.registries import HUB, header
from pyswarm.remote import node_client

Entries = AsyncGenerator[tuple[tarfile.TarInfo, bytes]]
_LOCAL = "local:"


async def build_image(
    backend: Backend,
    session: Session,
    options: Mapping[str, str],
    build: BuildImage,
    on_build: node_client.BuildCallback,
) -> str:
    """Build an image for a BuildKit client, such as `docker buildx`, and return the image id. Local files are fetched
    from the client through `session`."""
    name = options.get("filename") or "Dockerfile"
    remote = options.get("context", "")
    contexts = build.additional_contexts
    local = [key for key, location in contexts.items() if location.startswith(_LOCAL)]
    if remote and local:
        raise Invalid(
            f"build context {local[0]}: an additional local context requires the main context to be a local "
            "directory"
        )
    if remote.startswith(request.UPLOADED):
        async with aclosing(session.upload(remote.removeprefix(request.UPLOADED))) as data:
            return (
                await node_client.ask(
                    backend.client, replace(build, dockerfile=name), data=data, on_build=on_build
                )
            )["id"]
    async with AsyncExitStack() as stack:
        texts: Mapping[str, bytes] = {}
        if not remote or options.get("dockerfilekey"):
            texts = await _texts(session, "dockerfile", name, f"{name}.dockerignore")
            if name not in texts:
                raise Invalid(f"failed to read dockerfile: open {name}: no such file or directory")
            text = decode(texts[name], name)
            auths, private = await _private(session, text, build.args)
            ssh = await stack.enter_async_context(_agents(session, agents(text), backend.config.run))
            build = replace(build, dockerfile_inline=text, auths=auths, secrets=private, ssh=ssh)
        if remote:
            build = replace(build, context=remote, dockerfile="" if texts else name)
            return (await node_client.ask(backend.client, build, on_build=on_build))["id"]
        locations = {key: f"{PACKED}/{number}" for number, key in enumerate(local)}
        extra_contexts = {locations[key]: contexts[key].removeprefix(_LOCAL) for key in local}
        build = replace(build, additional_contexts={**contexts, **locations})
        async with (
            aclosing(_contexts(session, texts.get(f"{name}.dockerignore"), extra_contexts)) as files,
            aclosing(packed(files)) as data,
        ):
            return (await node_client.ask(backend.client, build, data=data, on_build=on_build))["id"]


async def _texts(session: Session, directory: str, *names: str) -> Mapping[str, bytes]:
    async with aclosing(session.files(directory, include=names)) as files:
        return await read(files)


async def _files(session: Session, directory: str, ignore: bytes | None = None) -> Entries:
    """Return a directory's entries, without those matched by `ignore` (default: its own `.dockerignore`)."""
    if ignore is None:
        ignore = (await _texts(session, directory, ".dockerignore")).get(".dockerignore", b"")
    return session.files(directory, exclude=request.excluded(decode(ignore, ".dockerignore")))


async def _contexts(session: Session, ignore: bytes | None, extra_contexts: Mapping[str, str]) -> Entries:
    """Yield the files of the main build context, then those of the additional contexts (`--build-context`), as entries
    of one archive.

    Each additional context goes into a folder of its own. `extra_contexts` maps that folder's name to the name by which
    the context is requested from the client."""
    async with aclosing(await _files(session, "context", ignore)) as files:
        async for entry in files:
            yield entry
    for folder, directory in extra_contexts.items():
        top = tarfile.TarInfo(folder)
        top.type, top.mode = tarfile.DIRTYPE, 0o755
        yield top, b""
        async with aclosing(await _files(session, directory)) as files:
            async for info, data in files:
                if not data:
                    info.name = f"{folder}/{info.name}"
                    info.linkname = f"{folder}/{info.linkname}" if info.islnk() else info.linkname
                yield info, data


@asynccontextmanager
async def _agents(session: Session, names: Sequence[str], run: Path) -> AsyncGenerator[tuple[str, ...]]:
    """Forward the client's SSH agents (`docker build --ssh`) through Unix sockets that only root can access. Yields one
    `id=path` string for each agent, with its id and its socket's path. The private keys stay with the client."""
    with tempfile.TemporaryDirectory(dir=run, prefix="ssh-") as directory, ExitStack() as servers:
        paths = {id: f"{directory}/{n}" for n, id in enumerate(names) if await session.has_agent(id)}
        for id, path in paths.items():
            server = await asyncio.start_unix_server(partial(session.join_agent, id), path)
            servers.callback(server.close)
        yield tuple(f"{id}={path}" for id, path in paths.items())


async def _private(
    session: Session, dockerfile: str, arguments: Mapping[str, str]
) -> tuple[Mapping[str, str], tuple[BuildSecret, ...]]:
    """Fetch the registry logins and secrets that a Dockerfile needs, skipping those that the client lacks."""
    auths: dict[str, str] = {}
    for registry in request.registries(dockerfile, arguments):
        user, password = await session.login(registry)
        if user or password:  # a secret without a user name is an identity token
            login = {"username": user, "password": password} if user else {"identitytoken": password}
            auths[HUB if registry == HUB_DOMAIN else registry] = header(login)
    found = {name: await session.secret(name) for name in secrets(dockerfile)}
    given = (build_secret(name, data) for name, data in found.items() if data is not None)
    return auths, tuple(given)
