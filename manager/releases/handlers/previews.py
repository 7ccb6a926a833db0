"""The Control service's methods for previews, and a deploy's part in them."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import product

from manager import query
from manager.auth import previews as isolation
from manager.auth.permissions import Permissions
from manager.auth.rbac import Access, describe_lending, operator_of
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.core.writes import dry_run
from manager.domains.routing.previews import passwords
from manager.releases.contents import with_network_names
from manager.stacks import previews
from manager.stacks.variables import check_stack_name
from pyswarm.api import AllowInPreviewsRequest, DeployRequest, Empty, PreviewRequest, PreviewsResponse
from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied
from pyswarm.identity.stack_names import member_key, previewed_name
from pyswarm.objects import Preview, Service, StackPreviews
from pyswarm.rules.domains.exposure import keep_in_previews
from pyswarm.specs import JOB_KINDS, ServiceSpec
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True, slots=True)
class PreviewService:
    controller: Controller
    permissions: Permissions

    async def previews(self, request: Empty, peer: Peer) -> PreviewsResponse:
        def read(view: View) -> PreviewsResponse:
            seen = filter(self.permissions.access(view, peer).sees, view.all(StackPreviews))
            return PreviewsResponse(stacks=tuple(sorted(seen, key=lambda record: record.id)))

        return await self.controller.read_latest(read)

    async def open(self, request: PreviewRequest, peer: Peer) -> Preview:
        def write(tx: Transaction) -> Preview:
            # A preview keeps its settings until the deploy is submitted, because its build may fail.
            existing = not request.dry_run and previews.record_of(tx.view, request.stack).named(request.name)
            wanted = replace(request, settings=existing.settings) if existing else request
            return open_preview(tx, self.permissions.begin(tx, peer), wanted)

        return await self.controller.submit(lambda tx: dry_run(write, tx) if request.dry_run else write(tx))

    async def allow(self, request: AllowInPreviewsRequest, peer: Peer) -> Empty:
        def write(tx: Transaction) -> None:
            check_stack_name(request.stack)
            record, entry = previews.record_of(tx.view, request.stack), f"{request.kind} {request.name}"
            if not request.revoke:
                allowed = {
                    *record.allowed,
                    isolation.permission(query.find(tx.view, request.kind, request.name)),
                }
            elif entry in record.allowed:
                allowed = set(record.allowed) - {entry}
            else:
                raise NotFound(f"the previews of stack {request.stack} have no permission for {entry}")
            previews.save(tx, replace(record, allowed=tuple(sorted(allowed))))

        await self.controller.submit(write)
        return Empty()


def open_preview(tx: Transaction, access: Access, request: PreviewRequest) -> Preview:
    access.authorize_stack(tx.view, DeployRequest(stack=request.stack))
    check_stack_name(request.stack)
    preview = previews.open_preview(tx, request.stack, request.name, request.settings)
    access.check_quota(tx.view, tx.changes)
    return preview


def reopen_preview(tx: Transaction, access: Access, request: PreviewRequest) -> None:
    """Open a preview for a deploy, whose files may be older than those that made it private."""
    existing = previews.record_of(tx.view, request.stack).named(request.name)
    if existing and request.settings:
        request = replace(request, settings=keep_in_previews(existing.settings, request.settings))
    open_preview(tx, access, request)


def may_miss(access: Access, stack: str) -> bool:
    """Return whether the caller may learn that no preview is named `stack`. Others must not discover which exist."""
    return any(access.may("operator", name) for name in (stack, previewed_name(stack)))


def access_for(view: View, access: Access, request: DeployRequest) -> Access:
    """Return the rights of a deploy: the caller's, or for a preview, those of an operator of only that preview."""
    preview = view.stack(request.stack).preview
    if preview is None:
        if request.preview is not None and may_miss(access, request.stack):
            raise Conflict(
                f"preview {request.preview.name} was removed after this deploy started: deploy it again"
            )
        if request.preview is not None:  # refuses, as it would if the preview existed
            access.authorize_stack(view, DeployRequest(stack=request.stack))
        return access
    access.authorize_stack(view, DeployRequest(stack=request.stack))
    isolation.refuse_if_removed(preview)
    if preview.is_copy:
        raise Invalid(
            t"stack {request.stack} is a temporary copy of {preview.of}: choose another name, or remove it with "
            t"`pyswarm stack rm {request.stack}`"
        )
    if request.preview is None:
        raise Invalid(
            f"stack {request.stack} is a preview of {preview.of}: deploy it with `--preview {preview.name}`"
        )
    return replace(access, grants=operator_of(request.stack))


def record_deploy(tx: Transaction, access: Access, request: DeployRequest) -> None:
    """Check a deployed preview's names, postpone its expiry, and authorize the secret in the settings for previews."""
    view = tx.view
    if preview := view.stack(request.stack).preview:
        _check_names(view, preview, request.services)
        previews.put(tx, replace(preview, deployed_at=tx.now))
        secret = passwords(view, preview.settings)
        if secret and previews.record_of(view, preview.of).settings is None:
            remedy = f"deploy stack {preview.of} with its `x-pyswarm.previews` first"
            isolation.check_use(view, preview, secret, remedy)
    elif request.previews or request.prune:
        secret = request.previews and passwords(view, request.previews)
        if secret and not access.may_use(secret, request.stack):
            raise PermissionDenied(
                f"{access.name} may not use secret {secret.spec.name} in stack {request.stack}: "
                + describe_lending(secret, request.stack)
            )
    else:
        return
    access.authorize_secrets(view, [secret.spec.name] if secret else ())


def _check_names(view: View, preview: Preview, specs: Sequence[ServiceSpec]) -> None:
    """Raise Conflict if these services may rely on one of production's, whose name does not resolve for them."""
    attachments = [network for spec in specs for network in spec.task.networks]
    for service, spec in product(view.stack(preview.of).members(Service), specs):
        original, key = with_network_names(view, service.spec), member_key(preview.of, service.spec.name)
        joined = {network.target for network in spec.task.networks}
        shared = joined.intersection(network.target for network in original.task.networks)
        has_own = any(key in network.aliases and network.target in joined for network in attachments)
        if shared and not has_own and original.mode.kind not in JOB_KINDS:
            raise Conflict(
                f"service {spec.name} cannot use production's {key} on network {min(shared)}: "
                f"give the preview its own {key} there, or replace the network in compose.preview.yml"
            )
