"""Compares two revisions (recorded deploys) of a stack. It converts their specs into inputs for the deploy planner,
which lists the changes, and shows the changes to their files as unified diffs. It does no I/O.
"""

import difflib
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace

from compose.convert import StackSpecs
from compose.plan import Key, StackState, Version, Versions
from pyswarm.api import RevisionContent
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Config, Network, Secret, Service, Volume
from pyswarm.specs import (
    VERSION_OF_LABEL,
    ConfigSpec,
    FileReference,
    SecretSpec,
    ServiceSpec,
    base_name,
    with_container,
)

MAX_DIFF_LINES = 5_000
"""Longer files are not compared line by line, because that can take quadratic time."""
VARIABLES = "(variables)"
"""The file name under which a diff shows the environment variables of the two deploys."""


def plan_inputs(
    stack: str, old: RevisionContent, new: RevisionContent
) -> tuple[StackSpecs, StackState, bool, Versions]:
    """Return the arguments with which `plan_stack` plans the change from `old` to `new`."""
    secrets, configs = (s for s in new.secrets if _own(stack, s)), (c for c in new.configs if _own(stack, c))
    versions: dict[Key, Version] = {}
    for each in (*new.secrets, *new.configs):
        kind = "secret" if isinstance(each, Secret) else "config"
        versions[kind, base_name(each.spec)] = Version(name=each.spec.name, id=each.id, stored=True)
    desired = StackSpecs(
        stack=stack,
        services=tuple(_with_declared_names(spec, new) for spec in new.services),
        networks=new.networks,
        volumes=new.volumes,
        secrets=tuple(_declared(each.spec) for each in secrets),
        configs=tuple(_declared(each.spec) for each in configs),
    )
    state = StackState(
        services=tuple(Service(id=spec.name, spec=spec) for spec in old.services),
        networks=tuple(Network(id=spec.name, spec=spec) for spec in old.networks),
        volumes=tuple(Volume(id=spec.name, spec=spec) for spec in old.volumes),
        secrets=old.secrets,
        configs=old.configs,
    )
    return desired, state, True, versions


def _own(stack: str, obj: Secret | Config) -> bool:
    return stack_of(obj) == stack


def _declared[Spec: (SecretSpec, ConfigSpec)](spec: Spec) -> Spec:
    """Return the spec of a stored secret or config as the Compose file declared it.

    When the content changes, a deploy stores a new version with a name suffix and an extra label. This removes both.
    """
    labels = {key: value for key, value in spec.labels.items() if key != VERSION_OF_LABEL}
    return replace(spec, name=base_name(spec), labels=labels)


def _with_declared_names(spec: ServiceSpec, content: RevisionContent) -> ServiceSpec:
    names = {each.id: base_name(each.spec) for each in (*content.secrets, *content.configs)}

    def declared(files: Iterable[FileReference]) -> tuple[FileReference, ...]:
        return tuple(replace(each, source_name=names.get(each.source_id, each.source_name)) for each in files)

    container = spec.task.container
    return with_container(spec, secrets=declared(container.secrets), configs=declared(container.configs))


def file_diffs(
    old: RevisionContent, new: RevisionContent, labels: tuple[str, str], *, reveal: bool
) -> dict[str, list[str]]:
    """Return a unified diff, as lines, for each file that differs between two revisions.

    Any line may hold a value, so without `reveal` the lines are only counted. If either revision was stored without
    its files, only the configs are compared. The values of secrets are never compared.
    """
    with_files = old.sources is not None and new.sources is not None
    before, after = _texts(old, with_files), _texts(new, with_files)
    return {
        name: [
            f"--- {name} ({labels[0]})",
            f"+++ {name} ({labels[1]})",
            *_compare(before.get(name, b""), after.get(name, b""), reveal),
        ]
        for name in sorted(before.keys() | after.keys())
        if before.get(name, b"") != after.get(name, b"")
    }


def _texts(content: RevisionContent, with_files: bool) -> Mapping[str, bytes]:
    sources = content.sources
    if sources is None or not with_files:
        return {base_name(each.spec): each.spec.data for each in content.configs}
    names = sorted(sources.variables.keys() - sources.secret_variables.keys())
    variables = "".join(f"{name}={sources.variables[name]}\n" for name in names)
    files = {each.name: each.data for each in sources.files if each.kind in ("file", "config")}
    return {**files, VARIABLES: variables.encode()}


def _compare(old: bytes, new: bytes, reveal: bool) -> list[str]:
    if b"\0" in old or b"\0" in new:
        return ["The binary contents differ"]
    before, after = (data.decode(errors="replace").splitlines() for data in (old, new))
    if max(len(before), len(after)) > MAX_DIFF_LINES:
        return [f"The contents differ, and have more than {MAX_DIFF_LINES} lines"]
    lines = list(difflib.unified_diff(before, after, lineterm=""))[2:]
    if not lines:
        return ["Only the line endings or the encoding differ"]
    if reveal:
        return lines
    signs = Counter(line[0] for line in lines)
    return [f"Hidden lines: {signs['+']} added, {signs['-']} removed"]
