"""Tells which C library a PostgreSQL image sorts text with. Its indexes fit only the order that built them.

musl compares bytes in every locale, and glibc follows the language. glibc 2.28 reordered common text; the changes of
later versions are too small to refuse each new Debian release for. See "Locale data changes" in PostgreSQL's wiki."""

import re

from pyswarm.images import references
from pyswarm.rules.data.engines import POSTGRESQL
from pyswarm.rules.data.versions import read_variables, runs_no_server, server_of
from pyswarm.specs import TaskSpec

MUSL, GLIBC, OLD_GLIBC = "musl", "glibc", "glibc before 2.28"

_DEBIAN_PACKAGE = re.compile(r"\.pgdg(\d+)")
"""The official Debian images have a PG_VERSION such as `17.5-1.pgdg120+1`, with the number of Debian's release."""
_OLD_DEBIAN_RELEASES = ("80", "90")
_SOURCE_RELEASE = re.compile(r"\d+(\.\d+|beta\d+|rc\d+)+")
"""The official Alpine images are compiled from a source release, and have its number as PG_VERSION."""
_BY_TAG = {
    "alpine": MUSL,
    **dict.fromkeys(("jessie", "stretch"), OLD_GLIBC),
    **dict.fromkeys(("buster", "bullseye", "bookworm", "trixie"), GLIBC),
}
_BY_REPOSITORY = {
    **dict.fromkeys(
        ("library/postgres", "postgis/postgis", "pgvector/pgvector", "timescale/timescaledb-ha"), GLIBC
    ),
    "timescale/timescaledb": MUSL,
}
"""The library of the tags that name no distribution."""
_FIRST_WITHOUT_STRETCH = 12
"""The plain tags of earlier versions may stand for Debian 9."""


def find_c_library(task: TaskSpec) -> str:
    """Return the C library of the PostgreSQL server that a task runs, or "" if it runs none or that is unknown."""
    server = server_of(task)
    if server is None or server.engine != POSTGRESQL.name or runs_no_server(task):
        return ""
    version = read_variables(task.image_env).get("PG_VERSION", "")
    if package := _DEBIAN_PACKAGE.search(version):
        return OLD_GLIBC if package[1] in _OLD_DEBIAN_RELEASES else GLIBC
    by_variable = MUSL if _SOURCE_RELEASE.fullmatch(version) else ""
    if task.built_image:  # its name is the user's own
        return by_variable
    reference = references.parse(task.container.image)
    by_tag = next((library for word, library in _BY_TAG.items() if word in reference.tag), "")
    is_recent = int(server.version.partition(".")[0]) >= _FIRST_WITHOUT_STRETCH
    by_repository = _BY_REPOSITORY.get(reference.path, "") if is_recent else ""
    return by_tag or by_variable or by_repository
