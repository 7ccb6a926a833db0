"""Reads a remote repository with the git program, isolated from the manager's own git configuration and credentials."""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import shutil
import tempfile
from collections.abc import Generator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

from manager import child_process
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.objects import GitSettings
from pyswarm.validation.git import COMMIT, PROTOCOLS, uses_ssh

LIST_TIMEOUT, FETCH_TIMEOUT = 30.0, 600.0
MAX_BYTES, MAX_FILES = 1 << 30, 200_000
"""The maximum total size and number of the files in one commit."""
_INHERITED = (
    "PATH",
    "SSL_CERT_FILE",
    "GIT_SSL_CAINFO",
    "http_proxy",
    "https_proxy",
    "HTTPS_PROXY",
    "no_proxy",
    "NO_PROXY",
)
_KEY = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY-----.*?-----END [A-Z ]*PRIVATE KEY-----", re.DOTALL)


class GitFailed(PyswarmError):
    """The repository could not be read. A later attempt may succeed."""


@dataclass(frozen=True, slots=True)
class Head:
    """A branch or tag on the server, and its commit."""

    ref: str
    """The ref's full name."""
    commit: str


@contextmanager
def opened(settings: GitSettings, credentials: bytes, host_keys: str, private: Path) -> Generator[Remote]:
    """Yield the repository, with its credentials in temporary files below `private`. Raises Invalid if the credentials
    do not suit the URL, such as a token for an SSH URL."""
    if shutil.which("git") is None:
        raise GitFailed("git is not installed on the leader: run `pyswarm setup` on every manager")
    private.mkdir(mode=0o700, parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=private) as home:
        utf16 = credentials.startswith((b"\xff\xfe", b"\xfe\xff"))
        text = credentials.decode("utf-16" if utf16 else "utf-8-sig", "replace").replace("\r\n", "\n").strip()
        login = (
            _ssh(settings, text, host_keys, Path(home))
            if uses_ssh(settings.url)
            else _http(settings, text, Path(home))
        )
        yield Remote(settings, Path(home), login)


def _ssh(settings: GitSettings, text: str, host_keys: str, home: Path) -> Mapping[str, str]:
    """Return the git configuration for reaching a repository over SSH.

    `text` holds the private key, optionally followed by `known_hosts` lines. If there are such lines, only those host
    keys are accepted. Otherwise the server's key is trusted on first use.
    """
    key = _KEY.search(text)
    if key is None:
        raise Invalid(f"secret {settings.secret} has no SSH private key, which {settings.url} needs")
    given = _KEY.sub("", text).strip()
    (home / "key").touch(mode=0o600)
    (home / "key").write_text(f"{key.group()}\n")
    (home / "known_hosts").write_text(f"{given}\n" if given else host_keys)
    options = {
        "BatchMode": "yes",
        "IdentitiesOnly": "yes",
        "IdentityAgent": "none",
        "GlobalKnownHostsFile": "/dev/null",
        "UserKnownHostsFile": f'"{home}/known_hosts"',
        "StrictHostKeyChecking": "yes" if given or host_keys else "accept-new",
        "UpdateHostKeys": "no",
        "LogLevel": "ERROR",
    }
    command = ["ssh", "-F", "/dev/null", "-i", f"{home}/key", *(f"-o{k}={v}" for k, v in options.items())]
    return {"core.sshCommand": shlex.join(command)}


def _http(settings: GitSettings, text: str, home: Path) -> Mapping[str, str]:
    """Return git's settings for HTTP authentication. They use git's credential store, which gives the token only to the
    URL's own server, so a redirect cannot leak it."""
    if not settings.secret:
        return {}
    if not text or "\n" in text:
        raise Invalid(f"secret {settings.secret} must be one line, TOKEN or USER:TOKEN, for {settings.url}")
    url = urlsplit(settings.url)
    url_user = unquote(url.username or "")
    default_user = url_user or ("x-token-auth" if url.hostname == "bitbucket.org" else "git")
    user, _, token = text.partition(":") if ":" in text else (default_user, "", text)
    if url_user not in ("", user):
        raise Invalid(
            f"secret {settings.secret} names another user than {settings.url}: remove the user from the URL"
        )
    server = url.netloc.rpartition("@")[2]
    (home / "login").write_text(f"{url.scheme}://{quote(user, safe='')}:{quote(token, safe='')}@{server}\n")
    return {"credential.helper": shlex.join(["store", f"--file={home}/login"])}


@dataclass(frozen=True, slots=True)
class Remote:
    settings: GitSettings
    home: Path
    login: Mapping[str, str]
    """The git options that provide the credentials."""

    @property
    def host_keys(self) -> str:
        file = self.home / "known_hosts"
        return file.read_text(errors="replace") if file.exists() else ""

    async def head(self) -> Head:
        """Ask the server for the commit of the ref. A branch is preferred to a tag of the same name."""
        ref = self.settings.ref or "HEAD"
        pinned = COMMIT.fullmatch(ref)
        names = (
            [ref] if ref == "HEAD" or ref.startswith("refs/") else [f"refs/heads/{ref}", f"refs/tags/{ref}"]
        )
        patterns = (*names, *(f"{name}^{{}}" for name in names))
        listing = await self._git("ls-remote", "--", self.settings.url, *patterns, timeout=LIST_TIMEOUT)
        if pinned:
            return Head(ref, ref)
        commits = {name: id for id, _, name in (line.partition("\t") for line in listing.splitlines())}
        for name in names:
            if name in commits:
                return Head(name, commits.get(f"{name}^{{}}", commits[name]))
        wanted = f"branch or tag {ref}" if self.settings.ref else "default branch"
        raise GitFailed(f"{self.settings.url} has no {wanted}: choose one with --ref")

    async def fetch(self, head: Head, directory: Path) -> tuple[str, str]:
        """Fetch the ref into a new repository. Returns the commit's id and its subject line. The commit may be newer
        than the one in `head`, if someone has pushed since."""
        await self._git("init", "--quiet", "--bare", "--template=", str(directory))
        source = ("--quiet", "--no-tags", "--", self.settings.url, head.ref)
        try:
            await self._git("fetch", "--depth=1", *source, inside=directory)
        except GitFailed:  # a server of static files cannot send a shallow history
            await self._git("fetch", *source, inside=directory)
        shown = await self._git(
            "log", "-1", "--format=%H %<(200,trunc)%s", "FETCH_HEAD", "--", inside=directory
        )
        commit, _, subject = shown.strip().partition(" ")
        return commit, subject

    async def author(self, commit: str, repository: Path) -> str:
        """Return the name of a fetched commit's author."""
        return (
            await self._git("log", "-1", "--format=%<(100,trunc)%an", commit, "--", inside=repository)
        ).strip()

    async def check_out(self, commit: str, repository: Path, directory: Path) -> None:
        """Write the commit's files to a new directory. Raises Invalid if they exceed the size limits."""
        refusal = Invalid(f"the commit has more than {MAX_FILES} files or {MAX_BYTES >> 20} MiB")
        try:
            listing = await self._git("ls-tree", "-rtl", commit, inside=repository, max_bytes=MAX_FILES * 256)
        except child_process.TooMuchOutput:
            raise refusal from None
        if listing.count("\n") > MAX_FILES or await asyncio.to_thread(_total_size, listing) > MAX_BYTES:
            raise refusal
        directory.mkdir()
        await self._git(f"--work-tree={directory}", "read-tree", "--reset", "-u", commit, inside=repository)

    async def _git(
        self,
        *arguments: str,
        inside: Path | None = None,
        timeout: float = FETCH_TIMEOUT,
        max_bytes: int = 1 << 20,
    ) -> str:
        environment = {
            **{name: os.environ[name] for name in _INHERITED if name in os.environ},
            "HOME": str(self.home),
            "GIT_DIR": str(inside or self.home / "none"),
            "GIT_CONFIG_NOSYSTEM": "1",
            "GIT_TERMINAL_PROMPT": "0",
            "GIT_ALLOW_PROTOCOL": ":".join(PROTOCOLS),
        }
        settings = {**self.login, "fetch.unpackLimit": "1", "gc.auto": "0", "maintenance.auto": "false"}
        options = (word for name, value in settings.items() for word in ("-c", f"{name}={value}"))
        command = ("prlimit", f"--fsize={MAX_BYTES}", "git", *options, *arguments)
        try:
            done = await child_process.run(
                command, timeout=timeout, environment=environment, max_bytes=max_bytes
            )
        except TimeoutError:
            raise GitFailed(f"{self.settings.url} did not answer within {timeout:g} s") from None
        if done.code:
            stderr = " ".join("".join(c if c.isprintable() else " " for c in done.errors).split())[-500:]
            hint = (
                "" if self.settings.secret else ". If it is private, pass its credentials with --git-secret"
            )
            raise GitFailed(
                f"cannot read {self.settings.url}: {stderr.removeprefix('fatal: ').rstrip('.')}{hint}"
            )
        return done.output.decode(errors="replace")


def _total_size(listing: str) -> int:
    """Add up the sizes in the output of `git ls-tree -l`. Directories and submodules have none."""
    sizes = (line.split(maxsplit=4)[3] for line in listing.split("\n") if line)
    return sum(int(size) for size in sizes if size.isdecimal())
