"""The table of database engines, and of other servers whose files need the same care."""

import re
from dataclasses import dataclass
from typing import NamedTuple

from pyswarm.objects import DatabaseFiles

_NUMBER = rb"(\d{1,4}(?:\.\d{1,4}){0,2})"


class VersionMark(NamedTuple):
    """A place near the start of a file where an engine notes its version."""

    file: str
    """A path below the data directory. Its last part may have wildcards: then the last such name counts."""
    prefix: bytes
    """A regular expression for what comes just before the version."""

    def read(self, head: bytes) -> list[str]:
        """Return the versions in a file's first bytes."""
        return [number.decode() for number in re.findall(self.prefix + _NUMBER, head, re.DOTALL)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Engine:
    name: str
    """As `DatabaseFiles.engine` stores it."""
    title: str
    port: int | None = None
    programs: tuple[str, ...] = ()
    """The names of its server's program."""
    files: tuple[str, ...] = ()
    """Names that only its data directory has."""
    top_files: tuple[str, ...] = ()
    """Names that count only at the top of a mount: further down, they are more likely backups."""
    marks: tuple[VersionMark, ...] = ()
    """The files' version is the highest that any of these states."""


POSTGRESQL = Engine(
    name="postgresql",
    title="PostgreSQL",
    port=5432,
    programs=("postgres",),
    files=("PG_VERSION",),
    marks=(VersionMark("PG_VERSION", b"^"),),
)
MARIADB = Engine(
    name="mariadb",
    title="MariaDB",
    programs=("mariadbd",),
    files=("aria_log_control",),
    marks=(VersionMark("*_upgrade_info", b"^"), VersionMark("ib_logfile0", b"^.{16}MariaDB ")),
)
MYSQL = Engine(
    name="mysql",
    title="MySQL",
    port=3306,
    programs=("mysqld",),
    files=("ibdata1",),
    marks=(
        VersionMark("mysql_upgrade_history", b'"version": ?"'),
        VersionMark("mysql_upgrade_info", b"^"),
        VersionMark("#innodb_redo/#ib_redo*[0-9]", b"^.{16}MySQL "),
        VersionMark("ib_logfile0", b"^.{16}MySQL "),
    ),
)
MONGODB = Engine(
    name="mongodb",
    title="MongoDB",
    port=27017,
    programs=("mongod",),
    files=("WiredTiger",),
    # Each run of the server begins a file of diagnostics with its `buildInfo`, in BSON.
    marks=(VersionMark("diagnostic.data/metrics.2*", b"^.*?buildInfo\0.*?\2version\0.{4}"),),
)
REDIS = Engine(
    name="redis",
    title="Redis",
    port=6379,
    programs=("redis-server", "keydb-server"),
    files=("appendonlydir",),
    top_files=("dump.rdb", "appendonly.aof"),
    marks=(
        VersionMark("dump.rdb", b"^.{10}\tredis-ver."),
        VersionMark("appendonlydir/*.rdb", b"^.{10}\tredis-ver."),
    ),
)
VALKEY = Engine(
    name="valkey",
    title="Valkey",
    programs=("valkey-server",),
    files=REDIS.files,
    top_files=REDIS.top_files,
    marks=(
        VersionMark("dump.rdb", b"^.{10}\nvalkey-ver."),
        VersionMark("appendonlydir/*.rdb", b"^.{10}\nvalkey-ver."),
    ),
)
SQLITE = Engine(name="sqlite", title="SQLite")
"""A library, not a server: its files belong to an app, have any name, and stay readable by every version."""
SQLITE_MAGIC = b"SQLite format 3\0"
EMBEDDED = Engine(name="embedded", title="an embedded database")
"""Any other library's files, known only by one of the `DATABASE_SUFFIXES`."""

ENGINES = (
    POSTGRESQL,
    MARIADB,
    MYSQL,
    MONGODB,
    REDIS,
    VALKEY,
    SQLITE,
    Engine(name="elasticsearch", title="Elasticsearch", port=9200, files=("node.lock",)),
    Engine(name="minio", title="MinIO", files=(".minio.sys",)),
    Engine(name="rabbitmq", title="RabbitMQ", files=("mnesia",)),
    Engine(name="sqlserver", title="SQL Server", port=1433, files=("master.mdf",)),
    Engine(name="oracle", title="Oracle Database", port=1521),
    Engine(name="etcd", title="etcd", port=2379),
    Engine(name="couchdb", title="CouchDB", port=5984, files=("_dbs.couch",)),
    Engine(name="pgbouncer", title="PgBouncer", port=6432),
    Engine(name="neo4j", title="Neo4j", port=7687, files=("neostore",)),
    Engine(name="influxdb", title="InfluxDB", port=8086, files=("influxd.bolt",)),
    Engine(name="cassandra", title="Cassandra", port=9042),
    Engine(name="memcached", title="Memcached", port=11211),
    Engine(name="cockroachdb", title="CockroachDB", port=26257, files=("cockroach.advertise-addr",)),
    Engine(name="clickhouse", title="ClickHouse", files=("format_schemas",)),
)
"""Where several rows have the same files, the first one with a version counts, or else the first."""
DATABASE_SUFFIXES = (
    *(".db", ".db3", ".sqlite", ".sqlite3"),
    *(".duckdb", ".bolt", ".ldb", ".sst", ".rdb", ".aof", ".ibd", ".mdb", ".mdf", ".couch"),
)
"""The endings of single files that are a database, or part of one."""
CACHE_ENGINES = (REDIS.name, VALKEY.name)
"""These write their files even where they are only a cache, and are made to start without them."""
SAVING_AT_EXIT = (*REDIS.programs, *VALKEY.programs, "mosquitto")
"""Programs that keep their data in memory, hold no file, and may write their first one only when they exit."""
BY_NAME = {engine.name: engine for engine in ENGINES}
BY_PORT = {engine.port: engine for engine in ENGINES if engine.port}
SERVER_FILES = frozenset(name for engine in ENGINES for name in engine.files)
SERVER_PROGRAMS = frozenset(program for engine in ENGINES for program in engine.programs)


def is_server(database: DatabaseFiles | None) -> bool:
    """Return whether these are a server's files: two processes must not open them, and a new version may convert
    them."""
    return database is not None and database.engine not in (SQLITE.name, EMBEDDED.name)


def describe(database: DatabaseFiles) -> str:
    """Return the engine and version for display, such as `PostgreSQL 16`."""
    engine = BY_NAME.get(database.engine)
    return f"{engine.title} {database.version}".strip() if engine else "a database"


def version_numbers(version: str) -> tuple[int, ...]:
    """Return a key that orders the versions of `DatabaseFiles`."""
    return tuple(int(part) for part in version.split(".") if part.isdecimal())
