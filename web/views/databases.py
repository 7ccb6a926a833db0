"""Describe a service's database for the browser."""

from pyswarm.objects import Service
from pyswarm.rules.data import engines
from pyswarm.rules.data.contents import contents_of_service
from pyswarm.rules.databases.dumps.tools import TOOLS


def describe_database(service: Service) -> dict[str, object] | None:
    """Serialize the database in the service's mounts; None if there is none. One that can be dumped comes first."""
    found = [content.database for content in contents_of_service(service)]
    known = [files for files in found if files and files.engine in engines.BY_NAME]
    if not known:
        return None
    files = next((files for files in known if files.engine in TOOLS), known[0])
    title = engines.BY_NAME[files.engine].title
    return {"engine": title, "version": files.version, "dumpable": files.engine in TOOLS}
