"""Tells from their specs which services use a database, or any other service with data."""

import re

from pyswarm.identity.stack_names import member_key, stack_of
from pyswarm.rules.data.mounts import written_sources
from pyswarm.specs import ServiceSpec


def uses_database(spec: ServiceSpec, database: ServiceSpec) -> bool:
    """Return whether the service depends on the database, mounts its data or its socket, or names its host."""
    if any(dependency.service == database.name for dependency in spec.depends_on):
        return True
    written = written_sources(database, "volume")
    if any(mount.source in written for mount in spec.task.container.mounts):
        return True
    aliases = (alias for network in database.task.networks for alias in network.aliases)
    hosts = "|".join(map(re.escape, {database.name, member_key(stack_of(database), database.name), *aliases}))
    # As in `DB_HOST=db`, `--host db` or `postgres://app@db:5432/shop`, but not as a URL's scheme, user or path.
    as_host = re.compile(rf"(?:^|[=@ ]|//)(?:{hosts})(?:$|[/ ;,?]|:\d)")
    container = spec.task.container
    values = (entry.partition("=")[2] for entry in container.env)
    return any(map(as_host.search, (*values, *(container.command or ()), *(container.args or ()))))
