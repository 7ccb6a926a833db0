"""Finds the values of production that a preview would get from the deploying machine. Does no I/O.

Only the client knows which values are local (`deployer.previews.local_values`), and only the leader knows production's.
A risk names variables and files, never a value."""

import posixpath
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from manager.core.factory import ObjectFactory
from manager.core.sealed import inputs_of, unpack
from manager.core.staged import Staged
from manager.core.state import View
from pyswarm.api import LocalValue, StackSources, ValueRoute
from pyswarm.identity.stack_names import shared_name
from pyswarm.objects import Reason, Secret, Service
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.stacks.previews import join_values
from pyswarm.status.risks import RiskCode, new_risk

_DISTINCT_LENGTH = 8
"""A shorter value, such as `80` or `true`, occurs in other text by chance, so it counts only under the same name."""


@dataclass(frozen=True, slots=True)
class _Production:
    """What a stack has now, and had in the revisions that are kept. The default knows nothing."""

    paths: frozenset[str] = frozenset()
    """The files that its deploys have read."""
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
        return (cannot_tell and not local.is_chosen) or self._has(local.name.encode(), local.value.strip())

    def _has(self, name: bytes, value: bytes) -> bool:
        if value in self.secrets or any(len(s) >= _DISTINCT_LENGTH and s in value for s in self.secrets):
            return True
        if len(value) >= _DISTINCT_LENGTH:
            return value in self.text
        assignment = rb"""\b%b\s*[=:]\s*["']?%b(?![^"'\s\0])""" % (re.escape(name), re.escape(value))
        return bool(name and re.search(assignment, self.text))


def _read_production(view: View, factory: ObjectFactory, stack: str) -> _Production:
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
    return _Production(
        frozenset(posixpath.join(each.root, file.name) for each in sources for file in each.files),
        join_values(services, secrets, env_files, ["=".join(entry) for entry in variables]),
        frozenset(secrets),
    )


def find_in_preview(staged: Staged) -> Iterator[Reason]:
    view, factory, request = staged.view, staged.factory, staged.request
    if (
        request is None
        or not request.release.local_values
        or not (preview := view.stack(request.stack).preview)
    ):
        return
    stored = (inputs_of(view, factory, name).variables for name in (shared_name(preview.of), preview.stack))
    given = {value.strip().encode() for variables in stored for value in variables.values()}
    # The answer would confirm a guess, so anyone else is treated as if production had never been deployed.
    production = (
        _read_production(view, factory, preview.of) if staged.tx.operates(preview.of) else _Production()
    )
    refused = (
        v for v in request.release.local_values if v.value.strip() not in given and production.may_own(v)
    )
    sources = request.release.sources or StackSources()
    directory = posixpath.normpath(posixpath.join(sources.root, sources.directory))
    for (route, path), values in sorted(group_by(refused, lambda v: (v.route, v.path)).items()):
        names = sorted({value.name for value in values} - {""})
        origin = path.removeprefix(f"{directory}/") or "your shell"
        subject = f"{', '.join(names)} from {origin}" if names else origin
        text = (
            f"the preview would get {subject}, which production has or may get, and a branch's code can read. "
            + _advise(preview.of, route, origin, names)
        )
        yield new_risk(
            RiskCode.PREVIEW_GETS_VALUES, text, variables=", ".join(names), origin=origin, route=route
        )


def _advise(stack: str, route: ValueRoute, origin: str, names: Sequence[str]) -> str:
    command = f"pyswarm stack env set --previews {stack}"
    store = f"`{command} {' '.join(f'{name}=VALUE' for name in names)}`"
    share = f"To share a value on purpose, store it with `{command} --stdin NAME`"
    match route:
        case "dotenv":
            return f"Give previews their own values, or the same on purpose, with {store}"
        case "shell":
            return f"Run `unset {' '.join(names)}`, and give previews their own values with {store}"
        case "option":
            return f"Leave out that env file, and give previews their own values with {store}"
        case "compose":
            return f"Give those variables other values in compose.preview.yml. {share}"
        case "build":
            return f"Add that file to the build's .dockerignore. {share}"
        case "mount":
            return f"In compose.preview.yml, mount other files with `volumes: !override [...]`. {share}"
        case "file":
            return (
                "In compose.preview.yml, name another file with `env_file: !override [preview.env]`, or as the `file` "
                f"of a secret or config. {share}"
            )
