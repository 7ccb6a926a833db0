"""Finds the passwords on which a volume's data depends, from its stack's history. Does no I/O.

The warnings contain no stored or secret value."""

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from manager.core.factory import ObjectFactory
from manager.core.sealed import unpack
from manager.core.state import View
from manager.secrets.release_values import read_secret_variables, read_variables
from pyswarm.api import StackSources
from pyswarm.docker.labels import KEPT_OF
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Config, Reason, Secret, StackRevision, Volume
from pyswarm.rules.data.contents import server_contents
from pyswarm.rules.data.mounts import database_sources, is_written
from pyswarm.rules.data.versions import runs_no_server, server_of
from pyswarm.rules.stacks.revisions import current, files_revision
from pyswarm.rules.tasks.states import running
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_writers import mounts_volume
from pyswarm.specs import ServiceSpec
from pyswarm.status.risks import RiskCode, new_risk

_ENCRYPTION_KEY = re.compile(r"CRYPT|SALT|MASTER|^APP_KEY$", re.IGNORECASE)
_SERVER_VARIABLE = re.compile(r"POSTGRES|PG|SQL|MARIA|MONGO|REDIS|VALKEY|DB|DATABASE", re.IGNORECASE)
"""Finds the variables that a database's image, or its init scripts, may read."""
_DATABASE_PASSWORD = re.compile(
    r"(^|_)(DB|DATABASE|POSTGRES|PG|MYSQL|MARIA|MONGO|REDIS)\w*PASS", re.IGNORECASE
)
_OUTSIDE_LOGIN = re.compile(r"(^|_)(API|SMTP|E?MAIL|STRIPE|AWS|S3|OAUTH|CLIENT|WEBHOOK)_", re.IGNORECASE)
_PASSWORD = re.compile(r"PASS|PWD|SECRET|SALT|(^|_)(KEY|PW)($|_)", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Password:
    value: str
    is_generated: bool
    volumes: Sequence[Volume]
    """The stack's volumes whose services get the value."""
    may_have_database: bool
    """False if the nodes have seen all the volumes of those services, and have found no database server's files."""
    is_login: bool
    """Whether it is a database server's password. Then the other fields are only about that server."""


@dataclass(frozen=True, slots=True)
class Dependencies:
    """The parts of a release that leave a mark in its data."""

    stack: str
    revision: int
    passwords: Mapping[str, Password]


def find_dependencies(
    view: View, factory: ObjectFactory, stack: str, at: float = math.inf
) -> Dependencies | None:
    """Return the dependencies of the release that ran at a time, or None if the history does not have it."""
    history = [revision for revision in view.revisions(stack) if revision.applied_at <= at]
    if (live := current(history)) is None:
        return None
    files = files_revision(history) or live
    services, content = unpack(factory, live.content).services, unpack(factory, files.content)
    sources = content.sources or StackSources()

    def read_file(id: str) -> str:
        file = view.get(Secret, id) or view.get(Config, id)
        return factory.content(file).decode(errors="replace") if file else ""

    def read_inputs(spec: ServiceSpec) -> str:
        container = spec.task.container
        texts = (read_file(file.source_id) for file in (*container.secrets, *container.configs))
        env = container.env
        if server_of(spec.task):  # a shared env file also gives it the app's keys, which it ignores
            env = [entry for entry in env if _SERVER_VARIABLE.search(entry.partition("=")[0])]
        return "\0".join((*env, *(container.command or ()), *(container.args or ()), *texts))

    inputs, volumes = [(spec, read_inputs(spec)) for spec in services], view.stack(stack).members(Volume)
    secrets = read_secret_variables(view, factory, content)
    passwords: dict[str, Password] = {}
    for name, value in sorted({**read_variables(content), **secrets}.items()):
        is_generated = name in (*sources.recipe_variables, *sources.generated_variables)
        if value and (is_generated or name in secrets or _PASSWORD.search(name)):
            users = [spec for spec, text in inputs if value in text]
            servers = [spec for spec in users if _is_database(view, spec)]
            # A database's password says nothing about the uploads of the app that logs in with it.
            is_login = bool(servers) and not _ENCRYPTION_KEY.search(name)
            users = servers if is_login else users
            written = [volume for volume in volumes if any(mounts_volume(spec, volume) for spec in users)]
            passwords[name] = Password(
                value,
                is_generated,
                written,
                any(_may_have_database(view, spec) for spec in users),
                is_login,
            )
    return Dependencies(stack, files.number, passwords)


def _is_database(view: View, spec: ServiceSpec) -> bool:
    service = view.service_named(spec.name)
    has_files = service is not None and bool(database_sources(service))
    return has_files or (server_of(spec.task) is not None and not runs_no_server(spec.task))


def _may_have_database(view: View, spec: ServiceSpec) -> bool:
    service = view.service_named(spec.name)
    tasks = filter(running, view.tasks_of_service(service.id) if service else ())
    seen = [content for task in tasks for content in task.status.contents]
    volumes = {
        mount.source for mount in spec.task.container.mounts if mount.type == "volume" and is_written(mount)
    }
    has_unseen_volume = not volumes <= {content.source for content in seen}
    return has_unseen_volume or bool(server_contents(seen)) or bool(service and database_sources(service))


def find_writer(view: View, factory: ObjectFactory, source: Volume, at: float | None) -> Dependencies | None:
    """Return the release that wrote what the volume held at the time `at`, or holds now. None if that is unknown."""
    if original := view.by_name(Volume, source.spec.labels.get(KEPT_OF, "")):
        source, at = original, source.meta.created_at
    if at is None:  # no service writes to the source of a copy, so look for the last release that did
        at = max(
            (r.applied_at for r in view.revisions(stack_of(source)) if _mounts(factory, r, source)),
            default=0.0,
        )
    release = current(
        [revision for revision in view.revisions(stack_of(source)) if revision.applied_at <= at]
    )
    # Data that arrived while a release ran may have any other release's passwords.
    if release is None or any(release.applied_at < time <= at for time in source.replaced_at):
        return None
    return find_dependencies(view, factory, stack_of(source), at)


def _mounts(factory: ObjectFactory, revision: StackRevision, volume: Volume) -> bool:
    """Return whether a release mounted the named volume. Specs do not show which anonymous volume a service had."""
    services = unpack(factory, revision.content).services if volume.owner is None else ()
    return any(mounts_volume(spec, volume) for spec in services)


def _may_depend_on(volumes: Sequence[Volume], name: str, password: Password) -> bool:
    is_key = password.is_generated or bool(_ENCRYPTION_KEY.search(name))
    if _OUTSIDE_LOGIN.search(name) and not is_key:
        return False  # no data needs it, and a copy must not be advised to take it
    if not password.volumes:  # an application without a volume may encrypt its rows in any database
        return is_key and not password.is_login
    if _DATABASE_PASSWORD.search(name) and not password.may_have_database:
        return False  # its database is outside the stack
    return any(volume in volumes for volume in password.volumes)


def restore_warnings(
    volumes: Sequence[Volume], then: Dependencies | None, now: Dependencies, passable: Mapping[str, str]
) -> Iterator[Reason]:
    """Yield the differences between the running release and the one that wrote the volumes' new data.

    `then` is None if that release is unknown, or hidden from the user. `passable` has its stack's values now."""
    names = ", ".join(map(display_name, volumes))
    subject = f"the new data of {names}"
    for name, password in now.passwords.items():
        old = then.passwords.get(name) if then else None
        if not _may_depend_on(volumes, name, password) or (old and old.value == password.value):
            continue
        verb = "was" if old else "may have been"
        text = f"{subject} {verb} written with another value of {name}. If it needs that value, "
        command = f"pyswarm stack env set {now.stack}"
        if then and old and then.stack != now.stack and passable.get(name) == old.value:
            text += f"pass it on with `{command} --from {then.stack} {name}`, and deploy"
        else:
            text += f"store it with `{command} --stdin {name}`, and deploy"
            if then and old:
                export = f"pyswarm stack export {then.stack} {then.revision} --secrets -o DIR"
                text += f". An administrator finds it among the files of `{export}`"
        yield new_risk(RiskCode.DATA_HAS_OTHER_PASSWORD, text, variable=name, volumes=names)
