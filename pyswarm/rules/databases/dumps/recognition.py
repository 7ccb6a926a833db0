"""Tells what a file is a dump of, from its start, and whether it is whole, from its end."""

import codecs
import re
from dataclasses import dataclass
from typing import Literal

from pyswarm.errors import Invalid
from pyswarm.rules.data import engines
from pyswarm.rules.databases.dumps.framing import MAGIC, TRAILER_SIZE, DumpHeader

HEAD_SIZE = 64 * 1024
"""The bytes that `recognize` needs, if the file has them."""
TAIL_SIZE = 1024
"""The bytes at a file's end among which its tool's last comment is."""

Format = Literal["cluster", "database", "archive"]
"""`cluster` creates all databases, `database` fills the one that it is given, and `archive` is not SQL."""

_MONGODB_ARCHIVE = bytes.fromhex("6de29981")
LOADING_SQLITE = (
    "To load an SQLite dump, stop the service, and use `pyswarm run` to replace the database's file and to delete its "
    "`-wal`, `-shm` and `-journal`. `pyswarm volume backup VOLUME` saves the present data first"
)
_COMPRESSORS = {b"\x28\xb5\x2f\xfd": "zstd", b"\xfd7zXZ": "xz", b"BZh": "bzip2", b"\x04\x22\x4d\x18": "lz4"}
_POSTGRESQL_SCRIPT = re.compile(rb"^-- PostgreSQL database (cluster )?dump\r?$", re.MULTILINE)
_MYSQL_SCRIPT = re.compile(rb"^-- (MySQL|MariaDB) dump ", re.MULTILINE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Dump:
    header: DumpHeader
    format: Format
    start: int = 0
    """The offset of the tool's own output, after the header of `pyswarm.rules.databases.dumps.framing`."""
    last_comment: bytes = b""
    """What ends a complete script. The engine's tool checks an archive."""

    @property
    def is_framed(self) -> bool:
        return self.start > 0

    @property
    def trailer_size(self) -> int:
        return TRAILER_SIZE if self.is_framed else 0


def recognize(head: bytes) -> Dump:
    """Return what a file is, given its first bytes. Raises Invalid if it is no known dump."""
    if head.startswith(MAGIC):
        line = head.partition(b"\n")[0]
        if line.endswith(b"\r"):
            raise Invalid("the dump is damaged: its line breaks were converted. Copy it as a binary file")
        header = DumpHeader.from_line(line)
        is_archive = header.engine == engines.MONGODB.name
        return Dump(header=header, format="archive" if is_archive else "cluster", start=len(line) + 1)
    if head.startswith((b"PGDMP", b"toc.dat\0")):
        return Dump(
            header=DumpHeader(engine=engines.POSTGRESQL.name, version=_archived_version(head)),
            format="archive",
        )
    if head.startswith(_MONGODB_ARCHIVE):
        version = _find(rb"(?s)server_version\0.{4}([\d.]+)", head)
        return Dump(header=DumpHeader(engine=engines.MONGODB.name, version=version), format="archive")
    if match := _POSTGRESQL_SCRIPT.search(head, 0, TAIL_SIZE):
        return _recognize_postgresql(head, match[0].rstrip(), is_cluster=bool(match[1]))
    if _MYSQL_SCRIPT.search(head, 0, TAIL_SIZE):
        return _recognize_mysql(head)
    raise Invalid(_explain_unknown(head))


def _archived_version(head: bytes) -> str:
    """An archive's header has the database's name and then the server's version, each after its length."""
    return _find(rb"\0\0\0(\d{1,2}\.\d+)", head[: head.find(b"PGDMP") + 256])


def _recognize_postgresql(head: bytes, title: bytes, *, is_cluster: bool) -> Dump:
    version = _find(rb"\n-- Dumped from database version (\S+)", head)
    # `pg_dump --create` makes the database that this comment names.
    database = "" if is_cluster else _find(rb"\n-- Name: ([^\n]+); Type: DATABASE; ", head)
    header = DumpHeader(
        engine=engines.POSTGRESQL.name,
        version=version,
        database=database,
        databases=f"{database}/" if database else "",
    )
    creates = is_cluster or bool(database)
    return Dump(header=header, format="cluster" if creates else "database", last_comment=title + b" complete")


def _recognize_mysql(head: bytes) -> Dump:
    version = _find(rb"\n-- Server version\s+(?:5\.5\.5-)?(\S+)", head)
    engine = engines.MARIADB if "MariaDB" in version else engines.MYSQL
    database = _find(rb"\n-- Host: \S*\s+Database: ([^\r\n]+)", head)
    header = DumpHeader(
        engine=engine.name, version=version, database=database, databases=f"{database}/" if database else ""
    )
    creates = b"\nCREATE DATABASE " in head
    return Dump(header=header, format="cluster" if creates else "database", last_comment=b"-- Dump completed")


def _find(pattern: bytes, head: bytes) -> str:
    match = re.search(pattern, head)
    return match[1].decode(errors="replace") if match else ""


def _explain_unknown(head: bytes) -> str:
    if not head:
        return "the dump is empty"
    if head.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return (
            "the dump was converted to UTF-16, as PowerShell's `>` does: make it again with `--output FILE`"
        )
    if head.startswith(engines.SQLITE_MAGIC):
        return f"this is an SQLite database. {LOADING_SQLITE}"
    for magic, program in _COMPRESSORS.items():
        if head.startswith(magic):
            return f"the dump is compressed with {program}: pipe it through `{program} -dc`"
    return (
        "this is not a dump by pyswarm, pg_dump, pg_dumpall, mysqldump, mariadb-dump or `mongodump --archive`, or it "
        "lacks their comments, which show that it is complete. To run other SQL, use `pyswarm exec -i`"
    )
