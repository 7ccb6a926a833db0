"""Reads a remote repository with the git program, isolated from the manager's own git configuration and credentials."""

import asyncio
import os
import re
import shlex
import shutil
import tempfile
from collections.abc import Generator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_ssh_private_key

from manager.core import child_process
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.objects import GitSettings
from pyswarm.plumbing import user_text
from pyswarm.plumbing.printable import one_line
from pyswarm.rules.stacks.git import COMMIT, PROTOCOLS, uses_ssh
from pyswarm.transport import node_proxy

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
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)
_FINGERPRINT = re.compile(r"SHA256:[A-Za-z0-9+/]{43}")
_UNTRUSTED = re.compile(r"certificate verification failed|SSL certificate problem", re.IGNORECASE)
"""Matches curl's error for a certificate that it does not trust, with GnuTLS and with OpenSSL."""
_AT_PROXY = re.compile(r"CONNECT tunnel failed|from proxy after CONNECT|resolve proxy|error: 407")
"""Matches curl's errors for an HTTP proxy that refuses a request or has an unknown name."""
_NEEDS_LOGIN = re.compile(
    r"could not read (Username|Password)|Authentication failed|not found|error: 40[134]", re.IGNORECASE
)
"""Matches the errors for a private repository. Some servers deny that it exists."""
_MAX_CAUSE = 500
_MAX_LISTING = 16 << 20
"""Enough for the names of 100,000 branches."""


class GitFailed(PyswarmError):
    """The repository could not be read. A later attempt may succeed."""


@dataclass(frozen=True, slots=True)
class Head:
    """A branch or tag on the server, and its commit."""

    ref: str
    """The ref's full name."""
    commit: str


@contextmanager
def opened(
    settings: GitSettings, credentials: bytes, host_keys: str, private: Path, stack: str = "STACK"
) -> Generator[Remote]:
    """Yield the repository, with its credentials in temporary files below `private`. Raises Invalid if the credentials
    do not suit the URL, such as a token for an SSH URL. `stack` is named in the advice of errors."""
    if shutil.which("git") is None:
        raise GitFailed("git is not installed on the leader: run `pyswarm setup` on every manager")
    private.mkdir(mode=0o700, parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=private) as home:
        text = user_text.decode(credentials, f"secret {settings.secret}").replace("\r\n", "\n").strip()
        login = (
            _ssh(settings, text, host_keys, Path(home))
            if uses_ssh(settings.url)
            else _http(settings, text, Path(home))
        )
        pinned = bool(_KEY.sub("", text).strip())
        yield Remote(settings, Path(home), login, _host_key_advice(settings, stack, pinned=pinned))


def _ssh(settings: GitSettings, text: str, host_keys: str, home: Path) -> Mapping[str, str]:
    """Return the git configuration for reaching a repository over SSH.

    `text` holds the private key, optionally followed by `known_hosts` lines. If there are such lines, only those host
    keys are accepted. Otherwise the server's key is trusted on first use.
    """
    key = _KEY.search(text)
    if key is None:
        raise Invalid(f"secret {settings.secret} has no SSH private key, which {settings.url} needs")
    if _has_passphrase(key.group()):
        raise Invalid(
            f"the SSH key in secret {settings.secret} has a passphrase, which the managers cannot enter: remove it "
            "from a copy of the key with `ssh-keygen -p -N '' -f FILE`, and create the secret again"
        )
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


def _has_passphrase(key: str) -> bool:
    if re.search(r"BEGIN ENCRYPTED|Proc-Type: 4,ENCRYPTED", key):
        return True
    with suppress(ValueError, UnsupportedAlgorithm):  # ssh reads more formats, and reports a damaged key
        try:
            load_ssh_private_key(key.encode(), password=None, unsafe_skip_rsa_key_validation=True)
        except TypeError:
            return True
    return False


def _host_key_advice(settings: GitSettings, stack: str, *, pinned: bool) -> str:
    """Return how to accept a new host key. A `pinned` key is in the secret; any other was remembered."""
    if pinned:
        return (
            f"put its `known_hosts` line after the private key in FILE, and run `pyswarm secret rm {settings.secret}` "
            f"and `pyswarm secret create {settings.secret} FILE`"
        )
    return (
        f"run `pyswarm stack git disconnect {stack}`, which leaves the services running, and connect again with "
        "`pyswarm stack deploy --git` and all its options"
    )


def _http(settings: GitSettings, text: str, home: Path) -> Mapping[str, str]:
    """Return the git configuration for reaching a repository over HTTP. `text` holds a token, the PEM certificates of
    the authorities to trust, or both."""
    certificates = _CERTIFICATE.findall(text)
    if not certificates:
        return _token_login(settings, text, home)
    (home / "ca.pem").write_text("\n".join((*certificates, "")))
    token = _CERTIFICATE.sub("", text).strip()
    return {"http.sslCAInfo": f"{home}/ca.pem", **(_token_login(settings, token, home) if token else {})}


def _token_login(settings: GitSettings, text: str, home: Path) -> Mapping[str, str]:
    """Return git's settings for HTTP authentication. They use git's credential store, which gives the token only to the
    URL's own server, so a redirect cannot leak it."""
    if not settings.secret:
        return {}
    if not text or "\n" in text:
        raise Invalid(f"secret {settings.secret} must be one line, TOKEN or USER:TOKEN, for {settings.url}")
    url = urlsplit(settings.url)
    url_user = unquote(url.username or "")
    default_user = url_user or _token_user(url.hostname, text)
    user, _, token = text.partition(":") if ":" in text else (default_user, "", text)
    if url_user not in ("", user):
        raise Invalid(
            f"secret {settings.secret} names another user than {settings.url}: remove the user from the URL"
        )
    server = url.netloc.rpartition("@")[2]
    (home / "login").write_text(f"{url.scheme}://{quote(user, safe='')}:{quote(token, safe='')}@{server}\n")
    return {"credential.helper": shlex.join(["store", f"--file={home}/login"])}


def _token_user(host: str | None, token: str) -> str:
    """Return the user name for a token that has none. Bitbucket has one for an account's API tokens, which begin with
    ATAT, and another for the access tokens of repositories, projects and workspaces."""
    if host != "bitbucket.org":
        return "git"
    return "x-bitbucket-api-token-auth" if token.startswith("ATAT") else "x-token-auth"


@dataclass(frozen=True, slots=True)
class Remote:
    settings: GitSettings
    home: Path
    login: Mapping[str, str]
    """The git options that provide the credentials."""
    host_key_advice: str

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

    async def other_branches(self) -> dict[str, str]:
        """Ask the server for the commit of each branch, except the one that the settings select."""
        listing = await self._git(
            *("ls-remote", "--symref", "--", self.settings.url, "HEAD", "refs/heads/*"),
            timeout=LIST_TIMEOUT,
            max_bytes=_MAX_LISTING,
        )
        own, commits = self.settings.ref, dict[str, str]()
        for target, _, name in (line.partition("\t") for line in listing.split("\n")):
            if name == "HEAD" and target.startswith("ref: ") and own in ("", "HEAD"):
                own = target.removeprefix("ref: ")
            elif name.startswith("refs/heads/") and not target.startswith("ref: "):
                commits[name.removeprefix("refs/heads/")] = target
        if not commits:  # more likely a server that has lost its data than a team that has deleted everything
            raise GitFailed(f"{self.settings.url} has no branches")
        commits.pop(own.removeprefix("refs/heads/"), None)
        return commits

    async def sort_newest_first(self, branches: list[str], directory: Path) -> list[str]:
        """Sort branches by their last commits, which it fetches. If that fails, their order stays."""
        refs = (f"refs/heads/{name}:refs/heads/{name}" for name in branches)
        fetch = ("fetch", "--quiet", "--no-tags", "--depth=1", "--filter=tree:0", "--", self.settings.url)
        listing = ("for-each-ref", "--sort=-committerdate", "--format=%(refname:lstrip=2)")
        with suppress(GitFailed):
            await self._git("init", "--quiet", "--bare", "--template=", str(directory))
            await self._git(*fetch, *refs, inside=directory, timeout=LIST_TIMEOUT)
            return (await self._git(*listing, inside=directory)).split("\n")[:-1]
        return branches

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
            **node_proxy.current().environment(),
            "HOME": str(self.home),
            "GIT_DIR": str(inside or self.home / "none"),
            "GIT_CONFIG_NOSYSTEM": "1",
            "GIT_TERMINAL_PROMPT": "0",
            "GIT_ALLOW_PROTOCOL": ":".join(PROTOCOLS),
        }
        if "http.sslCAInfo" in self.login:
            environment.pop("GIT_SSL_CAINFO", None)  # it would override the setting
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
            raise GitFailed(f"cannot read {self.settings.url}: {self._explain(done.errors)}")
        return done.output.decode(errors="replace")

    def _explain(self, errors: str) -> str:
        """Return the cause of a failure in git's standard error, with a remedy if one is known."""
        text = one_line(errors)
        if "Host key verification failed" in text:
            shown = f" {found.group()}" if (found := _FINGERPRINT.search(text)) else ""
            return (
                f"the server's SSH host key{shown} is not the known one. Either the key has changed, or another "
                f"machine is answering. If the server's administrator confirms the key, {self.host_key_advice}"
            )
        if len(text) > _MAX_CAUSE:  # the cause is last, after any banner
            text = "... " + text[-_MAX_CAUSE:].split(" ", 1)[-1]
        cause, secret = text.removeprefix("fatal: ").rstrip("."), self.settings.secret
        if _AT_PROXY.search(text):
            return (
                f"{cause}. Check the leader's HTTP proxy (`pyswarm node update --http-proxy`), or exempt the "
                "server with `--no-proxy-add`"
            )
        if _UNTRUSTED.search(text):
            place = (
                f"add its PEM certificate to secret {secret}"
                if secret
                else "pass its PEM certificate with --git-secret"
            )
            return f"{cause}. To trust a private CA or a self-signed server, {place}"
        if _NEEDS_LOGIN.search(text) and not secret:
            return f"{cause}. If it is private, pass its credentials with --git-secret"
        if "Authentication failed" in text:
            return f"{cause}. Check the token in secret {secret}, and write it as USER:TOKEN if the server needs a name"
        return cause


def _total_size(listing: str) -> int:
    """Add up the sizes in the output of `git ls-tree -l`. Directories and submodules have none."""
    sizes = (line.split(maxsplit=4)[3] for line in listing.split("\n") if line)
    return sum(int(size) for size in sizes if size.isdecimal())
