"""Returns a stack's revisions to clients, filtered by their role. Does no I/O.

Viewers see the history and the specs, without values. The files, which may hold passwords, are for
the stack's operators. The values of secrets are for administrators who ask for them."""

import posixpath
from collections.abc import Iterator, Mapping
from dataclasses import replace

from manager.auth.rbac import Access
from manager.auth.redaction import without_auth
from manager.core.factory import ObjectFactory
from manager.core.sealed import unpack
from manager.core.state import View
from manager.releases import contents, declared
from manager.releases.history import find
from pyswarm.api import (
    KEPT_SECRET,
    GetRevisionRequest,
    GetRevisionResponse,
    SourceFile,
    StackSources,
)
from pyswarm.errors import NoSuchObject, PermissionDenied
from pyswarm.objects import Config, ImageWatch, Secret, StackRevision
from pyswarm.rules.secrets.values import HIDDEN
from pyswarm.rules.stacks.generated_values import hide_values
lazy from compose.recorded_values import parse_env_file, render_env_file


def revisions(view: View, stack: str, access: Access) -> tuple[StackRevision, ...]:
    """Return the revisions of `stack`. If `stack` is "", return the newest revision of every stack.

    Stacks that the user may not view are left out.
    """
    stacks = [stack] if stack else sorted({each.stack for each in view.all(StackRevision)})
    listed: list[StackRevision] = []
    for name in stacks:
        if access.may("viewer", name) and (history := view.revisions(name)):
            listed += history[:-1] if stack else ()
            listed.append(replace(history[-1], update_obstacles=tuple(_list_update_obstacles(view, name))))
    return tuple(_for_clients(revision, access) for revision in listed)


def _list_update_obstacles(view: View, stack: str) -> Iterator[str]:
    for service in contents.services_of(view, stack):
        if (watch := view.get(ImageWatch, service.id)) and watch.trouble:
            yield f"the image of {service.spec.name} is not updated: {watch.trouble}"


def revision(
    view: View,
    factory: ObjectFactory,
    request: GetRevisionRequest,
    access: Access,
    generated: Mapping[str, str],
) -> GetRevisionResponse:
    """Return one revision of a stack, with its content. The stack's `generated` values, and those that it had in that
    revision, are hidden like secrets.

    Raises NotFound if the revision does not exist or the user may not view the stack. Raises PermissionDenied if a user
    who is not an administrator asks for the values of secrets.
    """
    stack = request.stack
    if not stack or not access.may("viewer", stack):
        raise NoSuchObject("stack", stack)
    if request.secrets and not access.everything:
        raise PermissionDenied(
            f"{access.name} may not read the values of secrets: this requires the admin role"
        )
    if request.reveal and not access.may("operator", stack):
        raise PermissionDenied(
            f"{access.name} may not read the values of stack {stack}: this requires the operator role"
        )
    found = find(view, stack, request.number) if request.number else None
    content = unpack(factory, found.content) if found else contents.snapshot(view, stack)
    deployed = content.sources or StackSources()
    sources = content.sources if access.may("operator", stack) else None
    is_outlined = content.sources and not sources and access.may("deployer", stack)
    outline = _outline(deployed) if is_outlined else None
    if sources is not None:
        sources = _with_payloads(view, factory, sources, request.secrets)
    configs = ((each, view.get(Config, each.id)) for each in content.configs)
    content = replace(
        content,
        services=tuple(map(without_auth, content.services)),
        configs=tuple(
            current if current is not None and access.sees(current) else recorded
            for recorded, current in configs
        ),
        sources=sources,
        declared=() if found else tuple(map(without_auth, declared.services(view, factory, stack).values())),
    )
    # A viewer's reply is masked later, by whole texts, which a placeholder in them would prevent.
    reads_values = access.may("operator", stack) and not access.only_deploys(stack)
    if reads_values and not (request.secrets or request.reveal):
        earlier = {name: deployed.variables.get(name, "") for name in deployed.generated_variables}
        content = hide_values(content, earlier, generated)
    return GetRevisionResponse(
        revision=found and _for_clients(found, access), content=content, outline=outline
    )


def _outline(sources: StackSources) -> StackSources:
    """Keep what a deploy compares to notice a missing file or variable: the names, and which values are empty."""

    def hide(values: Mapping[str, str]) -> dict[str, str]:
        return {
            name: value if name == "COMPOSE_PROFILES" else value and HIDDEN for name, value in values.items()
        }

    def outlined(file: SourceFile) -> SourceFile:
        has_variables = file.name in sources.env_files or posixpath.basename(file.name) == ".env"
        values = parse_env_file(file, sources.variables) if has_variables else {}
        return replace(file, data=render_env_file(hide(values)))

    return replace(sources, files=tuple(map(outlined, sources.files)), variables=hide(sources.variables))


def _with_payloads(view: View, factory: ObjectFactory, sources: StackSources, secrets: bool) -> StackSources:
    """Return a revision's source files, with the data of config files and secret files filled in from the store.

    If `secrets` is false, each secret's value is replaced with a placeholder. Nothing is filled in for a secret or
    config that has been removed.
    """

    def payload(id: str) -> bytes | None:
        found = view.get(Secret, id) or view.get(Config, id)
        if isinstance(found, Secret) and not secrets:
            return KEPT_SECRET + id.encode()
        return found and factory.content(found)

    def filled(file: SourceFile) -> SourceFile:
        data = file.data if file.kind == "file" else payload(file.source)
        return replace(file, kind="unused", source="") if data is None else replace(file, data=data)

    found = {key: payload(id) for key, id in sources.secret_variables.items()}
    variables = {key: data.decode(errors="replace") for key, data in found.items() if data is not None}
    return replace(
        sources, files=tuple(map(filled, sources.files)), variables={**sources.variables, **variables}
    )


def _for_clients(revision: StackRevision, access: Access) -> StackRevision:
    """Drop what only the managers read. A host name may hold a value, which no mask finds in lower case."""
    output = "" if revision.stack in access.withheld else revision.output
    return replace(revision, content=b"", log=b"", declared_names=(), output=output)
