"""The Control methods that list, get, create, update and remove single objects."""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from manager import query
from manager.auth.permissions import Permissions
from manager.auth.rbac import Access
from manager.auth.redaction import box, redacted
from manager.auth.withholding import Withholding
from manager.bundles.references import claim_bundles
from manager.cluster.settings import change_settings
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.manager_info import ManagerInfo
from manager.core.planner import Transaction
from manager.core.state import View
from manager.core.writes import dry_run, when_free
from manager.data.replacements.refreshes import authorize_refresh
from manager.data.replacements.requests import Subject, stage_replacement
from manager.data.requests import handlers as volume_handlers
from manager.data.restore_points.remover import VolumeRemover
from manager.data.volumes.copies import list_writers
from manager.images.inventory import Inventory
from manager.mounts import one_offs
from manager.mounts.backup_series import end_restore, request_state_backup
from manager.nodes import changes as node_changes
from manager.nodes.disk_survey import DiskSurvey
from manager.query import cluster_of
from manager.releases import edits
from manager.releases.handlers.pinning import ImagePinning
from manager.releases.history import trim_histories
from manager.releases.restores import definition as restores
from manager.secrets.changes import update_labels
from manager.services import desired
from manager.services import handlers as service_handlers
from manager.stacks import purging, removal
from pyswarm.api import (
    ALL_RISKS,
    CreateRequest,
    GetRequest,
    ListRequest,
    ListResponse,
    ObjectBox,
    RemoveRequest,
    ReplacementRequest,
    ReplacementResponse,
    RisksResponse,
    SpecBox,
    UpdateRequest,
    Write,
)
from pyswarm.errors import Conflict, Fatal, Invalid, PermissionDenied
from pyswarm.identity.mentions import display_name
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Cluster, Config, Kind, Network, Node, Object, Reason, Secret, Service, Volume
from pyswarm.plumbing.clock import Clock, encode_id
from pyswarm.rules import validate
from pyswarm.rules.tasks.states import last_made
from pyswarm.transport.rpc import Peer

_CREATED: tuple[Kind, ...] = ("service", "network", "volume", "secret", "config")


@dataclass
class _Recorded[T]:
    """A change to one object. If that is a service of a stack, a revision is added to the stack's history."""

    authorized: Callable[[Transaction], T]
    factory: ObjectFactory
    risks: tuple[Reason, ...] = ()
    """Set once the change has run. They are not in its result, which the controller replaces with the stored object."""

    def __call__(self, tx: Transaction) -> T:
        result = self.authorized(tx)
        claim_bundles(tx)
        edits.record_changes(tx, self.factory)
        self.risks = tx.risks
        return result


@dataclass(frozen=True)
class ObjectService:
    controller: Controller
    clock: Clock
    permissions: Permissions
    factory: ObjectFactory
    manager: ManagerInfo
    pinning: ImagePinning
    inventory: Inventory
    disk_survey: DiskSurvey
    withholding: Withholding
    volume_remover: VolumeRemover

    async def list(self, request: ListRequest, peer: Peer) -> ListResponse:
        kind = query.kind_named(request.kind)
        filters = query.resolve_self(request.filters, self.manager.node_id)

        def listed(view: View) -> ListResponse:
            visible = self.withholding.selector(self.permissions.access(view, peer), view, filters)
            selected = [o for o in query.select(view, kind, filters) if visible(o) and not query.removed(o)]
            if request.by_stack:
                return ListResponse(
                    stacks=query.stack_sizes(selected), revision=self.controller.state.revision
                )
            part, following = query.page(selected, kind, request.after)
            counted = [o for o in part if isinstance(o, Service)] if request.counted else ()
            return ListResponse(
                **{f"{kind}s": tuple(map(redacted, part))},  # pyright: ignore[reportArgumentType]
                revision=self.controller.state.revision,
                next=following,
                counts=tuple(query.counts(view, each) for each in counted),
            )

        return await self.controller.read_latest(listed)

    async def get(self, request: GetRequest, peer: Peer) -> ObjectBox:
        kind = query.kind_named(request.kind)
        if kind == "node" and request.ref == "self":
            return box(await self.permissions.find(kind, self.manager.node_id, peer))
        if kind == "cluster" and not request.ref:
            return box(await self.controller.read_latest(cluster_of))

        def found(view: View) -> ObjectBox:
            # Whoever asks for the last run tries tasks next, and does not show this error.
            sees = self.permissions.access(view, peer).sees
            obj = query.find(view, kind, request.ref, sees, suggest=not request.last_run)
            standalone = request.last_run and isinstance(obj, Service) and workload_of(obj.spec) is RUN
            run = last_made(view.tasks_of_service(obj.id)) if standalone else None
            return box(obj) if run is None else replace(box(obj), task=box(run).task)

        return await self.controller.read_latest(found)

    def _recorded[T](self, peer: Peer, request: Write, mutation: Callable[[Transaction], T]) -> _Recorded[T]:
        return _Recorded(self.permissions.authorized(peer, mutation, request.accepted_risks), self.factory)

    async def create(self, request: CreateRequest, peer: Peer) -> ObjectBox:
        spec = request.spec
        if spec.service is not None:
            validate.service(spec.service)  # before its image is looked up
            pinned, _ = await self.pinning.pinned(peer, [spec.service], request.resolve_image)
            spec = replace(spec, service=pinned[0])
        request = replace(request, spec=spec)
        mutation = self._recorded(peer, request, lambda tx: self.stage_create(tx, request, peer))
        created = await when_free(self.controller, self.clock, mutation)
        return replace(box(created), risks=mutation.risks)

    def stage_create(self, tx: Transaction, request: CreateRequest, peer: Peer) -> Object:
        spec, id = request.spec, _id_for(request.idempotency_key)
        kind = _kind_in(spec)
        known = tx.view.get(kind, id) if kind is not None and id else None
        if known is not None:
            if not self.permissions.access(tx.view, peer).sees(known):
                raise Conflict("another user has already created an object with this idempotency key")
            return known
        if spec.service is not None:
            service = desired.with_one_off_login(tx.view, spec.service)
            return desired.create_service(tx, one_offs.with_inherited_volumes(tx.view, service), id)
        if spec.network is not None:
            return self.factory.network(tx, spec.network, id)
        if spec.volume is not None:
            return self.factory.volume(tx, spec.volume, id)
        if spec.secret is not None:
            return self.factory.secret(tx, spec.secret, id)
        if spec.config is not None:
            return self.factory.config(tx, spec.config, id)
        raise Invalid("a create request needs the spec of a service, network, volume, secret or config")

    async def update(self, request: UpdateRequest, peer: Peer) -> ObjectBox:
        spec = request.spec
        if spec.service is not None and not request.rollback:
            requested = spec.service
            if request.previous_login:
                requested = await self.controller.read(partial(desired.with_previous_login, requested))
            pinned, _ = await self.pinning.pinned(peer, [requested], request.resolve_image)
            spec = replace(spec, service=pinned[0])
        request = replace(request, spec=spec)
        mutation = self._recorded(peer, request, lambda tx: self.stage_update(tx, request, peer))
        guarded = await self.inventory.guarded(mutation) if request.rollback else mutation
        updated = await self.controller.submit(guarded)
        if isinstance(updated, Cluster):
            try:
                self.manager.apply_autolock(await self.controller.read(cluster_of))
            except OSError as error:
                if not updated.spec.autolock:  # otherwise the client must go on to fetch the new key
                    raise Fatal(f"updated, but the leader still needs its unlock key: {error}") from None
        return replace(box(updated), risks=mutation.risks)

    def stage_update(self, tx: Transaction, request: UpdateRequest, peer: Peer) -> Object:
        access = self.permissions.access(tx.view, peer)
        obj = query.find(tx.view, query.kind_named(request.kind), request.id, access.sees)
        access.authorize_change(tx.view, obj)  # before its content is compared with the request
        if request.version and request.version != obj.meta.version:
            raise Conflict(
                f"{request.kind} {display_name(obj)} was changed meanwhile by another request: read it "
                "again and retry"
            )
        spec = request.spec
        match obj:
            case Service():
                return service_handlers.stage_update(tx, obj, request)
            case Node() if spec.node is not None:
                if request.external_addrs is not None:
                    obj = node_changes.with_external_addrs(tx.view, obj, request.external_addrs)
                return node_changes.update_node(tx, obj, spec.node)
            case Cluster() if request.restored_services is not None:
                return end_restore(tx, obj, request.restored_services)
            case Cluster() if request.take_over or request.new_repository:
                return request_state_backup(
                    tx, obj, take_over=request.take_over, new_repository=request.new_repository
                )
            case Cluster() if spec.cluster is not None:
                changed = change_settings(tx, obj, spec.cluster, self.factory, self.manager)
                trim_histories(tx)
                return changed
            case Volume():
                return volume_handlers.stage_update(tx, obj, request, access)
            case Secret() if spec.secret is not None:
                wanted = replace(spec.secret, labels=obj.spec.labels, data=obj.spec.data)
                same = wanted == obj.spec and spec.secret.data in (b"", self.factory.content(obj))
                return update_labels(tx, obj, spec.secret.labels, same)
            case Config() if spec.config is not None:
                data = spec.config.data or obj.spec.data
                same = replace(spec.config, labels=obj.spec.labels, data=data) == obj.spec
                return update_labels(tx, obj, spec.config.labels, same)
            case Network() if spec.network is not None:
                if replace(spec.network, labels=obj.spec.labels) != obj.spec:
                    raise Invalid(f"network {obj.spec.name}: only its labels can be updated")
                tx.put(relabelled := replace(obj, spec=spec.network))
                return relabelled
            case _:
                raise Invalid(f"a {request.kind} cannot be updated")

    async def replacement(self, request: ReplacementRequest, peer: Peer) -> ReplacementResponse:
        if specs := [spec for spec in (request.spec, request.job) if spec]:
            await self.pinning.pinned(peer, specs, "never")  # which refuses another stack's image
        mutation = self._recorded(peer, request, lambda tx: self.stage_replacement(tx, request, peer))
        response = await self.controller.submit(mutation)
        return replace(response, risks=mutation.risks)

    def stage_replacement(
        self, tx: Transaction, request: ReplacementRequest, peer: Peer, *, is_trial: bool = False
    ) -> ReplacementResponse:
        access = self.permissions.access(tx.view, peer)
        subject = self._find_subject(tx, request, access)
        volumes = tuple(stage_replacement(tx, subject, request, is_trial=is_trial))
        # Data that a client has made can decide what its services run.
        writers = (service for volume in volumes for service in list_writers(tx.view, volume))
        for service in writers if request.stack else ():
            _authorize_new_data(tx.view, access, service)
        return ReplacementResponse(volumes=volumes)

    def _find_subject(self, tx: Transaction, request: ReplacementRequest, access: Access) -> Subject:
        if request.stack:
            if not access.may("operator", request.stack):
                raise PermissionDenied(
                    f"{access.name} may not replace the data of stack {request.stack}: this requires the operator "
                    "role for it"
                )
            if request.source_stack:
                authorize_refresh(tx.view, access, request.stack, request.source_stack)
                return Subject(request.stack, source_stack=request.source_stack)
            if request.code is None:
                return Subject(request.stack)
            code = replace(request.code, stack=request.stack)
            return Subject(request.stack, None, partial(restores.restore, tx, self.factory, code, access))
        service = query.find(tx.view, "service", request.service, access.sees)
        assert isinstance(service, Service), "a lookup of kind service returns a Service"
        _authorize_new_data(tx.view, access, service)
        return Subject(stack_of(service), service)

    async def remove(self, request: RemoveRequest, peer: Peer) -> RisksResponse:
        stage, accepted, disks = partial(self.stage_remove, request=request), request.accepted_risks, None
        if request.kind == "node" and request.force:
            accepted = (ALL_RISKS,)  # this revokes the node's certificate, which nothing may delay
        elif request.kind == "node":
            trial = self.permissions.authorized(peer, stage, accepted)
            await self.controller.submit(
                partial(dry_run, trial)
            )  # only a caller who may remove it waits for it
            node = await self.permissions.find("node", request.ref, peer)
            assert isinstance(node, Node), "a lookup of kind node returns a Node"
            disks = await self.disk_survey.take((), [node])
        mutation = _Recorded(self.permissions.authorized(peer, stage, accepted, disks), self.factory)
        await self.controller.submit(mutation)
        if request.kind in ("volume", "stack"):
            await self.volume_remover.finish()
        return RisksResponse(risks=mutation.risks)

    def stage_remove(self, tx: Transaction, request: RemoveRequest) -> None:
        if request.kind == "stack" and request.for_good:
            purging.purge(tx, request.ref)
            return
        kind = query.kind_named(request.kind)
        id = query.find(tx.view, kind, request.ref, tx.sees).id
        removal.remove(tx, kind, id, force=request.force, for_good=request.for_good)


def _authorize_new_data(view: View, access: Access, service: Service) -> None:
    access.authorize_change(view, service)
    if not access.everything and not access.may_replace_image(view, service):
        raise PermissionDenied(
            f"{access.name} may not change what service {service.spec.name} runs: this requires the admin role"
        )


def _kind_in(spec: SpecBox) -> Kind | None:
    """Return the kind of object (service, network, ...) whose spec a create request carries, or None."""
    for kind in _CREATED:
        if getattr(spec, kind) is not None:
            return kind
    return None


def _id_for(idempotency_key: str) -> str:
    """Derive the new object's id from an idempotency key, so that a retry on any manager finds the same object. Returns
    "" without a key."""
    if not idempotency_key:
        return ""
    return encode_id(int.from_bytes(hashlib.sha256(idempotency_key.encode()).digest()[:16]))
