"""Fetch a build context that is given as a URL: a git repository, an archive or a single Dockerfile."""

from __future__ import annotations

import asyncio
import base64
import os
import shutil
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Awaitable, Callable
from contextlib import suppress
from email.utils import parsedate_to_datetime
from functools import partial
from http.client import HTTPException
from pathlib import Path
from threading import Event

from node_agent.images.builds.tar_reading import MALFORMED, read_archive, starts_like_archive
from node_agent.threads import in_thread
from pyswarm.errors import Invalid, Unavailable
from pyswarm.host.dialing_urllib import DialingHandler
from pyswarm.host.subprocesses import require_program, spawn
from pyswarm.host.unpacking import unpack
from pyswarm.images.access import RegistryAccess, without_login
from pyswarm.images.git_urls import GitUrl, is_git_url, parse_git_url
from pyswarm.images.registry_http import USER_AGENT, proxy_handler

DOWNLOAD_TIMEOUT = 60.0
"""A download fails after this many seconds without data."""
_CHUNK = 1 << 18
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
    shown = without_login(url)
    try:
        with (
            urllib.request.build_opener(DialingHandler(), proxy_handler(access)).open(
                _request(url), timeout=DOWNLOAD_TIMEOUT
            ) as response,
            target.open("wb") as file,
        ):
            while chunk := response.read1(_CHUNK):
                if stop is not None and stop.is_set():
                    raise Unavailable(f"the download of {shown} was cancelled")
                file.write(chunk)
            announced = response.headers.get("Content-Length", "")
            if announced.isdecimal() and file.tell() < int(announced):
                raise Unavailable(f"cannot download {shown}: got only {file.tell()} of {announced} bytes")
        with suppress(ValueError):  # the header is missing or malformed
            modified = parsedate_to_datetime(response.headers.get("Last-Modified", "")).timestamp()
            os.utime(target, (modified, modified))
    except (OSError, HTTPException) as error:
        if isinstance(error, urllib.error.HTTPError):
            error.close()
        raise Unavailable(f"cannot download {shown}: {error}") from error


def _request(url: str) -> urllib.request.Request:
    """Return the request for a URL. A login in the URL is sent to that address only, not after a redirect."""
    parts = urllib.parse.urlsplit(url)
    login, _, host = parts.netloc.rpartition("@")
    request = urllib.request.Request(parts._replace(netloc=host).geturl(), headers={"User-Agent": USER_AGENT})
    if login:
        token = base64.b64encode(urllib.parse.unquote_to_bytes(login if ":" in login else f"{login}:"))
        request.add_unredirected_header("Authorization", f"Basic {token.decode()}")
    return request


def unpack_context(archive: Path, target: Path) -> None:
    """Unpack a build context. Blocking. Raises Invalid for a member outside of `target`.

    Links may point anywhere, as in any context: steps resolve them within the context."""
    try:
        with read_archive(archive) as (tar, _):
            unpack(tar, target, modes=True)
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
