"""Finds the changes that give a database's server another password than the one with which it last ran.

A server reads its password only when it creates its files. Its clients read theirs at each start, usually from the same
variable, so they would be locked out. A risk names the server's variable, never a value."""

import posixpath
from collections.abc import Iterator, Mapping, Sequence

from manager.core.sealed import unpack
from manager.core.staged import Staged
from manager.core.state import View
from manager.data.risks.version_risks import list_changed_servers, list_next_contents
from manager.data.volumes.left_mounts import find_mount
from pyswarm.identity.stack_names import stack_of
from pyswarm.next_steps import advised
from pyswarm.objects import Config, DefinitionFile, Reason, Secret, Service, StackRevision
from pyswarm.rules.data.contents import place_of
from pyswarm.rules.data.engines import MARIADB, MONGODB, MYSQL, POSTGRESQL
from pyswarm.rules.data.mounts import written_sources
from pyswarm.rules.data.versions import list_data_directories, read_variables, runs_no_server, server_of
from pyswarm.rules.tasks.states import running
from pyswarm.specs import ServiceSpec
from pyswarm.status.risks import RiskCode, new_risk

_MYSQL_ACCOUNTS = (("MARIADB_ROOT_PASSWORD", "MYSQL_ROOT_PASSWORD"), ("MARIADB_PASSWORD", "MYSQL_PASSWORD"))
_ACCOUNTS: Mapping[str, Sequence[Sequence[str]]] = {
    POSTGRESQL.name: (("POSTGRES_PASSWORD", "POSTGRESQL_PASSWORD"), ("POSTGRESQL_POSTGRES_PASSWORD",)),
    MYSQL.name: _MYSQL_ACCOUNTS,
    MARIADB.name: _MYSQL_ACCOUNTS,
    MONGODB.name: (("MONGO_INITDB_ROOT_PASSWORD", "MONGODB_ROOT_PASSWORD"), ("MONGODB_PASSWORD",)),
}
"""For each account that an engine's official or Bitnami image creates: the variables that may have its password."""


def find_changed_passwords(staged: Staged) -> Iterator[Reason]:
    for before, after in list_changed_servers(staged):
        if runs_no_server(after.spec.task):
            continue
        if not staged.tx.operates(stack_of(after)):  # a viewer's plan would confirm a guess
            continue
        for source, engine in _find_databases(staged.view, before, after).items():
            for account in _ACCOUNTS.get(engine, ()):
                old = _find_last_password(staged, after, source, account)
                name, new = _read_password(staged, after.spec, account)
                # Other images need the variable at each start, or turn off authentication without it.
                is_optional = engine == POSTGRESQL.name and not name
                if old and new not in (None, old) and (not is_optional or _others_lose(staged, after, old)):
                    yield _describe(staged.view, after, name or "password", engine)


def _others_lose(staged: Staged, server: Service, password: str) -> bool:
    """Return whether the change also takes the password from another service, as a shared env file would."""
    pairs = ((old.spec.task, new.spec.task) for old, new in staged.updated(Service) if new.id != server.id)
    return any(
        password in entry for old, new in pairs for entry in {*old.container.env} - {*new.container.env}
    )


def _find_databases(view: View, before: Service | None, after: Service) -> dict[str, str]:
    """Return the engine of each database that the service's next task finds, by its mount's source."""
    engines: dict[str, str] = {}
    # A server that runs has its files, even if its node has not reported them yet.
    if (server := server_of(after.spec.task)) and any(map(running, view.tasks_of_service(after.id))):
        mounts = (find_mount(after, path) for path in list_data_directories(after.spec.task))
        engines = {place_of(mount).source: server.engine for mount in mounts if mount and mount.source}
    contents = list_next_contents(view, before, after)
    return engines | {content.source: content.database.engine for content in contents if content.database}


def _find_last_password(staged: Staged, service: Service, source: str, account: Sequence[str]) -> str | None:
    """Return the password that the service, or the one that it replaces, last had for the database in `source`."""
    _, present = _read_password(staged, service.spec, account)
    for spec in _list_earlier_specs(staged, service):
        is_same_service = spec.name == service.spec.name
        has_same_files = source in written_sources(spec) if source else is_same_service
        if not has_same_files:
            continue
        _, password = _read_password(staged, spec, account)
        other = staged.view.service_named(spec.name)
        # A sidecar mounts the files too, but replaces no server and may have no password.
        is_renamed = (other is None or other.pending_delete) and password and present
        if (is_same_service and (password != "" or not present)) or is_renamed:
            return password
    return None


def _list_earlier_specs(staged: Staged, service: Service) -> Iterator[ServiceSpec]:
    """Yield the specs that the service and its stack had before the change, the newest first."""
    if isinstance(before := staged.tx.original(service), Service):
        yield before.spec
    if not stack_of(service):
        return
    stack = staged.view.stack(stack_of(service))
    yield from (old.spec for old, new in staged.updated(Service) if new.pending_delete)
    # The definitions outlast `stack rm`.
    revisions = [*(old.revision for old in stack.definitions), *map(staged.tx.original, stack.revisions)]
    for revision in reversed(revisions):
        if isinstance(revision, StackRevision) and revision.applied_at:
            yield from unpack(staged.factory, revision.content).services


def _read_password(staged: Staged, spec: ServiceSpec, account: Sequence[str]) -> tuple[str, str | None]:
    """Return the account's variable and its password: "" without one, and None if it is in an unknown file."""
    env = read_variables(spec.task.container.env)
    for name in account:
        if env.get(name):
            return name, env[name]
        if path := env.get(f"{name}_FILE"):
            return f"{name}_FILE", _read_file(staged, spec, posixpath.normpath(path))
    return next((name for name in account if name in env), ""), ""


def _read_file(staged: Staged, spec: ServiceSpec, path: str) -> str | None:
    """Return the secret or config at a path as the images read it: without its final line breaks."""
    view, container = staged.view, spec.task.container
    for directory, references in (("/run/secrets", container.secrets), ("/", container.configs)):
        for reference in references:
            if posixpath.join(directory, reference.target or reference.source_name) == path:
                id = reference.source_id
                copy = view.get(DefinitionFile, id)
                file = view.get(Secret, id) or view.get(Config, id) or (copy and (copy.secret or copy.config))
                return staged.factory.content(file).decode(errors="replace").rstrip("\n") if file else None
    return None


def _describe(view: View, service: Service, variable: str, engine: str) -> Reason:
    name, stack = service.spec.name, stack_of(service)
    statement = "db.changeUserPassword()" if engine == MONGODB.name else "ALTER USER"
    text = (
        f"service {name} would get another {variable}, but its database keeps the old password, so clients with the "
        "new one could not log in. Use the old value, or change the password in the database first, for example with "
        f"`{statement}`"
    )
    if stack and view.stack(stack).variables:
        text += advised(t". `pyswarm stack env ls {stack} --replaced --reveal` shows earlier stored values")
    return new_risk(RiskCode.OLD_PASSWORD_NEEDED, text, service=name, variable=variable)
