"""Checks the settings of a deploy from git. Does no I/O."""

import math
import re
import shlex
from urllib.parse import urlsplit

from pyswarm.errors import Invalid
from pyswarm.objects import GitSettings

PROTOCOLS = ("https", "http", "ssh", "git")
"""The allowed git transports. The others, such as `file` and `ext`, read the manager's files or run commands."""
MIN_POLL = 1.0
MAX_TEXT = 2048
COMMIT = re.compile(r"[0-9a-f]{40}")
_HOST = re.compile(r"[A-Za-z0-9_][\w.-]*|[0-9a-fA-F:.]+")
_SCP = re.compile(r"\w[\w.-]*@\w[\w.-]*:[^-:].*")
_BAD_REF = re.compile(r"^[-/+]|[\s~^:?*\[\\]|\.\.|@\{|//|[/.]$")


def uses_ssh(url: str) -> bool:
    return url.startswith("ssh://") or "://" not in url


def describe_connection(stack: str, settings: GitSettings) -> str:
    """Return the command that connects a stack with these settings."""
    values = {
        "--git": [settings.url],
        "--ref": [settings.ref],
        "--path": [settings.path],
        "-c": settings.files,
        "--profile": settings.profiles,
        "--git-secret": [settings.secret],
        "--previews": settings.previews,
        "--timeout": [f"{settings.timeout:.0f}s"] if settings.timeout else [],
    }
    switches = {
        "--follow": settings.follow,
        "--prune": settings.prune,
        "--privileged": settings.privileged,
        "--rehearse": settings.rehearse,
    }
    options = [word for option, texts in values.items() for text in texts if text for word in (option, text)]
    options += [option for option, is_on in switches.items() if is_on]
    name = ["-p", stack] if settings.compose_defaults else [stack]
    return shlex.join(["pyswarm", "stack", "deploy", *options, *name])


def check_settings(settings: GitSettings) -> None:
    """Raise Invalid for settings that cannot work, or that lead outside the repository."""
    texts = (settings.url, settings.ref, settings.path, settings.secret, *settings.files, *settings.profiles)
    texts += settings.previews
    if sum(map(len, texts)) > MAX_TEXT or not all(text.isprintable() for text in texts):
        raise Invalid(
            f"the git URL, ref, paths, secret name, profiles and patterns must be printable text, "
            f"and at most {MAX_TEXT} characters in total"
        )
    _check_url(settings.url, has_secret=bool(settings.secret))
    if uses_ssh(settings.url) and not settings.secret:
        raise Invalid(
            f"{settings.url} needs an SSH key: store a deploy key with `pyswarm secret create NAME FILE`, and pass "
            "--git-secret NAME"
        )
    if _BAD_REF.search(settings.ref):
        raise Invalid(f"{settings.ref!r} is not a branch, a tag or a full commit id")
    for path in (settings.path, *settings.files):
        if path.startswith("/") or path == "-" or ".." in path.split("/"):
            raise Invalid(f"{path!r} is not a path in the repository: use a relative path without `..`")
    if settings.previews and not (settings.follow and all(settings.previews)):
        raise Invalid("--previews needs --follow, and a pattern for branches, such as 'feature/*'")
    if settings.poll and not MIN_POLL <= settings.poll < math.inf:
        raise Invalid(f"--poll must be at least {MIN_POLL:g}s, or 0 to rely on the webhook")


def _check_url(url: str, *, has_secret: bool) -> None:
    if "://" not in url and _SCP.fullmatch(url):
        return
    try:
        parts = urlsplit(url)
        valid = url.startswith(tuple(f"{each}://" for each in PROTOCOLS)) and parts.port != 0
    except ValueError:
        parts, valid = urlsplit(""), False
    # Without a secret, the user name can only be a token.
    if parts.password is not None or (parts.username and parts.scheme != "ssh" and not has_secret):
        raise Invalid(
            "the repository's URL contains credentials, which everyone who can view the stack would see: put "
            "USER:TOKEN in a secret, and pass --git-secret NAME"
        )
    if not valid or not _HOST.fullmatch(parts.hostname or "") or parts.netloc.startswith("-"):
        raise Invalid(
            f"{url!r} is not the URL of a git server: use https://HOST/PATH, http://, git://, ssh:// or "
            "USER@HOST:PATH. The managers do not read repositories from their own disks"
        )
