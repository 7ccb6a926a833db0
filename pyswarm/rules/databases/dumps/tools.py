"""The table of the engines that can be dumped and loaded."""

from collections.abc import Iterable, Mapping, Sequence

from pyswarm.objects import MountContent
from pyswarm.rules.data import engines
from pyswarm.rules.databases.dumps import mongodb, mysql, postgresql
from pyswarm.rules.databases.dumps.scripts import Tools

TOOLS: Mapping[str, Tools] = {
    engines.POSTGRESQL.name: postgresql.TOOLS,
    engines.MYSQL.name: mysql.MYSQL_TOOLS,
    engines.MARIADB.name: mysql.MARIADB_TOOLS,
    engines.MONGODB.name: mongodb.TOOLS,
}
SUPPORTED = "PostgreSQL, MySQL, MariaDB or MongoDB"


def dumpable(contents: Iterable[MountContent]) -> MountContent | None:
    """Return the first of the contents that is a database with tools in the table."""
    return next((each for each in contents if each.database and each.database.engine in TOOLS), None)


def choose_dumped(contents: Sequence[MountContent]) -> MountContent | None:
    """Return the content that a dump is made of: the `dumpable` one, or else SQLite, whose dump cannot be loaded."""
    embedded = (each for each in contents if each.database and each.database.engine == engines.SQLITE.name)
    return dumpable(contents) or next(embedded, None)
