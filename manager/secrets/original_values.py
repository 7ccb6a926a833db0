"""Finds the values of its original that a copy would get from the deploying machine. Does no I/O.

Only the client knows which values are local (`deployer.copies`), and only the leader knows the original's.
A risk names variables and files, never a value."""

import posixpath
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from manager.core.sealed import inputs_of, unpack
from manager.core.staged import Staged
from manager.core.state import View
from pyswarm.api import LocalValue, StackSources, ValueRoute
from pyswarm.identity.stack_names import shared_name, stack_of
from pyswarm.objects import Reason, Secret, Service
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.stacks.previews import join_values
from pyswarm.status.risks import RiskCode, new_risk

_DISTINCT_LENGTH = 8
"""A shorter value, such as `80` or `true`, occurs in other text by chance, so it counts only under the same name."""


@dataclass(frozen=True, slots=True)
class _Values:
    """What a stack has now, and had in the revisions that are kept. The default knows nothing."""

    paths: frozenset[str] = frozenset()
    """The files that its deploys have read."""
    names: frozenset[str] = frozenset()
    """The same files, relative to the project's directory."""
    text: bytes = b""
    """All its values and env files, separated by NUL. A variable has the form `NAME=value`."""
    secrets: frozenset[bytes] = frozenset()
    """The contents of its secrets, and its generated values."""

    def may_own(self, local: LocalValue) -> bool:
        if (
            local.path in self.paths
        ):  # a value that production lacks may be the one that its next deploy takes
            return True
        cannot_tell = not self.paths or local.is_untraceable
        return (cannot_tell and not local.is_chosen) or self.has(local)

    def has(self, local: LocalValue) -> bool:
        name, value = local.name.encode(), local.value.strip()
        if value in self.secrets or any(len(s) >= _DISTINCT_LENGTH and s in value for s in self.secrets):
            return True
        if len(value) >= _DISTINCT_LENGTH:
            return value in self.text
        assignment = rb"""\b%b\s*[=:]\s*["']?%b(?![^"'\s\0])""" % (re.escape(name), re.escape(value))
        return bool(name and re.search(assignment, self.text))


def _read_values(staged: Staged, stack: str) -> _Values:
    # The answer would confirm a guess, so for anyone else it is as if the stack had never been deployed.
    if not staged.tx.operates(stack):
        return _Values()
    view, factory = staged.view, staged.factory
    contents = [unpack(factory, revision.content) for revision in view.revisions(stack)]
    sources = [content.sources for content in contents if content.sources]
    services = [service.spec for service in view.stack(stack).members(Service)]
    services += (spec for content in contents for spec in content.services)
    inputs = inputs_of(view, factory, stack)
    ids = {file.source_id for spec in services for file in spec.task.container.secrets}
    ids |= {secret.id for secret in view.stack(stack).members(Secret)}
    secrets = {factory.content(secret).strip() for id in ids if (secret := view.get(Secret, id))}
    secrets |= {value.encode() for value in inputs.generated_values().values()}
    variables = {entry for holder in (inputs, *sources) for entry in holder.variables.items()}
    env_files = {file.data for each in sources for file in each.files if file.name not in each.compose_files}
    env_files |= {file.data for file in inputs.env_files}
    return _Values(
        frozenset(posixpath.join(each.root, file.name) for each in sources for file in each.files),
        frozenset(name for each in sources for name in _list_file_names(each).values()),
        join_values(services, secrets, env_files, ["=".join(entry) for entry in variables]),
        frozenset(secrets),
    )


def _list_file_names(sources: StackSources) -> dict[str, str]:
    """Return each file's name relative to the project's directory, by its absolute path."""
    return {
        posixpath.join(sources.root, file.name): posixpath.relpath(file.name, sources.directory)
        for file in sources.files
    }


def find_in_copy(staged: Staged) -> Iterator[Reason]:
    view, request = staged.view, staged.request
    if request is None or not request.release.local_values:
        return
    preview, sources = view.stack(request.stack).preview, request.release.sources or StackSources()
    holders = [request.stack, shared_name(preview.of)] if preview else [request.stack]
    stored = (inputs_of(view, staged.factory, name).variables for name in holders)
    given = {value.strip().encode() for variables in stored for value in variables.values()}
    unnamed = [local for local in request.release.local_values if local.value.strip() not in given]
    if preview:
        values = _read_values(staged, preview.of)
        yield from _describe(filter(values.may_own, unnamed), sources, preview.of, None)
        return
    # A removed stack of this name has passed the check with the values that it had.
    removed = [unpack(staged.factory, d.revision.content) for d in view.stack(request.stack).definitions[-1:]]
    earlier = _Values(text=join_values([spec for content in removed for spec in content.services]))
    unnamed, file_names = [local for local in unnamed if not earlier.has(local)], _list_file_names(sources)
    for original in _list_deployed(view, filter(staged.tx.operates, request.release.originals)):
        values = _read_values(staged, original)
        # Unlike a branch, a stack's owner chooses its values by naming a file that the original does not read.
        own_files = {path for path, name in file_names.items() if name not in values.names}
        is_originals = values.has if removed else values.may_own
        refused = [local for local in unnamed if local.path not in own_files and is_originals(local)]
        unnamed = [local for local in unnamed if local not in refused]
        yield from _describe(refused, sources, original, request.stack)


def _list_deployed(view: View, stacks: Iterable[str]) -> list[str]:
    """Return the stacks that still have services, without previews. The oldest is first, as the likely original."""
    services = (s for name in set(stacks) for s in view.stack(name).members(Service))
    lasting = (service for service in services if not (service.pending_delete or service.preview_of))
    return list(dict.fromkeys(map(stack_of, sorted(lasting, key=lambda s: (s.meta.created_at, s.id)))))


def _describe(
    refused: Iterable[LocalValue], sources: StackSources, original: str, stack: str | None
) -> Iterator[Reason]:
    """`stack` is the copy's name, or None for a preview."""
    directory = posixpath.normpath(posixpath.join(sources.root, sources.directory))
    for (route, path), values in sorted(group_by(refused, lambda v: (v.route, v.path)).items()):
        names = sorted({value.name for value in values} - {""})
        origin = path.removeprefix(f"{directory}/") or "your shell"
        subject = f"{', '.join(names)} from {origin}" if names else origin
        if stack is None:
            code = RiskCode.PREVIEW_GETS_VALUES
            text = f"the preview would get {subject}, which production has or may get, and a branch's code can read"
            advice = _advise(
                f"--previews {original}", "compose.preview.yml", "preview.env", original, route, names
            )
        else:
            code = RiskCode.COPY_GETS_VALUES
            text = f"stack {stack} would get {subject}, which stack {original} has or may get"
            advice = _advise(stack, "a second Compose file (-c)", f"{stack}.env", original, route, names)
        yield new_risk(code, f"{text}. {advice}", variables=", ".join(names), origin=origin, route=route)


def _advise(
    target: str, override: str, env_file: str, original: str, route: ValueRoute, names: Sequence[str]
) -> str:
    """`target` selects the copy in `stack env set`. `override` is where it can differ from the Compose file."""
    command = f"pyswarm stack env set {target}"
    store = f"give it its own values with `{command} {' '.join(f'{name}=VALUE' for name in names)}`"
    remedies: dict[ValueRoute, str] = {
        "dotenv": store,
        "shell": f"run `unset {' '.join(names)}`, and {store}",
        "option": f"leave out that env file, and {store}",
        "compose": f"give those variables other values in {override}",
        "build": "add that file to the build's .dockerignore",
        "mount": f"in {override}, mount other files with `volumes: !override [...]`",
        "file": f"in {override}, name another file with `env_file: !override [{env_file}]`, or as the `file` of a "
        "secret or config",
    }
    can_pass = names and route not in (
        "build",
        "mount",
    )  # a revision does not record the files that are sent whole
    share = f"{command} --from {original} {' '.join(names)}" if can_pass else f"{command} --stdin NAME"
    return f"To keep them apart, {remedies[route]}. To share a value on purpose, name it in `{share}`"
