"""Reads the values that a stack's variables have, wherever they came from. Does no I/O."""

import posixpath
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import PurePosixPath

from manager.core.factory import ObjectFactory
from manager.core.sealed import inputs_of, unpack
from manager.core.state import View
from pyswarm import sops
from pyswarm.api import RevisionContent, StackSources
from pyswarm.objects import Config, Secret
from pyswarm.rules.stacks.revisions import files_revision
from pyswarm.specs import Mount, base_name
lazy from compose.recorded_values import parse_env_file, render_env_file, values_in


def read_running_files(view: View, factory: ObjectFactory, stack: str) -> RevisionContent:
    """Return the revision whose files the stack runs. It is empty if there is none."""
    revision = files_revision(view.revisions(stack))
    return unpack(factory, revision.content) if revision else RevisionContent()


def read_variables(content: RevisionContent) -> dict[str, str]:
    """Return a revision's variables from the shell, the store and `.env`, without those that only secrets hold."""
    sources, environment = content.sources or StackSources(), _read_environment(content)
    values = {name: value for name, value in values_in(sources).items() if value != sops.MARK}
    # With `env_file: .env`, a stored value replaces the file's, and only the services have it.
    overriding = environment.keys() & set(sources.stored_variables) - sources.variables.keys()
    values |= {name: environment[name] for name in overriding}
    return {name: value for name, value in values.items() if name not in sources.secret_variables}


def convert_env_files(
    content: RevisionContent, mounts: Sequence[Mount], convert: Callable[[dict[str, str]], dict[str, str]]
) -> Iterator[tuple[str, str, bytes]]:
    """Yield the path in the container, name and new text of each recorded env file that a relative bind shows."""
    sources = content.sources or StackSources()
    for file in sources.files:
        path = PurePosixPath(posixpath.relpath(file.name, sources.directory))
        if ".env" not in path.name and file.name not in sources.env_files:
            continue
        for mount in mounts:
            shows_file = mount.project_path and path.is_relative_to(mount.project_path)
            if shows_file and (values := parse_env_file(file, sources.variables)):
                target = mount.target / path.relative_to(mount.project_path)
                yield str(target), file.name, render_env_file(convert(values))


def read_secret_variables(view: View, factory: ObjectFactory, content: RevisionContent) -> dict[str, str]:
    """Return the variables from which a revision made secrets."""
    ids = content.sources.secret_variables if content.sources else {}
    secrets = {name: secret for name, id in ids.items() if (secret := view.get(Secret, id))}
    return {name: factory.content(secret).decode(errors="replace") for name, secret in secrets.items()}


def read_passable(view: View, factory: ObjectFactory, stack: str, *, with_secrets: bool) -> dict[str, str]:
    """Return the values that `stack env set --from` can take from a stack. A stored one wins, as at its next deploy."""
    content = read_running_files(view, factory, stack)
    secrets = read_secret_variables(view, factory, content) if with_secrets else {}
    files = _read_files(view, factory, [*content.configs, *(content.secrets if with_secrets else ())])
    stored = inputs_of(view, factory, stack).variables
    return {**files, **_read_environment(content), **read_variables(content), **secrets, **stored}


def _read_files(view: View, factory: ObjectFactory, files: Iterable[Secret | Config]) -> dict[str, str]:
    """Return the contents of the secrets and configs that are text, by their names."""
    texts: dict[str, str] = {}
    for file in filter(None, (view.get(type(file), file.id) for file in files)):
        with suppress(UnicodeDecodeError):
            texts[base_name(file.spec)] = factory.content(file).decode()
    return texts


def _read_environment(content: RevisionContent) -> dict[str, str]:
    """Return the services' variables, which include those of their env files. Ambiguous ones are left out."""
    entries = [entry.partition("=") for spec in content.services for entry in spec.task.container.env]
    values = {name: value for name, _, value in entries}
    ambiguous = {name for name, _, value in entries if value != values[name]}
    return {name: value for name, value in values.items() if name not in ambiguous}
