"""Decides whether a dump fits a server, and how it is adapted to that server's names."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from pyswarm.errors import Invalid
from pyswarm.objects import DatabaseFiles
from pyswarm.rules.data import engines
from pyswarm.rules.data.versions import series_of
from pyswarm.rules.databases.dumps.framing import DumpHeader
from pyswarm.rules.databases.dumps.recognition import Dump

Edit = Callable[[bytes], bytes]
"""Gets each part of a dump in turn. A part has whole lines, each after its line break, unless a line is very long."""


@dataclass(frozen=True, slots=True)
class Load:
    dump: Dump
    server: DumpHeader
    """The server that gets the dump, with the databases that it had before."""

    @property
    def renamed(self) -> str:
        """Return the dump's database that gets the name of the server's, or "" if all keep their names."""
        source, server = self.dump.header, self.server
        if not server.database or server.database in source.database_names:
            return ""
        # Here the app evidently uses the dump's name, and not the one from its image's variables.
        if source.database in server.database_names and server.database not in server.database_names:
            return ""
        return source.database if source.database in source.database_names else ""

    @property
    def lacks_database(self) -> bool:
        """Return whether the dump needs to be given a database, and the server has none to give."""
        return self.dump.format == "database" and not self.server.database

    @property
    def arguments(self) -> tuple[str, str, str, str]:
        """Return the format, the dump's user, the renamed database, and whether every statement must succeed."""
        dump = self.dump
        return dump.format, dump.header.user, self.renamed, "strict" if dump.is_framed else "lenient"


def describe(header: DumpHeader) -> str:
    """Return the engine and version for display, such as `MariaDB 10.11.6`."""
    version = header.version.partition(" ")[0].partition("-")[0]
    return engines.describe(DatabaseFiles(engine=header.engine, version=version))


def check_fit(dump: DumpHeader, server: DumpHeader, service: str) -> None:
    """Raise Invalid if the dump is of another engine, or of a later series than the server."""
    problem = f"the dump is of {describe(dump)}, but {service} runs {describe(server)}"
    if dump.engine != server.engine:
        raise Invalid(f"{problem}: load it into a service with the same engine")
    made, runs = series_of(dump.engine, dump.version), series_of(server.engine, server.version)
    if made and runs and made > runs:
        raise Invalid(f"{problem}: a dump loads only into the same version or a later one")
