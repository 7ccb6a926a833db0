"""The Control service, which the leader serves: objects, events, logs and streams.

Reads are answered from the leader's state. The leader is the only writer and applies a commit before acknowledging it,
so reads are linearizable as long as it still holds leadership. Writes go through the controller and are acknowledged
once committed to Raft."""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TypeVar, cast

from manager import query
from manager.auth import command_permissions, contexts
from manager.auth.rbac import Access, access_of, stack_of
from manager.auth.redaction import box, redacted
from manager.backup_series import request_state_backup
from manager.bundles.references import claim_bundles
from manager.bundles.storage import BundleStorage
from manager.changes import desired, nodes, removal, stacks, volumes
from manager.changes.desired import RemovalPending
from manager.changes.factory import ObjectFactory
from manager.changes.ui_certificate import with_ui_key
from manager.changes.ui_domain import new_link, with_ui_link
from manager.control import variables
from manager.control.builds import BuildTracker
from manager.control.certificates import DomainService
from manager.control.events import Events
from manager.control.git import GitService
from manager.control.history import HistoryService
from manager.control.notifications import ChannelService
from manager.control.release_logs import ReleaseLogService
from manager.control.users import UserService, redacted_user, users_of
from manager.control.users import named as named_user
from manager.controller import Controller
from manager.data_path import steps as encryption_steps
from manager.dispatcher.broker import Conversation, LogBroker
from manager.dispatcher.logs import stream_logs
from manager.dispatcher.service import Dispatcher
from manager.encryption_switch import DataPathService
from manager.git import builds as git_builds
from manager.git import sources as git_sources
from manager.git.follower import GitFollower, Workspace
from manager.image_lookup import Images, marked_as_built
from manager.planner import Transaction
from manager.release_images.inventory import Inventory
from manager.release_images.keeper import ImageKeeper
from manager.releases import deploys, edits, order, reading, rollbacks, steps
from manager.releases.auto_update import ImageUpdater
from manager.releases.history import trim_histories
from manager.releases.supervisor import RevisionSupervisor
from manager.state import View
from manager.volumes.backups import REPOSITORY_VERBS, notes_on_existing_backups, with_repository
from pyswarm.api import (
    AbandonDeployRequest,
    AnswerInput,
    CancelReleaseRequest,
    CreateRequest,
    Demand,
    DeployRequest,
    DeployResponse,
    Empty,
    ExecInputMessage,
    ExecOutputMessage,
    FiguresRequest,
    FiguresResponse,
    GetRequest,
    GetRevisionRequest,
    GetRevisionResponse,
    InfoResponse,
    IssueClientRequest,
    IssueClientResponse,
    JoinTokensResponse,
    ListRequest,
    ListResponse,
    LogMessage,
    LogsRequest,
    NodeCommand,
    NodeReply,
    ObjectBox,
    RemoveRequest,
    RemoveStackRequest,
    RevisionsRequest,
    RevisionsResponse,
    RollbackStackRequest,
    RotateCARequest,
    RotateRequest,
    SpecBox,
    StatsRequest,
    StatsResponse,
    UnlockKeyRequest,
    UnlockKeyResponse,
    UpdateRequest,
)
from pyswarm.api.node_commands import BuildImage, LoadImages, PruneImages, RemoveImages
from pyswarm.clock import Clock, encode_id
from pyswarm.concurrency import run_concurrently, within
from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied, Unavailable
from pyswarm.objects import (
    Cluster,
    Config,
    Kind,
    Node,
    Object,
    Secret,
    Service,
    Task,
    TaskState,
    User,
    Volume,
)
from pyswarm.specs import ClusterSpec, ServiceSpec
from pyswarm.status import context_expiry
from pyswarm.status.revisions import in_progress
from pyswarm.status.tasks import last_made
from pyswarm.transport.rpc import Peer
from pyswarm.validation import validate

log = logging.getLogger(__name__)

T = TypeVar("T")
COMMAND_DEPTH = 32
"""The number of messages of a node command that are buffered per direction. An archive is sent in messages of 256
KiB."""
REMOVAL_WAIT = 60.0
"""Seconds that a request waits for a name to be freed by an object that is being removed."""
USAGE_PERIOD = 5.0
"""Seconds between resource usage updates, the same interval at which agents report."""

_CREATED: tuple[Kind, ...] = ("service", "network", "volume", "secret", "config")


@dataclass(frozen=True, slots=True)
class ManagerInfo:
    """Information and callbacks that the manager process provides."""

    node_id: str
    node_addr: str
    version: str
    raft_version: Callable[[], str]
    managers: Callable[[], Sequence[str]]
    """host:port of every manager's API."""
    join_addresses: Callable[[], Sequence[str]]
    state_dir: str
    run_dir: str
    tokens: Callable[[Cluster], tuple[str, str]]
    """Returns a cluster's worker and manager join tokens, as passed to `join`."""
    rotate: Callable[[Cluster, RotateRequest], Cluster]
    sign_client: Callable[[Cluster, str, str, float], str]
    """Signs an administrator's client certificate. Takes the cluster, a name, a CSR (PEM) and a lifetime, and
    returns the certificate (PEM)."""
    sign_user: Callable[[Cluster, str, str, float], str]
    """Signs a registered user's client certificate. Takes the cluster, the user's id, a CSR (PEM) and a lifetime,
    and returns the certificate (PEM)."""
    trust: Callable[[Cluster], str]
    """Returns the currently trusted roots (PEM)."""
    begin_rotation: Callable[[Cluster, RotateCARequest], Cluster]
    """Returns the cluster record with a new root CA next to the current one. May block for seconds."""
    locked: Callable[[Cluster, bool], Cluster]
    """Applies the autolock setting to a cluster record: returns it with an unlock key if autolock is on, and without
    one otherwise. If the second argument is true, a new key replaces the existing one."""
    unlock_key: Callable[[Cluster], str]
    """Returns the unlock key as text, or "" without autolock."""
    inner_socket: str = ""
    """The path of the socket on which this manager's own processes call the control API."""
    apply_autolock: Callable[[Cluster], None] = lambda cluster: None
    """Stores this manager's keys as a committed cluster record requires. A request calls it before it returns, so that
    after a crash the manager does not ask for a key that the user has discarded."""


class Control:
    """The handler of the Control service."""

    def __init__(
        self,
        controller: Controller,
        dispatcher: Dispatcher,
        broker: LogBroker,
        factory: ObjectFactory,
        clock: Clock,
        info: ManagerInfo,
    ) -> None:
        self._controller = controller
        self._dispatcher = dispatcher
        self._broker = broker
        self._images = Images(controller, self.command)
        self._inventory = Inventory(controller, self._images)
        self.image_keeper = ImageKeeper(controller, self._inventory, dispatcher.image_relay)
        self._factory = factory
        self._clock = clock
        self._manager_info = info
        domains = DomainService(controller, clock, dispatcher.proxies, factory.seal)
        self.domains, self.domain_ca = domains.domains, domains.domain_ca
        self.renew_certificate = domains.renew_certificate
        self.data_path = DataPathService(controller, clock, dispatcher.peers.reports)
        self.paths = self.data_path.paths
        user_service = UserService(controller, clock, factory.seal, factory.unseal)
        self.users, self.save_user, self.remove_user = (
            user_service.users,
            user_service.save_user,
            user_service.remove_user,
        )
        self.set_password, self.sign_in, self.sign_out = (
            user_service.set_password,
            user_service.sign_in,
            user_service.sign_out,
        )
        self.renew_session = user_service.renew_session
        self.history = HistoryService(controller, broker, factory, clock, dispatcher.usage_history)
        self.failures, self.past_usage = self.history.failures, self.history.past_usage
        self.events = Events(controller, clock, self.history.events).stream
        self.supervisor = RevisionSupervisor(controller, factory, clock, self.logs, self._inventory)
        workspace = Workspace(
            Path(info.state_dir, "manager", "git"), Path(info.run_dir, "manager", "git"), info.inner_socket
        )
        self.follower = GitFollower(controller, factory, clock, workspace)
        git = GitService(controller, factory, clock, self.follower)
        self.git_sources, self.connect_git, self.change_git = git.sources, git.connect, git.change
        variable_service = variables.VariableService(controller, factory, clock, self.follower.check_soon)
        self.variables, self.change_variables = variable_service.variables, variable_service.change
        self.get_release_log = ReleaseLogService(
            controller, factory, clock, self.supervisor, self.follower, self.history.releases
        ).read
        self.plan_git = git.plan
        self.git_webhook_key, self.git_webhook = git.webhook_key, git.webhook
        self.updater = ImageUpdater(controller, factory, clock, self._images)
        self._builds = BuildTracker(controller, clock)
        self.builds = self._builds.builds
        self.bundles = BundleStorage(controller, factory.seal, clock, trim_histories)
        self.upload_bundle = self.bundles.upload
        channels = ChannelService(controller, factory)
        self.channels, self.add_channel = channels.channels, channels.add
        self.remove_channel, self.test_channel = channels.remove, channels.test

    def _access(self, view: View, peer: Peer) -> Access:
        return access_of(view, peer, self._clock.now())

    async def _find(self, kind: Kind, ref: str, peer: Peer) -> Object:
        return await self._controller.read_latest(
            lambda view: query.find(view, kind, ref, self._access(view, peer).sees)
        )

    def _authorized(self, peer: Peer, mutation: Callable[[Transaction], T]) -> Callable[[Transaction], T]:
        """Wrap a state change so that it runs with the caller's permissions. If it changes an object that the caller
        may not change, it raises PermissionDenied and has no effect."""

        def authorized(tx: Transaction) -> T:
            access = self._access(tx.view, peer)
            tx.by = access.name
            result = mutation(tx)
            access.authorize(tx.view, tx.changes)
            return result

        return authorized

    def _recorded(self, peer: Peer, mutation: Callable[[Transaction], T]) -> Callable[[Transaction], T]:
        """Wrap `mutation`, a change to one object, so that it is checked against the caller's permissions and recorded.

        If it changes a service that belongs to a stack, a revision is added to that stack's history.
        """

        def recorded(tx: Transaction) -> T:
            result = self._authorized(peer, mutation)(tx)
            claim_bundles(tx)
            edits.record_changes(tx, self._factory)
            return result

        return recorded

    # ------------------------------------------------------------------------------ reads

    async def info(self, request: Empty, peer: Peer) -> InfoResponse:
        return await self._controller.read_latest(lambda view: self._info(view, self._access(view, peer)))

    def _info(self, view: View, access: Access) -> InfoResponse:
        tasks = list(view.tasks())
        cluster = view.cluster
        nodes = list(view.nodes())
        return InfoResponse(
            cluster=cast("Cluster", redacted(cluster)) if cluster is not None else None,
            node_id=self._manager_info.node_id,
            node_addr=self._manager_info.node_addr,
            is_leader=True,
            version=self._manager_info.version,
            raft_version=self._manager_info.raft_version(),
            managers=sum(node.role == "manager" for node in nodes),
            nodes=len(nodes),
            services=sum(not query.removed(service) for service in view.services()),
            tasks=len(tasks),
            tasks_running=sum(task.status.state == TaskState.RUNNING for task in tasks),
            tasks_paused=sum(task.status.state == TaskState.RUNNING and task.status.paused for task in tasks),
            manager_addresses=tuple(self._manager_info.managers()),
            state_dir=self._manager_info.state_dir,
            run_dir=self._manager_info.run_dir,
            user=next((redacted_user(user) for user in users_of(view) if user.id == access.user_id), None),
        )

    async def list(self, request: ListRequest, peer: Peer) -> ListResponse:
        kind = query.kind_named(request.kind)
        filters = query.resolve_self(request.filters, self._manager_info.node_id)

        def listed(view: View) -> ListResponse:
            visible = self._access(view, peer).sees
            selected = [o for o in query.select(view, kind, filters) if visible(o) and not query.removed(o)]
            if request.by_stack:
                return ListResponse(
                    stacks=query.stack_sizes(selected), revision=self._controller.state.revision
                )
            part, following = query.page(selected, kind, request.after)
            counted = [o for o in part if isinstance(o, Service)] if request.counted else ()
            return ListResponse(
                **{f"{kind}s": tuple(map(redacted, part))},  # pyright: ignore[reportArgumentType]
                revision=self._controller.state.revision,
                next=following,
                counts=tuple(query.counts(view, each) for each in counted),
            )

        return await self._controller.read_latest(listed)

    async def get(self, request: GetRequest, peer: Peer) -> ObjectBox:
        kind = query.kind_named(request.kind)
        if kind == "node" and request.ref == "self":
            return box(await self._find(kind, self._manager_info.node_id, peer))
        if kind == "cluster" and not request.ref:
            return box(await self._controller.read_latest(_cluster))

        def found(view: View) -> ObjectBox:
            obj = query.find(view, kind, request.ref, self._access(view, peer).sees)
            standalone = request.last_run and isinstance(obj, Service) and obj.spec.standalone
            run = last_made(view.tasks_of_service(obj.id)) if standalone else None
            return box(obj) if run is None else replace(box(obj), task=box(run).task)

        return await self._controller.read_latest(found)

    # ------------------------------------------------------------------------------ writes

    async def create(self, request: CreateRequest, peer: Peer) -> ObjectBox:
        spec = request.spec
        if spec.service is not None:
            validate.service(spec.service)  # before its image is looked up
            pinned, _ = await self._pinned(peer, [spec.service], request.resolve_image)
            spec = replace(spec, service=pinned[0])
        id = _id_for(request.idempotency_key)
        return box(await self._when_free(self._recorded(peer, lambda tx: self._create(tx, spec, id, peer))))

    async def _pinned(
        self, peer: Peer, specs: Sequence[ServiceSpec], resolve: str, *, keep: bool = False
    ) -> tuple[list[ServiceSpec], list[str]]:
        """Look up the specs' images in their registries, and pin them to digests (see `Images.pinned`).

        For a service that already exists, the lookup uses the service's stored registry credentials. To protect these
        credentials, no lookup is done unless the caller has the operator role for every existing service in `specs`. A
        caller without that role loses nothing, because the request is rejected later anyway.
        """

        def caller_owns_all(view: View) -> bool:
            found = filter(None, (view.service_named(spec.name) for spec in specs))
            return all(self._access(view, peer).may("operator", stack_of(each)) for each in found)

        allowed = peer.role != "user" or await self._controller.read(caller_owns_all)
        return await self._images.pinned(specs, resolve if allowed else "never", keep=keep)

    async def _when_free(self, mutation: Callable[[Transaction], T]) -> T:
        """Commit a change to the store. If it needs the name of an object that is still being removed, wait and retry.

        Users often remove a service and recreate it immediately. After waiting for `REMOVAL_WAIT` seconds, this raises
        RemovalPending.
        """
        end = self._clock.monotonic() + REMOVAL_WAIT
        while True:
            try:
                return await self._controller.submit(mutation)
            except RemovalPending as refusal:
                left = end - self._clock.monotonic()
                if left <= 0:
                    raise
                await within(left, self._controller.until(refusal.is_gone))

    def _create(self, tx: Transaction, spec: SpecBox, id: str, peer: Peer) -> Object:
        kind = _kind_in(spec)
        known = tx.view.get(kind, id) if kind is not None and id else None
        if known is not None:
            if not self._access(tx.view, peer).sees(known):
                raise Conflict("another user has already created an object with this idempotency key")
            return known
        if spec.service is not None:
            service = desired.with_private_output(desired.with_one_off_login(tx.view, spec.service))
            return desired.create_service(tx, service, id)
        if spec.network is not None:
            return self._factory.network(tx, spec.network, id)
        if spec.volume is not None:
            return self._factory.volume(tx, spec.volume, id)
        if spec.secret is not None:
            return self._factory.secret(tx, spec.secret, id)
        if spec.config is not None:
            return self._factory.config(tx, spec.config, id)
        raise Invalid("a create request needs the spec of a service, network, volume, secret or config")

    async def update(self, request: UpdateRequest, peer: Peer) -> ObjectBox:
        spec = request.spec
        if spec.service is not None and not request.rollback:
            requested = spec.service
            if request.previous_login:
                requested = await self._controller.read(partial(desired.with_previous_login, requested))
            pinned, _ = await self._pinned(peer, [requested], request.resolve_image)
            spec = replace(spec, service=pinned[0])
        request = replace(request, spec=spec)
        mutation = self._recorded(peer, lambda tx: self._update(tx, request, peer))
        if request.rollback:
            mutation = await self._inventory.guarded(mutation)
        updated = await self._controller.submit(mutation)
        if isinstance(updated, Cluster):
            self._manager_info.apply_autolock(await self._controller.read(_cluster))
        return box(updated)

    def _update(self, tx: Transaction, request: UpdateRequest, peer: Peer) -> Object:
        access = self._access(tx.view, peer)
        obj = query.find(tx.view, query.kind_named(request.kind), request.id, access.sees)
        access.authorize_owner(obj)  # before its content is compared with the request
        if request.version and request.version != obj.meta.version:
            raise Conflict(
                f"{request.kind} {query.display_name(obj)} was changed meanwhile by another request: read it "
                "again and retry"
            )
        spec = request.spec
        match obj:
            case Service():
                return self._update_service(tx, obj, request)
            case Node() if spec.node is not None:
                if request.external_addrs is not None:
                    obj = nodes.with_external_addrs(tx.view, obj, request.external_addrs)
                return nodes.update_node(tx, obj, spec.node)
            case Cluster() if request.take_over or request.new_repository:
                return request_state_backup(
                    tx, obj, take_over=request.take_over, new_repository=request.new_repository
                )
            case Cluster() if spec.cluster is not None:
                return self._update_cluster(tx, obj, spec.cluster)
            case Volume() if request.back_up:
                return volumes.request_backup(
                    tx, obj, take_over=request.take_over, new_repository=request.new_repository
                )
            case Volume() if request.snapshot:
                return volumes.restore_volume(
                    tx, obj, request.snapshot, request.node or "", only=request.only
                )
            case Volume() if request.node is not None:
                if request.move:
                    return volumes.move_volume(tx, obj, request.node)
                return volumes.bind_volume(tx, obj, request.node)
            case Secret() if spec.secret is not None:
                wanted = replace(spec.secret, labels=obj.spec.labels, data=obj.spec.data)
                same = wanted == obj.spec and spec.secret.data in (b"", self._factory.content(obj))
                return desired.update_labels(tx, obj, spec.secret.labels, same)
            case Config() if spec.config is not None:
                data = spec.config.data or obj.spec.data
                same = replace(spec.config, labels=obj.spec.labels, data=data) == obj.spec
                return desired.update_labels(tx, obj, spec.config.labels, same)
            case _:
                raise Invalid(f"a {request.kind} cannot be updated")

    def _update_cluster(self, tx: Transaction, cluster: Cluster, spec: ClusterSpec) -> Cluster:
        spec = with_ui_key(cluster.spec, spec, self._factory.seal)
        host = cluster.spec.ui_domain if spec.ui_domain is None else spec.ui_domain
        spec = replace(spec, proxy=spec.proxy or cluster.spec.proxy, ui_domain=host)
        if spec.data_path_encryption is None:
            spec = replace(spec, data_path_encryption=cluster.spec.data_path_encryption)
        cluster = encryption_steps.begin(tx.view, cluster, spec.data_path_encryption)
        cluster = with_ui_link(tx, cluster, host, self._factory.seal)
        return desired.update_cluster(tx, cluster, spec, lambda c: self._manager_info.locked(c, False))

    def _update_service(self, tx: Transaction, service: Service, request: UpdateRequest) -> Service:
        if request.rollback:
            return desired.rollback_service(tx, service)
        if request.promote:
            return desired.promote_service(tx, service)
        if request.spec.service is None:
            raise Invalid("the request to update the service contains no service spec")
        spec = request.spec.service
        return desired.update_service(tx, service, spec, force=request.force)

    async def remove(self, request: RemoveRequest, peer: Peer) -> Empty:
        kind = query.kind_named(request.kind)

        def remove(tx: Transaction) -> None:
            obj = query.find(tx.view, kind, request.ref, self._access(tx.view, peer).sees)
            removal.remove(tx, kind, obj.id, force=request.force)

        await self._controller.submit(self._recorded(peer, remove))
        return Empty()

    async def deploy(self, request: DeployRequest, peer: Peer) -> DeployResponse:
        services, warnings = await self._pinned_for_deploy(peer, request)
        request = replace(request, services=tuple(services))
        await self.supervisor.advance(request.stack)
        deploy = self._authorized(peer, lambda tx: self._deploy(tx, request, peer))
        response = await self._when_free(partial(_dry_run if request.dry_run else _with_bundles, deploy))
        created = (each.id for each in response.actions if (each.kind, each.action) == ("volume", "create"))
        backed_up = any(volume.backup is not None for volume in request.volumes) and not request.dry_run
        existing = await notes_on_existing_backups(
            self._controller,
            self._broker,
            self._factory.unseal,
            created if backed_up else (),
            self._manager_info.node_id,
        )
        return replace(
            response,
            warnings=(*warnings, *response.warnings, *existing),
            keeps_revisions=True,
            revision=self._controller.state.revision,
        )

    async def _pinned_for_deploy(
        self, peer: Peer, request: DeployRequest
    ) -> tuple[list[ServiceSpec], list[str]]:
        """Pin the stack's images to digests, as the request's `resolve_image` option specifies. An image that this
        deploy has just built is pinned regardless of that option, because without a digest other nodes would look for
        the image in a registry."""
        services = [marked_as_built(spec, request.built_images) for spec in request.services]
        if request.resolve_image == "always":
            return await self._pinned(peer, services, "always", keep=True)
        built = [
            spec for spec in services if spec.task.container.image.partition("@")[0] in request.built_images
        ]
        pinned, warnings = await self._pinned(peer, built, "always", keep=True)
        by_name = {spec.name: spec for spec in pinned}
        specs = [by_name.get(spec.name, spec) for spec in services]
        specs, more = await self._pinned(peer, specs, request.resolve_image, keep=True)
        return specs, [*warnings, *more]

    def _deploy(self, tx: Transaction, request: DeployRequest, peer: Peer) -> DeployResponse:
        access = self._access(tx.view, peer)
        access.authorize_stack(tx.view, request)
        if request.release.git_attempt:
            return git_sources.deploy(tx, self._factory, request, access)
        return git_sources.with_note(
            tx.view, request.stack, deploys.deploy(tx, self._factory, request, access)
        )

    async def rollback_stack(self, request: RollbackStackRequest, peer: Peer) -> DeployResponse:
        def roll_back(tx: Transaction) -> DeployResponse:
            access = self._access(tx.view, peer)
            access.authorize_stack(tx.view, DeployRequest(stack=request.stack))
            response = rollbacks.rollback(
                tx, self._factory, request.stack, request.number, access, keep_secrets=request.keep_secrets
            )
            if request.dry_run and response.stack_revision is not None:
                staged = GetRevisionRequest(stack=request.stack, number=response.stack_revision.number)
                response = replace(
                    response, restored=reading.revision(tx.view, self._factory, staged, access).content
                )
            return git_sources.pause_after_rollback(tx, request.stack, response)

        await self.supervisor.advance(request.stack)
        mutation = await self._inventory.guarded(self._authorized(peer, roll_back))
        return await self._when_free(partial(_dry_run, mutation) if request.dry_run else mutation)

    async def cancel_release(self, request: CancelReleaseRequest, peer: Peer) -> DeployResponse:
        def cancel(tx: Transaction) -> DeployResponse:
            access = self._access(tx.view, peer)
            access.authorize_stack(tx.view, DeployRequest(stack=request.stack))
            has_revision = any(map(in_progress, tx.view.revisions(request.stack)))
            if not has_revision and self.follower.cancel(tx, request.stack, access.name):
                return DeployResponse()
            keep_output(tx)
            return steps.cancel(tx, self._factory, request.stack, access, lost_images)

        await self._controller.read(
            lambda view: self._access(view, peer).authorize_stack(view, DeployRequest(stack=request.stack))
        )
        await self.supervisor.advance(request.stack)
        keep_output = await self.supervisor.output_keeper(request.stack)
        lost_images = await self._inventory.lost_images(
            lambda tx: steps.cancel(tx, self._factory, request.stack, self._access(tx.view, peer))
        )
        return await self._when_free(self._authorized(peer, cancel))

    async def abandon_deploy(self, request: AbandonDeployRequest, peer: Peer) -> Empty:
        def abandon(tx: Transaction) -> None:
            self._access(tx.view, peer).authorize_stack(tx.view, DeployRequest(stack=request.stack))
            order.note_abandoned(tx, request.stack)

        await self._controller.submit(abandon)
        return Empty()

    async def revisions(self, request: RevisionsRequest, peer: Peer) -> RevisionsResponse:
        await self.supervisor.advance(
            request.stack
        )  # a client that saw the stack converge must also see the revision's outcome
        return await self._controller.read_latest(
            lambda view: RevisionsResponse(
                revisions=reading.revisions(view, request.stack, self._access(view, peer)),
                start=order.start(view, request.stack, self._clock.now())
                if self._access(view, peer).may("viewer", request.stack)
                else None,
            )
        )

    async def get_revision(self, request: GetRevisionRequest, peer: Peer) -> GetRevisionResponse:
        return await self._controller.read_latest(
            lambda view: reading.revision(view, self._factory, request, self._access(view, peer))
        )

    async def remove_stack(self, request: RemoveStackRequest, peer: Peer) -> DeployResponse:
        def remove(tx: Transaction) -> DeployResponse:
            variables.detach(tx, self._factory, request.stack)
            response = stacks.remove_stack(tx, request.stack)
            order.note_removal(tx, request.stack)
            return response

        return await self._controller.submit(self._authorized(peer, remove))

    async def join_tokens(self, request: RotateRequest, peer: Peer) -> JoinTokensResponse:
        if request.worker_token or request.manager_token:
            await self._controller.submit(self._authorized(peer, lambda tx: self._rotate(tx, request)))
        cluster = await self._controller.read_latest(_cluster)
        worker, manager = self._manager_info.tokens(cluster)
        return JoinTokensResponse(
            worker=worker, manager=manager, addresses=tuple(self._manager_info.join_addresses())
        )

    async def issue_client(self, request: IssueClientRequest, peer: Peer) -> IssueClientResponse:
        """Issue a client certificate. Users can request one only for themselves; administrators can request one for any
        user. If the request names no user and the caller has no user account (for example root on the local socket),
        the certificate grants unrestricted access."""
        cluster, user, access = await self._controller.read_latest(
            lambda view: (_cluster(view), self._client_of(view, request.user, peer), self._access(view, peer))
        )
        lifetime = contexts.lifetime(request.lifetime, admin=access.everything)
        if user is not None:
            cert = await asyncio.to_thread(
                self._manager_info.sign_user, cluster, user.id, request.csr, lifetime
            )
        else:
            cert = await asyncio.to_thread(
                self._manager_info.sign_client, cluster, request.name, request.csr, lifetime
            )
        if issued := context_expiry.of_certificate(request.name, cert):
            await self._controller.submit(partial(contexts.record, user.id if user else "", issued))
        return IssueClientResponse(
            cert=cert, ca=self._manager_info.trust(cluster), managers=tuple(self._manager_info.managers())
        )

    def _client_of(self, view: View, name: str, peer: Peer) -> User | None:
        access = self._access(view, peer)
        wanted = name or (access.name if access.user_id else "")
        if not access.everything and wanted != access.name:
            raise PermissionDenied(
                f"{access.name} may not export a context for {wanted}: this requires the admin role"
            )
        return named_user(users_of(view), wanted) if wanted else None

    async def rotate_ca(self, request: RotateCARequest, peer: Peer) -> Empty:
        """Start rotating the root CA. The leader's reconcilers complete the rotation."""
        cluster = await self._controller.read_latest(_cluster)
        changed = await asyncio.to_thread(self._manager_info.begin_rotation, cluster, request)

        def write(tx: Transaction) -> None:
            validate.cluster(changed.spec)
            if tx.view.cluster is None or tx.view.cluster.meta.version != cluster.meta.version:
                raise Conflict("the cluster's settings were changed meanwhile by another request: try again")
            # Removed nodes still have the keys of the web UI's link.
            link = changed.ui_link and new_link(changed.id, tx.now, self._factory.seal)
            tx.put(replace(changed, ui_link=link))

        await self._controller.submit(self._authorized(peer, write))
        return Empty()

    async def unlock_key(self, request: UnlockKeyRequest, peer: Peer) -> UnlockKeyResponse:
        """Return the managers' unlock key, first rotating it if requested. Raises Conflict if a rotation is requested
        while autolock is off."""

        def rotate(tx: Transaction) -> None:
            cluster = tx.view.cluster
            if cluster is None or not cluster.spec.autolock:
                raise Conflict(
                    "managers are not locked: enable autolock with `pyswarm swarm update --autolock=true`"
                )
            tx.put(self._manager_info.locked(cluster, True))

        if request.rotate:
            await self._controller.submit(self._authorized(peer, rotate))
        cluster = await self._controller.read_latest(_cluster)
        if request.rotate:
            self._manager_info.apply_autolock(cluster)
        return UnlockKeyResponse(key=self._manager_info.unlock_key(cluster))

    def _rotate(self, tx: Transaction, request: RotateRequest) -> None:
        if tx.view.cluster is not None:
            tx.put(self._manager_info.rotate(tx.view.cluster, request))

    # ------------------------------------------------------------------------------ streams

    async def logs(self, request: LogsRequest, peer: Peer) -> AsyncIterator[LogMessage]:
        def visible(view: View) -> Callable[[Object], bool]:
            return self._access(view, peer).sees

        stored = await self.history.stored_logs(request, peer)
        async for message in stream_logs(self._controller, self._broker, request, visible, stored):
            yield message

    async def exec(
        self, messages: AsyncIterator[ExecInputMessage], peer: Peer
    ) -> AsyncIterator[ExecOutputMessage]:
        first = await anext(messages, None)
        if first is None or first.start is None:
            raise Invalid("an exec must start with a message that specifies the command")
        task = await self._find("task", first.start.task, peer)
        assert isinstance(task, Task)
        if task.status.state != TaskState.RUNNING and task.status.state != TaskState.STARTING:
            why = f": {task.status.err}" if task.status.err else ""
            raise Conflict(f"task {task.name} is not running (it is {task.status.state.name.lower()}{why})")
        demand = Demand(id="", exec=replace(first.start, task=task.id))
        async with (
            self._broker.ask(task.node_id, demand) as conversation,
            run_concurrently(_feed_exec(conversation, messages)),
        ):
            async for answer in conversation.answers():
                if answer.reply is not None:
                    raise answer.reply.error()
                if answer.exec is not None:
                    yield answer.exec
                    if answer.exec.kind == "exit":
                        return
            raise Unavailable(f"the connection to node {conversation.node_name} was lost")

    async def command(self, messages: AsyncIterator[NodeCommand], peer: Peer) -> AsyncIterator[NodeReply]:
        first = await anext(messages, None)
        if first is None or not first.verb:
            raise Invalid("a node command must start with a message that names the command")
        if first.verb in REPOSITORY_VERBS:
            first = await self._controller.read(
                partial(with_repository, command=first, unseal=self._factory.unseal)
            )
        if first.verb == PruneImages.verb:
            first = await self._controller.read(partial(reading.keeping_images, command=first))
        if first.verb == BuildImage.verb:
            first = await self._controller.read(partial(git_builds.confined, command=first))
        node_id = (
            (await self._find("node", first.node, peer)).id if first.node else self._manager_info.node_id
        )
        first = replace(first, node=node_id)
        async with (
            self._broker.ask(node_id, Demand(id="", command=first), COMMAND_DEPTH) as conversation,
            run_concurrently(_feed_command(conversation, messages)),
        ):
            with self._builds.tracking(first, peer) as note:
                async for answer in conversation.answers():
                    if (reply := answer.reply) is not None:
                        note(reply)
                        if first.verb in (RemoveImages.verb, LoadImages.verb):
                            self.image_keeper.recheck()
                        yield await self._filter_reply(first.verb, reply, peer)
                        if reply.kind in ("result", "error"):
                            return
            raise Unavailable(f"the connection to node {conversation.node_name} was lost")

    async def _filter_reply(self, verb: str, reply: NodeReply, peer: Peer) -> NodeReply:
        if verb not in command_permissions.ROW_FILTERS or reply.kind != "result":
            return reply
        return await self._controller.read(
            lambda view: command_permissions.filter_reply(self._access(view, peer), view, verb, reply)
        )

    async def stats(self, request: StatsRequest, peer: Peer) -> StatsResponse:
        latest = self._dispatcher.stats
        wanted = await self._controller.read(lambda view: self._visible_stats(view, request.tasks, peer))
        return StatsResponse(stats=tuple(latest[task] for task in wanted if task in latest))

    async def figures(self, request: FiguresRequest, peer: Peer) -> AsyncIterator[FiguresResponse]:
        with_history = True
        while True:
            yield await self._controller.read(
                partial(self._current_usage, request.services, with_history, peer)
            )
            with_history = False
            await asyncio.sleep(USAGE_PERIOD)

    def _current_usage(
        self, services: Sequence[str], with_history: bool, peer: Peer, view: View
    ) -> FiguresResponse:
        """Return the current resource usage of the services that the caller may see."""
        access, used = self._access(view, peer), self._dispatcher.usage_history
        if access.everything:
            return used.now(services, with_history=with_history)

        def visible(id: str) -> bool:
            return (service := view.get(Service, id)) is not None and access.sees(service)

        found = used.now(list(filter(visible, services)), with_history=with_history)
        return replace(found, services=tuple(use for use in found.services if visible(use.id)))

    def _visible_stats(self, view: View, tasks: Sequence[str], peer: Peer) -> Sequence[str]:
        """Return the requested tasks whose stats the caller may see."""
        access, wanted = self._access(view, peer), tasks or sorted(self._dispatcher.stats)
        if access.everything:
            return wanted
        return [id for id in wanted if (task := view.get(Task, id)) is not None and access.sees(task)]


def _cluster(view: View) -> Cluster:
    if view.cluster is None:
        raise NotFound("the cluster is still initializing: try again in a moment")
    return view.cluster


def _with_bundles(mutation: Callable[[Transaction], T], tx: Transaction) -> T:
    """Make a change whose bundles must have been uploaded. A dry run comes before the upload."""
    result = mutation(tx)
    claim_bundles(tx)
    return result


def _dry_run(deploy: Callable[[Transaction], DeployResponse], tx: Transaction) -> DeployResponse:
    """Run a deploy as a dry run: stage it, then undo it."""
    try:
        return deploy(tx)
    finally:
        tx.undo()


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


async def _feed_exec(conversation: Conversation, messages: AsyncIterator[ExecInputMessage]) -> None:
    async for message in messages:
        await conversation.send(AnswerInput(exec=message))
    await conversation.finish_input()


async def _feed_command(conversation: Conversation, messages: AsyncIterator[NodeCommand]) -> None:
    async for message in messages:
        await conversation.send(AnswerInput(command=message))
    await conversation.finish_input()
