"""Finds the passwords that a container's Redis may have. Blocking.

The server overwrites its own command line and environment, so the search starts from the task's spec and its image."""

import posixpath
import re
import shlex
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from node_agent.interfaces import ImageConfig
from node_agent.storage import confined
from pyswarm.rules.data.versions import read_variables
from pyswarm.specs import ContainerSpec

MAX_FILES, MAX_FILE_SIZE, MAX_LOGINS = 32, 256 * 1024, 64
_FILE_NAME = re.compile(r"[\w.-]*(?:/[\w.-]+)+|[\w.-]+\.(?:conf|acl|sh)\b")

type Login = tuple[str, ...]
"""The arguments of AUTH: a password, or a user and a password."""


def list_logins(root: Path, container: ContainerSpec, image: ImageConfig) -> list[Login]:
    """Return the logins to try, the likeliest first. `root` is the container's root directory."""
    command = [*(container.command or image.entrypoint), *(container.args or image.cmd)]
    variables = read_variables((*image.env, *container.env))
    values = [variables[name] for name in sorted(variables, key=lambda name: "PASS" not in name.upper())]
    secrets = [posixpath.join("/run/secrets", secret.target) for secret in container.secrets]
    directory = container.dir or image.working_dir
    files = _read_named(root, directory, [*command, *secrets, *values])
    # A script names a configuration file, and that includes others.
    included = _read_named(root, directory, files)
    included += _read_named(root, directory, included)
    stated = [_list_stated(_split(text)) for text in (*command, *values, *files, *included)]
    logins = [*_list_stated(command), *(login for each in stated for login in each)]
    # A script may pass on any variable or secret.
    logins += [(text,) for text in (*files, *values) if text and "\n" not in text]
    return list(dict.fromkeys(logins))[:MAX_LOGINS]


def _list_stated(words: Iterable[str]) -> Iterator[Login]:
    """Yield the logins in settings such as `requirepass secret` and `user app on >secret`."""
    user = "default"
    for setting, value in pairwise(words):
        if setting.removeprefix("--") == "requirepass":
            yield (value,)
        elif setting.removeprefix("--") == "user":
            user = value
        elif value.startswith(">"):
            yield user, value.removeprefix(">")


def _split(text: str) -> list[str]:
    try:
        return shlex.split(text)
    except ValueError:  # an unmatched quote
        return text.split()


def _read_named(root: Path, directory: str, texts: Iterable[str]) -> list[str]:
    """Return the contents of the text files that these texts name. Longer ones lose their comments."""
    contents: list[str] = []
    for name in list(dict.fromkeys(name for text in texts for name in _FILE_NAME.findall(text)))[:MAX_FILES]:
        with (
            suppress(OSError, UnicodeDecodeError),
            confined.path_in_root(root, posixpath.join(directory, name), symlinks=False) as path,
            confined.open_regular(path) as file,
        ):
            lines = file.read(MAX_FILE_SIZE).decode().strip().splitlines()
            contents.append("\n".join(line for line in lines if len(lines) == 1 or not line.startswith("#")))
    return contents
