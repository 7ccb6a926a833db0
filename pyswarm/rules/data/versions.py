"""Tells which database server an image runs, and whether that server can open a database's files."""

import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum

from pyswarm.errors import Invalid
from pyswarm.images import references
from pyswarm.objects import DatabaseFiles
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.rules.data.engines import MARIADB, MONGODB, MYSQL, POSTGRESQL, REDIS, VALKEY, Engine, describe
from pyswarm.rules.secrets.values import HIDDEN
from pyswarm.specs import TaskSpec

Series = tuple[int, ...]
"""The leading numbers of a version that decide the format of the files: (16,) or (8, 4)."""


@dataclass(frozen=True, slots=True)
class Server:
    engine: str
    """An `Engine.name`."""
    version: str
    """As exact as the image states it: `8` stands for the newest 8.x."""

    def __str__(self) -> str:
        return describe(DatabaseFiles(engine=self.engine, version=self.version))


class Mismatch(Enum):
    NEEDS_CONVERSION = "needs conversion"
    """The server is newer, and does not convert the files itself."""
    SKIPS_SERIES = "skips series"
    """The server is newer, and the vendor requires a version in between."""
    DOWNGRADE = "downgrade"
    OTHER_ENGINE = "other engine"
    """The server is a fork of the files' engine, and their formats have diverged."""
    OTHER_DIRECTORY = "other directory"
    """The server could open the files, but looks for them elsewhere."""


@dataclass(frozen=True, slots=True)
class Obstacle:
    mismatch: Mismatch
    next_version: str | None = None
    """With SKIPS_SERIES, the version that must open the files next."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Images:
    """How an engine's images state their version."""

    engine: Engine
    variables: tuple[str, ...]
    """Set by the official image, and so by every image that is built from it."""
    names: tuple[str, ...]
    """The last part of the repositories whose tags start with the server's version."""


_IMAGES = (
    _Images(
        engine=POSTGRESQL,
        variables=("PG_MAJOR",),
        names=("postgres", "postgresql", "postgresql-repmgr", "postgis", "pgrouting"),
    ),
    # MariaDB comes first, because its images have also set MySQL's variables.
    _Images(engine=MARIADB, variables=("MARIADB_VERSION",), names=("mariadb", "mariadb-galera")),
    _Images(
        engine=MYSQL,
        variables=("MYSQL_VERSION", "MYSQL_MAJOR"),
        names=("mysql", "mysql-server", "percona", "percona-server"),
    ),
    _Images(
        engine=MONGODB,
        variables=("MONGO_VERSION", "MONGO_MAJOR"),
        names=("mongo", "mongodb", "mongodb-community-server", "percona-server-mongodb"),
    ),
    _Images(engine=VALKEY, variables=("VALKEY_VERSION",), names=("valkey",)),
    _Images(engine=REDIS, variables=("REDIS_VERSION",), names=("redis",)),
)
READ_VARIABLES = frozenset(
    {"PGDATA", "PG_VERSION", *(name for images in _IMAGES for name in images.variables)}
)
_OLDEST_MAJOR: Mapping[str, int] = {
    POSTGRESQL.name: 9,
    MARIADB.name: 5,
    MYSQL.name: 5,
    MONGODB.name: 3,
    VALKEY.name: 7,
    REDIS.name: 3,
}
"""A tag with a lower number, as in `team/postgres:1.2`, is the version of a user's own image."""
_DATA_DIRECTORIES: Mapping[str, tuple[str, ...]] = {
    POSTGRESQL.name: ("/var/lib/postgresql", "/var/lib/postgresql/data", "/bitnami/postgresql"),
    MARIADB.name: ("/var/lib/mysql", "/bitnami/mariadb"),
    MYSQL.name: ("/var/lib/mysql", "/bitnami/mysql"),
    MONGODB.name: ("/data/db", "/bitnami/mongodb"),
    VALKEY.name: ("/data", "/bitnami/valkey/data"),
    REDIS.name: ("/data", "/bitnami/redis/data"),
}
"""The volumes of the official images, and of Bitnami's."""
_MAX_VARIABLE = 200
_POSTGRESQL_EXTENSIONS = (
    "pgvector",
    "timescaledb",
    "timescaledb-ha",
    "pgvecto-rs",
    "vchord-postgres",
    "paradedb",
)
"""Their tags start with the extension's version, and name the server's as in `0.8.0-pg17`."""
_CONVERTING_IMAGES = ("pgautoupgrade", "postgres-upgrade")
"""They are built from the official image, but convert older files when they start."""
_IDLE_PROGRAMS = ("sleep", "tail", "cron", "crond")
"""A service that runs one of these has a database's image only for its tools."""

_VERSION = re.compile(r"(?:\d:)?(\d{1,2}(?:\.\d{1,3}){0,2})(?!\d)")
"""The start of a tag, or of a package's version with its epoch. A date or a build number does not match."""
_NAMES_DIRECTORY = re.compile(r"\s-D|^-D|data.directory|config.file|PGDATA")
"""In a command, these can overrule the variable PGDATA."""
_POSTGRESQL_IN_TAG = re.compile(r"(?:^|-)pg(\d{2})(?!\d)")

_REQUIRED_SERIES: Mapping[str, Sequence[Series]] = {
    # "Upgrade Paths" in MySQL's manual: no bugfix or LTS series can be skipped.
    MYSQL.name: ((5, 5), (5, 6), (5, 7), (8, 0), (8, 4), (9, 7)),
    # "Upgrade a Standalone" in MongoDB's release notes: each major release in turn.
    MONGODB.name: (
        (3, 0),
        (3, 2),
        (3, 4),
        (3, 6),
        (4, 0),
        (4, 2),
        (4, 4),
        (5, 0),
        (6, 0),
        (7, 0),
        (8, 0),
        (9, 0),
    ),
}
_NEWEST_MINOR: Mapping[str, Mapping[int, int]] = {
    MYSQL.name: {5: 7, 8: 4, 9: 7},
    MARIADB.name: {5: 5, 10: 11, 11: 8},
    MONGODB.name: {3: 6, 4: 4, 8: 3},
    REDIS.name: {3: 2, 6: 2, 7: 4, 8: 12},
    VALKEY.name: {7: 2, 8: 1},
}
"""The series that a tag such as `mysql:8` stands for."""
_RDB_FORMATS: Mapping[str, Mapping[Series, int]] = {
    REDIS.name: {
        (3, 2): 7,
        (4, 0): 8,
        (5, 0): 9,
        (7, 0): 10,
        (7, 2): 11,
        (7, 4): 12,
        (8, 6): 13,
        (8, 8): 14,
        (8, 10): 15,
        (8, 12): 17,
    },
    VALKEY.name: {(7, 2): 11, (9, 0): 80},
}
"""`RDB_VERSION` in `rdb.h`, by the series that introduced it."""
_LAST_SHARED_RDB_FORMAT = 11
_FIRST_MONGODB_MINOR = (8, 1)
"""From here on, a minor release's files open only with the next release, whether that is a minor or a major one."""


def select_variables(image_env: Iterable[str]) -> tuple[str, ...]:
    """Return those of an image's variables that this module reads, for `TaskSpec.image_env`."""
    values = read_variables(image_env)
    entries = (f"{name}={values[name]}" for name in sorted(READ_VARIABLES & values.keys()))
    return tuple(entry for entry in entries if len(entry) <= _MAX_VARIABLE and entry.isprintable())


def read_variables(env: Iterable[str]) -> dict[str, str]:
    return {name: value for name, _, value in (entry.partition("=") for entry in env)}


def server_of(task: TaskSpec) -> Server | None:
    """Return the server that a task's image runs, or None if that is unknown."""
    if task.built_image:  # its tag is the user's own version
        return _find_in_variables(task.image_env)
    return find_server(task.container.image, task.image_env)


def runs_no_server(task: TaskSpec) -> bool:
    """Any other command may be a script that starts the server."""
    words = (*(task.container.command or ()), *(task.container.args or ()))
    return bool(words) and posixpath.basename(words[0]) in _IDLE_PROGRAMS


def find_data_directory(task: TaskSpec) -> str | None:
    """Return where a task's PostgreSQL server looks for its files, or None if that is unknown."""
    container = task.container
    words = " ".join((*(container.command or ()), *(container.args or ())))
    if _NAMES_DIRECTORY.search(words) or HIDDEN in words:
        return None
    if directory := read_variables((*task.image_env, *container.env)).get("PGDATA"):
        return clean_path(directory)
    server = server_of(task)
    if server is None or task.built_image or references.parse(container.image).path != "library/postgres":
        return None
    return official_directory(int(server.version.partition(".")[0]))


def list_data_directories(task: TaskSpec) -> tuple[str, ...]:
    """Return the paths at which a mount usually holds the files of the task's server, if it runs a known one."""
    server = server_of(task)
    return _DATA_DIRECTORIES[server.engine] if server else ()


def official_directory(major: int) -> str:
    """Return where the official image of this PostgreSQL version keeps its files."""
    return f"/var/lib/postgresql/{major}/docker" if major >= 18 else "/var/lib/postgresql/data"


def find_server(image: str, image_env: Iterable[str] = ()) -> Server | None:
    """Return the server that an image runs, or None if that is unknown.

    `image_env` has the image's own variables as `NAME=value`, if the caller knows them. They outrank the tag."""
    try:
        reference = references.parse(image)
    except Invalid:
        return None
    name = reference.path.rpartition("/")[2]
    if name in _CONVERTING_IMAGES:
        return None
    return _find_in_variables(image_env) or _read_tag(name, reference.tag)


def _find_in_variables(image_env: Iterable[str]) -> Server | None:
    values = read_variables(image_env)
    for images in _IMAGES:
        for name in images.variables:
            if match := _VERSION.match(values.get(name, "")):
                return Server(images.engine.name, match[1])
    return None


def _read_tag(name: str, tag: str) -> Server | None:
    if name in _POSTGRESQL_EXTENSIONS:
        match = _POSTGRESQL_IN_TAG.search(tag)
        return Server(POSTGRESQL.name, match[1]) if match else None
    for images in _IMAGES:
        if name in images.names and (match := _VERSION.match(tag)):
            is_own_version = int(match[1].partition(".")[0]) < _OLDEST_MAJOR[images.engine.name]
            return None if is_own_version else Server(images.engine.name, match[1])
    return None


def series_of(engine: str, version: str) -> Series | None:
    """Return the series of a version, or None if the text is no version."""
    match = _VERSION.match(version)
    if match is None:
        return None
    major, *rest = map(int, match[1].split("."))
    if engine == POSTGRESQL.name:
        return (major,) if major >= 10 else (major, rest[0] if rest else 6)
    return (major, rest[0] if rest else _NEWEST_MINOR.get(engine, {}).get(major, 0))


def is_same_family(engine: str, other: str) -> bool:
    """Return whether a server of one engine would try to open the files of the other."""
    return engine == other or {engine, other} in ({MYSQL.name, MARIADB.name}, {REDIS.name, VALKEY.name})


def find_obstacle(files: DatabaseFiles, server: Server) -> Obstacle | None:
    """Return why the server cannot open the files. None if it can, if they are not its kind, or if that is unknown."""
    if not is_same_family(files.engine, server.engine):
        return None
    old, new = series_of(files.engine, files.version), series_of(server.engine, server.version)
    if files.engine == MARIADB.name and server.engine == MYSQL.name:
        return Obstacle(Mismatch.OTHER_ENGINE)
    if old is None or new is None:
        return None
    if files.engine == server.engine and "." not in server.version and old[0] == new[0]:
        new = max(old, new)  # the tag has moved past the newest series that this release knows
    if files.engine in _RDB_FORMATS:
        return _compare_rdb_formats(files.engine, old, server.engine, new)
    if files.engine != server.engine:
        # MariaDB opens the files of MySQL up to 5.7, but not the data dictionary that came with 8.0.
        return Obstacle(Mismatch.OTHER_ENGINE) if old >= (8, 0) else None
    return _compare_series(files.engine, old, new)


def _compare_series(engine: str, old: Series, new: Series) -> Obstacle | None:
    if new < old:
        return Obstacle(Mismatch.DOWNGRADE)
    if new > old and engine == POSTGRESQL.name:
        return Obstacle(Mismatch.NEEDS_CONVERSION)
    for required in (*_find_next_minor(engine, old, new), *_REQUIRED_SERIES.get(engine, ())):
        if old < required < new:
            return Obstacle(Mismatch.SKIPS_SERIES, ".".join(map(str, required)))
    return None


def _find_next_minor(engine: str, old: Series, new: Series) -> list[Series]:
    """Return the release that follows a minor release of MongoDB, if that is known to be another minor one."""
    if engine != MONGODB.name or old < _FIRST_MONGODB_MINOR or old[1] == 0:
        return []
    has_successor = new[0] == old[0] or old[1] < _NEWEST_MINOR[engine].get(old[0], 0)
    return [(old[0], old[1] + 1)] if has_successor else []


def _compare_rdb_formats(old_engine: str, old: Series, new_engine: str, new: Series) -> Obstacle | None:
    written, understood = _rdb_format(old_engine, old), _rdb_format(new_engine, new)
    if old_engine != new_engine and written > _LAST_SHARED_RDB_FORMAT:
        return Obstacle(Mismatch.OTHER_ENGINE)
    # A series after the table's last may have a newer format too.
    may_be_newer = old > max(_RDB_FORMATS[old_engine]) and new < old
    return Obstacle(Mismatch.DOWNGRADE) if written > understood or may_be_newer else None


def _rdb_format(engine: str, series: Series) -> int:
    return max((number for since, number in _RDB_FORMATS[engine].items() if since <= series), default=0)
