"""Decides whether a dump fits a server, and how it is adapted to that server's names."""

from collections.abc import Callable
from dataclasses import dataclass

from pyswarm.errors import Invalid
from pyswarm.objects import DatabaseFiles
from pyswarm.objects.anonymous_volumes import is_within
from pyswarm.rules.data import engines
from pyswarm.rules.data.versions import series_of, server_of
from pyswarm.rules.databases.dumps.framing import DumpHeader
from pyswarm.rules.databases.dumps.recognition import Dump
from pyswarm.specs import TaskSpec

_OTHER_IMAGES = {"/bitnami": "Bitnami", "/config/databases": "LinuxServer"}
Edit = Callable[[bytes], bytes]
"""Gets each part of a dump in turn. A part has whole lines, each after its line break, unless a line is very long."""


@dataclass(frozen=True, slots=True)
class Load:
    dump: Dump
    server: DumpHeader
    """The server that gets the dump, with the databases that it had before."""
    can_restrict: bool = False
    """Whether the server's psql has the command `restrict`."""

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
    """Raise Invalid if the dump is of another engine, or of a series that the server does not take."""
    problem = f"the dump is of {describe(dump)}, but {service} runs {describe(server)}"
    if dump.engine != server.engine:
        raise Invalid(f"{problem}: load it into a service with the same engine")
    made, runs = series_of(dump.engine, dump.version), series_of(server.engine, server.version)
    if made and runs and made > runs:
        raise Invalid(f"{problem}: a dump loads only into the same version or a later one")
    if made and runs and made != runs and dump.engine == engines.MONGODB.name:
        raise Invalid(
            f"{problem}, and MongoDB warns that a load into another version may corrupt the data: load it into "
            "its own version, and then run `pyswarm database upgrade`"
        )


def expect_server(task: TaskSpec, engine: str) -> DumpHeader:
    """Describe a server that does not answer, by its image. A tag such as `mysql:8` does not tell the series."""
    server = server_of(task)
    is_exact = (
        server and server.engine == engine and (engine == engines.POSTGRESQL.name or "." in server.version)
    )
    return DumpHeader(engine=engine, version=server.version if server and is_exact else "")


def check_image(directory: str, service: str) -> None:
    """Raise Invalid if the files' directory is that of an image which initializes unlike the official ones."""
    for path, vendor in _OTHER_IMAGES.items():
        if is_within(directory, path):
            raise Invalid(
                f"cannot load into {service}: it needs an image that starts like the official one, and {vendor}'s "
                "does not. Use the engine's own client through `pyswarm exec -i`"
            )
