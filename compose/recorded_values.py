"""Reads and rewrites the variables in the files that a stack's revision has recorded. Does no I/O."""

import posixpath
from collections.abc import Mapping
from contextlib import suppress

from compose import dotenv
from compose.errors import ComposeErrors
from compose.read import decode
from pyswarm import sops
from pyswarm.api import SourceFile, StackSources


def values_in(sources: StackSources) -> dict[str, str]:
    """Return the variables with which a revision's files were interpolated. Encrypted ones have a mark as value."""
    files = {file.name: file for file in sources.files}
    # A `.env` elsewhere may be only a service's `env_file`, unless an included Compose file is beside it.
    directories = [posixpath.dirname(name) for name in files if name.endswith((".yml", ".yaml"))]
    defaults = [
        posixpath.normpath(posixpath.join(path, ".env")) for path in (*directories, sources.directory)
    ]
    values: dict[str, str] = {}
    for name in sources.env_files or defaults:
        if name in files:
            values |= parse_env_file(files[name], {**values, **sources.variables})
            values |= dict.fromkeys(sops.encrypted_names(sops.text_of(files[name].data)), sops.MARK)
    return {**values, **sources.variables}


def parse_env_file(file: SourceFile, environment: Mapping[str, str]) -> dict[str, str]:
    with suppress(ComposeErrors):  # the loader reports this if the project uses the file
        return dotenv.parse(decode(file.data, file.name), environment.get)
    return {}


def render_env_file(values: Mapping[str, str]) -> bytes:
    return dotenv.render(values).encode(errors="surrogateescape")
