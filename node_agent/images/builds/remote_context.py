"""Fetch a build context that is given as a URL: a git repository, an archive or a single Dockerfile."""

import asyncio
import os
import shutil
from collections.abc import Awaitable, Callable
from contextlib import suppress
from email.utils import parsedate_to_datetime
from functools import partial
from pathlib import Path
from threading import Event

from node_agent.images.builds.tar_reading import MALFORMED, read_archive, starts_like_archive
from node_agent.threads import in_thread
from pyswarm.errors import Invalid, Unavailable
from pyswarm.host.http_client import HttpClient, RequestFailed
from pyswarm.host.subprocesses import require_program, spawn
from pyswarm.host.unpacking import unpack
from pyswarm.images.access import RegistryAccess, without_login
from pyswarm.images.git_urls import GitUrl, is_git_url, parse_git_url
from pyswarm.transport.tls_trust import create_client_context

DOWNLOAD_TIMEOUT = 60.0
"""A download fails after this many seconds without data."""
_HTTP = ("http://", "https://")
_GITHUB = "github.com/"
"""Only a context can name a repository like this. In ADD, it is a path."""


def is_remote(context: str) -> bool:
    return context.startswith((*_HTTP, _GITHUB)) or is_git_url(context)


async def fetch_context(url: str, work: Path, access: RegistryAccess) -> Path:
    """Fetch a context into the empty directory `work` and return its root."""
    target = work / "context"
    await in_thread(target.mkdir)
    if url.startswith(_GITHUB):
        return await _fetch_repository(parse_git_url(f"https://{url}"), target, access)
    if is_git_url(url):
        return await _fetch_repository(parse_git_url(url), target, access)
    file = work / "download"
    await asyncio.to_thread(download, url, file, access)
    if await asyncio.to_thread(starts_like_archive, file):
        await asyncio.to_thread(unpack_context, file, target)
    else:
        await in_thread(file.rename, target / "Dockerfile")
    return target


def download(url: str, target: Path, access: RegistryAccess, stop: Event | None = None) -> None:
    """Save the file behind an HTTP URL, and its time, unless `stop` is set. Blocking. Raises Unavailable."""
    client = HttpClient(tls=create_client_context(), proxies=access, timeout=DOWNLOAD_TIMEOUT)
    try:
        asyncio.run(_save(client, url, target, stop))
    except OSError as error:
        raise Unavailable(f"cannot download {without_login(url)}: {error}") from error


async def _save(client: HttpClient, url: str, target: Path, stop: Event | None) -> None:
    """Runs on an event loop of its own, so it may wait for the disk."""
    async with client.request("GET", url) as response:
        if not 200 <= response.status < 300:
            raise RequestFailed(f"HTTP Error {response.status}: {response.reason}")
        with target.open("wb") as file:
            async for chunk in response.content.iter_any():
                if stop is not None and stop.is_set():
                    raise Unavailable(f"the download of {without_login(url)} was cancelled")
                file.write(chunk)
    with suppress(ValueError):  # the header is missing or malformed
        modified = parsedate_to_datetime(response.headers.get("Last-Modified", "")).timestamp()
        os.utime(target, (modified, modified))


def unpack_context(archive: Path, target: Path) -> None:
    """Unpack a build context. Blocking. Raises Invalid for a member outside of `target`.

    Links may point anywhere, as in any context: steps resolve them within the context."""
    try:
        with read_archive(archive, keep_members=True) as tar:
            unpack(tar, target)
    except (*MALFORMED, OSError) as error:
        raise Invalid(f"the build context is not a usable tar archive: {error}") from error


async def _fetch_repository(url: GitUrl, target: Path, access: RegistryAccess) -> Path:
    await _check_out(url, partial(_git, target, access))
    await asyncio.to_thread(shutil.rmtree, target / ".git")  # as in BuildKit
    root = await in_thread((target / (url.directory or "").lstrip("/")).resolve)
    if not root.is_relative_to(await in_thread(target.resolve)) or not await in_thread(root.is_dir):
        raise Invalid(f"the repository of the build context has no directory {url.directory}")
    return root


async def _check_out(url: GitUrl, git: Callable[..., Awaitable[str]]) -> None:
    """Check out a branch, tag or commit with its submodules."""
    await git("init")
    await git("remote", "add", "--", "origin", url.repository)
    try:
        await git("fetch", "--depth=1", "--", "origin", url.ref or "HEAD")
    except Invalid:  # a static web server cannot serve a shallow clone
        await git("fetch", "--", "origin", url.ref or "HEAD")
    await git("checkout", "FETCH_HEAD")
    if url.checksum is not None:
        commit = await git("rev-parse", "HEAD")
        if not commit.startswith(url.checksum.lower()):
            raise Invalid(f"the git URL has the checksum {url.checksum}, but {url.ref} is at commit {commit}")
    await git("submodule", "update", "--init", "--recursive")


async def _git(directory: Path, access: RegistryAccess, *arguments: str) -> str:
    program = require_program("git", "git", "needed to fetch the build context")
    environment = {**os.environ, **access.environment(), "GIT_TERMINAL_PROMPT": "0"}
    async with spawn(program, *arguments, cwd=directory, env=environment, umask=0o022, group=True) as process:
        output, errors = await process.communicate()
    if process.returncode:
        raise Invalid(
            f"cannot fetch the build context: git {arguments[0]}: {errors.decode(errors='replace').strip()}"
        )
    return output.decode(errors="replace").strip()
