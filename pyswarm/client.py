"""The control API client, used by the command line, the Engine API and tests.

Methods take and return specs and objects, and raise the errors of `pyswarm.errors`. Each `Client` is one gRPC channel;
use it as `async with Client.local(socket) as client`."""

import os
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager, nullcontext, suppress
from copy import copy
from dataclasses import replace
from pathlib import Path
from types import TracebackType
from typing import Self, cast
lazy import asyncio
lazy import warnings

from pyswarm import api
from pyswarm.api import (
    EventMessage,
    methods,
)
from pyswarm.api.control import unbox
from pyswarm.errors import Conflict, Invalid, PermissionDenied, PyswarmError, Unavailable, Unconfirmed
from pyswarm.identity.container_ids import task_reference
from pyswarm.identity.stack_names import IN_ANY_STACK
from pyswarm.objects import (
    Channel,
    Cluster,
    Config,
    ContainerStats,
    DeployStart,
    GitSource,
    Kind,
    Network,
    Node,
    Object,
    Preview,
    Reason,
    Secret,
    Service,
    StackPreviews,
    StackRevision,
    Task,
    User,
    Volume,
)
from pyswarm.specs import (
    ClusterSpec,
    ConfigSpec,
    ExternalCA,
    NetworkSpec,
    NodeSpec,
    SecretSpec,
    ServiceSpec,
    SsoSettings,
    VolumeSpec,
    with_replicas,
)
lazy from pyswarm.host.nodeconfig import SOCKET_GROUP
lazy from pyswarm.logs.batches import unpacked
lazy from pyswarm.logs.ordering import in_batches, in_order, whole
lazy from pyswarm.plumbing.concurrency import end
lazy from pyswarm.rules.services.replica_counts import ServiceCounts
lazy from pyswarm.rules.stacks.generated_values import refuse_placeholders
lazy from pyswarm.status.risks import describe_unknown_name, is_acceptance
lazy from pyswarm.transport.change_notifier import ChangeNotifier
lazy from pyswarm.transport.consent import Consent, WriteResponse
lazy from pyswarm.transport.planning import PlanningStub, fetch_plan
lazy from pyswarm.transport.rpc import TLS, Peer, Stub, channel
lazy from pyswarm.transport.shared_reads import SharedReads
lazy from pyswarm.transport.started_work import StartedWork
lazy from pyswarm.transport.sync_grpc import LocalStub

MAX_WRITE_ATTEMPTS = 100
"""Maximum number of attempts for an update that keeps failing with Conflict, because other writers change the same
object."""
Spec = ServiceSpec | NetworkSpec | VolumeSpec | SecretSpec | ConfigSpec | NodeSpec | ClusterSpec

_BOX: Mapping[type, str] = {
    ServiceSpec: "service",
    NetworkSpec: "network",
    VolumeSpec: "volume",
    SecretSpec: "secret",
    ConfigSpec: "config",
    NodeSpec: "node",
    ClusterSpec: "cluster",
}
_KIND: Mapping[type, Kind] = {
    Service: "service",
    Task: "task",
    Node: "node",
    Network: "network",
    Volume: "volume",
    Secret: "secret",
    Config: "config",
    Cluster: "cluster",
}


def box(spec: Spec) -> api.SpecBox:
    """Wrap a spec in a SpecBox message."""
    return api.SpecBox(**{_BOX[type(spec)]: spec})  # pyright: ignore[reportArgumentType] - the table pairs them


def update_request(obj: Object, spec: Spec) -> api.UpdateRequest:
    """Return the request that gives an object this spec, for `Client.expect`."""
    return api.UpdateRequest(kind=_KIND[type(obj)], id=obj.id, spec=box(spec))


def _after_autoscaling(
    read: Object, now: Object, request: api.UpdateRequest
) -> tuple[Object, api.UpdateRequest]:
    """Return an object and its update as if the caller had read the autoscaler's latest count."""
    if not (isinstance(read, Service) and isinstance(now, Service) and read.spec.autoscale):
        return read, request
    spec, count = request.spec.service, now.spec.mode.replicas
    if spec is not None and spec.mode == read.spec.mode:
        request = replace(request, spec=box(with_replicas(spec, count)))
    return replace(read, spec=with_replicas(read.spec, count)), request


def _connect(target: str, tls: TLS | None, timeout: float) -> Stub:
    return Stub(channel(target, tls=tls), timeout)


class Client:
    """A connection to any manager."""

    def __init__(
        self,
        target: str,
        tls: TLS | None = None,
        timeout: float = 30.0,
        *,
        stub: Stub | LocalStub | None = None,
    ) -> None:
        """Create a client for the manager at the gRPC address `target`. If `stub` is given, calls are made through it,
        and no new channel is opened."""
        # `LocalStub` supports only unary calls; a caller that passes one must not open streams.
        self._stub: Stub | SharedReads = (
            cast("Stub", stub) if stub is not None else _connect(target, tls, timeout)
        )
        self.target = target
        self.consent: Consent | None = None
        self._notifiers: dict[tuple[tuple[str, str], ...], ChangeNotifier] = {}
        self._seen_events: dict[ChangeNotifier, int] = {}

    @classmethod
    def local(cls, socket: Path, timeout: float = 30.0, *, at_once: bool = False) -> Self:
        """Connect through the manager's Unix socket. Raises Unavailable if the socket does not exist, and
        PermissionDenied if this user cannot access it. With `at_once`, unary (non-streaming) calls block instead of
        using an event loop (see `sync_grpc`)."""
        try:
            socket.stat()  # `exists` is False for a directory that this user cannot enter
        except OSError as error:
            exists = isinstance(error, PermissionError)
        else:
            exists = True
        if exists and not os.access(socket, os.R_OK | os.W_OK):
            raise PermissionDenied(
                f"permission denied while trying to connect to the pyswarm manager at unix://{socket}: use sudo, or "
                f"become a member of the group {SOCKET_GROUP} (`usermod -aG {SOCKET_GROUP} USER`, then log in again)"
            )
        if not exists:
            raise Unavailable(
                f"cannot connect to the pyswarm manager at unix://{socket}: is this node in a cluster? "
                "Create one with `pyswarm init` as root, or on a server with `pyswarm init ssh://root@server`, or "
                "select a manager with --host or --context"
            )
        if not at_once:
            return cls(f"unix:{socket}", timeout=timeout)
        return cls(f"unix:{socket}", stub=LocalStub(socket, timeout))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        for notifier in self._notifiers.values():
            await notifier.close()
        await self._stub.close()

    def recording(self, started_work: StartedWork) -> Self:
        """Return a client on the same connection that records which work its calls start in the cluster."""
        other = copy(self)
        other._stub = self._stub.recording(started_work)
        return other

    def speaking_for(self, caller: Peer) -> Self:
        """Return a client that makes its calls on behalf of `caller`. The web UI and the Engine API use this to act for
        their users.

        The new client shares this client's connection, and stops working when this client is closed.
        """
        other = copy(self)
        other._stub = self._stub.speaking_for(caller)
        return other

    @asynccontextmanager
    async def sharing_reads(self) -> AsyncGenerator[Self]:
        """Yield a client that sends equal reads once, so that they can be started early and together.

        It becomes an ordinary client after the block, or at its first call that may write. Until then, do not poll."""
        other, shared = copy(self), SharedReads(self._stub)
        other._stub = shared
        try:
            yield other
        finally:
            shared.stop_sharing()
            await end(*shared.answers.values())

    # ------------------------------------------------------------------------------ risks

    def with_consent(self, consent: Consent) -> Self:
        """Return a client on the same connection, whose writes pass their risks to `consent`."""
        other = copy(self)
        other.consent = consent
        return other

    def accepting(self, *risks: str) -> Self:
        """Return a client on the same connection, whose writes go ahead despite the risks with these names.

        Without this, a write that would lose data or lower a protection raises Unconfirmed, which names them.
        An unknown name accepts nothing, and causes a `UserWarning`."""
        for name in risks:
            if not is_acceptance(name):
                warnings.warn(describe_unknown_name(name), stacklevel=2)
        consent = self.consent or Consent(warn=lambda _: None)
        return self.with_consent(
            replace(consent, accepted=(*consent.acceptances, *filter(is_acceptance, risks)))
        )

    @property
    def _acceptances(self) -> tuple[str, ...]:
        return self.consent.acceptances if self.consent else ()

    async def check_risks(self, writes: Sequence[api.Write]) -> tuple[Reason, ...]:
        """Return the risks that these writes have together, without making them."""
        request = api.CheckRisksRequest(writes=tuple(map(api.WriteBox.of, writes)))
        with suppress(PermissionDenied):  # the write itself reports a missing role
            return (await self._stub.unary(methods.CHECK_RISKS, request, timeout=120)).risks
        return ()

    def planning(self) -> Self:
        """Return a client on the same connection that cannot write. Its first write raises Planned, with its plan."""
        other = copy(self)
        other._stub = cast("Stub", PlanningStub(self._stub))  # it has the methods that a client calls
        return other

    async def plan(self, writes: Sequence[object]) -> api.RisksResponse:
        """Return the effects and risks of requests without sending them. Raises the error of one that would fail."""
        return await fetch_plan(self._stub, writes)

    async def expect(self, writes: Iterable[api.Write]) -> None:
        """Declare the writes of a command that has several steps, so that it is refused or asks before the first."""
        if self.consent is not None:
            await self.consent.expect(list(writes), self.check_risks)

    async def _send_write[WriteT: api.Write, AnswerT: WriteResponse](
        self, method: methods.Unary[WriteT, AnswerT], write: WriteT, *, timeout: float | None = None
    ) -> AnswerT:
        async def call(request: WriteT) -> AnswerT:
            return await self._stub.unary(method, request, timeout=timeout)

        is_dry_run = isinstance(write, api.DeployRequest | api.RollbackStackRequest) and write.dry_run
        if self.consent is None or is_dry_run:
            return await call(write)
        return await self.consent.send(write, call, self.check_risks)

    # ------------------------------------------------------------------------------ objects

    async def info(self) -> api.InfoResponse:
        return await self._stub.unary(methods.INFO, api.Empty())

    async def cluster(self) -> Cluster:
        """Return the cluster's record. Raises Unavailable until the first leader has written it."""
        return (await self.info()).require_cluster()

    async def list(self, kind: Kind, filters: Sequence[tuple[str, str]] = ()) -> api.ListResponse:
        """List all objects of one kind, sorted by the manager. See ListRequest for the filters."""
        page = await self.page(kind, filters)
        if not page.next:
            return page
        found = list(getattr(page, f"{kind}s"))
        while page.next:
            page = await self.page(kind, filters, page.next)
            found += getattr(page, f"{kind}s")
        return replace(page, **{f"{kind}s": tuple(found)})

    async def page(
        self, kind: Kind, filters: Sequence[tuple[str, str]] = (), after: str = "", *, counted: bool = False
    ) -> api.ListResponse:
        """Return one page of a kind's objects. `after` is "" for the first page, or the previous page's `next`
        cursor."""
        pairs = tuple(api.Filter(key=k, value=v) for k, v in filters)
        request = api.ListRequest(kind=kind, filters=pairs, after=after, counted=counted)
        return await self._stub.unary(methods.LIST, request)

    async def counted(
        self, filters: Sequence[tuple[str, str]] = ()
    ) -> tuple[Sequence[Service], Mapping[str, ServiceCounts]]:
        """Return the services, and their task counts by service id."""
        pages = [await self.page("service", filters, counted=True)]
        while pages[-1].next:
            pages.append(await self.page("service", filters, pages[-1].next, counted=True))
        found = [each for page in pages for each in page.services]
        counts = [each for page in pages for each in page.counts]
        return found, {
            each.id: ServiceCounts(count.running, count.desired, count.completed)
            for each, count in zip(found, counts, strict=True)
        }

    async def services(self, filters: Sequence[tuple[str, str]] = ()) -> tuple[Service, ...]:
        return (await self.list("service", filters)).services

    async def tasks(self, filters: Sequence[tuple[str, str]] = ()) -> tuple[Task, ...]:
        return (await self.list("task", filters)).tasks

    async def nodes(self, filters: Sequence[tuple[str, str]] = ()) -> tuple[Node, ...]:
        return (await self.list("node", filters)).nodes

    async def managers(self, *, timeout: float | None = None) -> tuple[Node, ...]:
        """Return the nodes that have the manager role. `timeout` is in seconds."""
        request = api.ListRequest(kind="node", filters=(api.Filter(key="role", value="manager"),))
        return (await self._stub.unary(methods.LIST, request, timeout=timeout)).nodes

    async def networks(self, filters: Sequence[tuple[str, str]] = ()) -> tuple[Network, ...]:
        return (await self.list("network", filters)).networks

    async def volumes(self, filters: Sequence[tuple[str, str]] = ()) -> tuple[Volume, ...]:
        return (await self.list("volume", filters)).volumes

    async def secrets(self, filters: Sequence[tuple[str, str]] = ()) -> tuple[Secret, ...]:
        return (await self.list("secret", filters)).secrets

    async def configs(self, filters: Sequence[tuple[str, str]] = ()) -> tuple[Config, ...]:
        return (await self.list("config", filters)).configs

    async def get[ObjectT: Object](self, cls: type[ObjectT], ref: str) -> ObjectT:
        """Get an object by id, name or unique id prefix. Raises NotFound (`no such service: x`)."""
        ref = task_reference(ref) if cls is Task else ref
        answer = await self._stub.unary(methods.GET, api.GetRequest(kind=_KIND[cls], ref=ref))
        return cast("ObjectT", unbox(answer))

    async def with_last_run(self, ref: str) -> tuple[Service, Task | None]:
        """Get a service by name or id. If the service represents a standalone container, its latest task is returned
        with it (see `GetRequest.last_run`)."""
        answer = await self._stub.unary(methods.GET, api.GetRequest(kind="service", ref=ref, last_run=True))
        return cast("Service", answer.service), answer.task

    async def create(self, spec: Spec, *, resolve_image: str = "always") -> Object:
        """Create an object and return it. Raises Conflict if the name is taken."""
        request = api.CreateRequest(spec=box(spec), resolve_image=resolve_image)
        return unbox(await self._send_write(methods.CREATE, request, timeout=120))

    async def update(
        self,
        obj: Object,
        spec: Spec,
        *,
        force: bool = False,
        resolve_image: str = "always",
        previous_login: bool = False,
    ) -> Object:
        """Replace the spec of `obj`. Raises Conflict if the spec has changed since `obj` was read."""
        request = api.UpdateRequest(
            kind=_KIND[type(obj)],
            id=obj.id,
            spec=box(spec),
            force=force,
            resolve_image=resolve_image,
            previous_login=previous_login,
        )
        return await self._update_unless_changed(obj, request, "spec")

    async def amend(
        self,
        service: Service,
        change: Callable[[ServiceSpec], ServiceSpec],
        *,
        force: bool = False,
        commanded: bool = False,
    ) -> Service:
        """Apply `change` to the service's latest spec, retrying after concurrent writes. The image stays pinned to its
        digest. `commanded` is as in UpdateRequest."""

        def request(now: Service) -> api.UpdateRequest:
            return api.UpdateRequest(
                kind="service",
                id=now.id,
                version=now.meta.version,
                spec=box(change(now.spec)),
                force=force,
                resolve_image="never",
                commanded=commanded,
            )

        return await self._write(service, request)

    async def rollback(self, service: Service) -> Service:
        """Roll back to the previous spec. Raises Invalid if there is none."""
        request = api.UpdateRequest(kind="service", id=service.id, rollback=True)
        return await self._update_unless_changed(service, request, "spec", "previous_spec")

    async def promote(self, service: Service) -> Service:
        """Promote a service's canary, so that its update continues with all tasks. Raises Invalid if the update is not
        in its canary phase."""
        request = api.UpdateRequest(kind="service", id=service.id, promote=True)
        return await self._update_unless_changed(service, request, "spec")

    async def pause_schedule(self, job: Service) -> Service:
        """Start no scheduled run of the job until `resume_schedule`. An active run continues.

        Raises Invalid if the service has no schedule."""
        request = api.UpdateRequest(kind="service", id=job.id, schedule_paused=True)
        return cast("Service", unbox(await self._send_write(methods.UPDATE, request)))

    async def resume_schedule(self, job: Service) -> Service:
        """Let a paused job run from its next scheduled time. Raises Invalid if the service has no schedule."""
        request = api.UpdateRequest(kind="service", id=job.id, schedule_paused=False)
        return cast("Service", unbox(await self._send_write(methods.UPDATE, request)))

    async def open_stack(self, stack: str) -> api.SwitchStackResponse:
        """Let a copy act on the world with its original's data. This needs the operator role for both stacks."""
        return await self._stub.unary(methods.SWITCH_STACK, api.SwitchStackRequest(stack=stack, is_open=True))

    async def close_stack(self, stack: str, original: str = "") -> api.SwitchStackResponse:
        """Close a copy. Raises Invalid if the stack is not known as one, unless you name its `original`."""
        return await self._stub.unary(
            methods.SWITCH_STACK, api.SwitchStackRequest(stack=stack, original=original)
        )

    async def hold_replica(self, task: Task) -> Service:
        """Stop the replica that a task belongs to, until it is released, deployed or updated."""
        request = api.UpdateRequest(kind="service", id=task.service_id, hold_task=task.id)
        return cast("Service", unbox(await self._send_write(methods.UPDATE, request)))

    async def release_replica(self, task: Task) -> Service:
        """Start the replica that a task belongs to, if `hold_replica` has stopped it, or if it is a project's
        container that has exited. That start is `Task.commanded`."""
        request = api.UpdateRequest(kind="service", id=task.service_id, release_task=task.id, commanded=True)
        return cast("Service", unbox(await self._send_write(methods.UPDATE, request)))

    async def set_external_addrs(
        self, node: Node, addrs: Sequence[str], spec: NodeSpec | None = None
    ) -> Node:
        """Replace the addresses that a router forwards to the node, including those learned from joins. A `spec` is
        stored in the same transaction."""
        request = api.UpdateRequest(
            kind="node", id=node.id, spec=box(spec or node.spec), external_addrs=tuple(addrs)
        )
        return await self._update_unless_changed(node, request, "spec")

    async def move(self, volume: Volume, node: str) -> Volume:
        """Start moving the volume and its data to a node (name or id). `Volume.move` reports the progress."""
        request = api.UpdateRequest(kind="volume", id=volume.id, node=node, move=True)
        return await self._update_unless_changed(volume, request, "node_id", "move")

    async def copy_volume(self, source: Volume, target: str, *, only: bool = False) -> Volume:
        """Start replacing the data of the volume `target` with a copy, and return it with its `move`."""
        request = api.UpdateRequest(kind="volume", id=source.id, copy_to=target, only=only)
        return cast("Volume", unbox(await self._send_write(methods.UPDATE, request)))

    async def replacement(self, request: api.ReplacementRequest) -> tuple[Volume, ...]:
        """Take one step of a replacement, and return its volumes. `operations.volumes.replacing` takes all of them."""
        return (await self._send_write(methods.REPLACE_DATA, request)).volumes

    async def bind(self, volume: Volume, node: str, *, loaded: bool = False) -> Volume:
        """Make `node` (a name or id) the volume's home node, the node on which the cluster expects its data. No data is
        copied. The tasks that mount the volume then move to that node. If `node` is "", the volume has no home node,
        and its tasks may start on any node. `loaded` says that the node has just got the data from a backup file."""
        request = api.UpdateRequest(kind="volume", id=volume.id, node=node, loaded=loaded)
        return await self._update_unless_changed(volume, request, "node_id", "move")

    async def _update_unless_changed[ObjectT: Object](
        self, read: ObjectT, request: api.UpdateRequest, *guarded_fields: str
    ) -> ObjectT:
        """Send an update request for an object. `read` is the object as the caller last read it. Raises Conflict only
        if one of the `guarded_fields` has changed since then.

        If only other fields have changed, the request is retried with the object's new version. This is needed because
        status changes, such as a node's health, an update's progress or a volume's replicas, also increment an object's
        version."""

        def over(now: ObjectT) -> api.UpdateRequest:
            base, rebased = _after_autoscaling(read, now, request)
            same = all(getattr(now, name) == getattr(base, name) for name in guarded_fields)
            return replace(rebased, version=(now if same else read).meta.version)

        return await self._write(read, over)

    async def _write[ObjectT: Object](
        self, obj: ObjectT, request: Callable[[ObjectT], api.UpdateRequest]
    ) -> ObjectT:
        """Send the update that `request(obj)` builds. If another writer has changed the object in the meantime, read
        the object again, rebuild the request and retry."""
        attempts_left = MAX_WRITE_ATTEMPTS
        while True:
            try:
                return cast(
                    "ObjectT", unbox(await self._send_write(methods.UPDATE, request(obj), timeout=120))
                )
            except Unconfirmed:
                raise
            except Conflict:
                newer = await self.get(type(obj), obj.id)
                attempts_left -= 1
                if newer.meta.version == obj.meta.version or not attempts_left:
                    raise
                obj = newer

    async def back_up(
        self,
        volume: Volume,
        *,
        take_over: bool = False,
        new_repository: bool = False,
        whole_stack: bool = False,
    ) -> Volume:
        """Request a backup of the volume. `Volume.backups` reports the result."""
        request = api.UpdateRequest(
            kind="volume",
            id=volume.id,
            back_up=True,
            take_over=take_over,
            new_repository=new_repository,
            whole_stack=whole_stack,
        )
        return cast("Volume", unbox(await self._send_write(methods.UPDATE, request)))

    async def set_up_backups(self, request: api.SetUpBackupsRequest) -> api.SetUpBackupsResponse:
        """Check a destination and make it the cluster's. If this raises, the settings are unchanged."""
        return await self._send_write(methods.SET_UP_BACKUPS, request, timeout=1800)

    async def back_up_images(self) -> None:
        """Have the backups of the services' images checked, and failed ones retried. Each image is missing from
        `Cluster.image_backups` until that is done."""
        await self._stub.unary(methods.BACK_UP_IMAGES, api.Empty())

    async def send_state(self) -> None:
        """Back up the cluster's state to its destination, and wait for the result."""
        await self._stub.unary(methods.SEND_STATE, api.Empty(), timeout=300)

    async def back_up_state(
        self, cluster_id: str, *, take_over: bool = False, new_repository: bool = False
    ) -> None:
        """Take over the backups of the cluster that this one was restored from, or allow a new repository for them."""
        request = api.UpdateRequest(
            kind="cluster", id=cluster_id, take_over=take_over, new_repository=new_repository
        )
        await self._send_write(methods.UPDATE, request)

    async def end_restore(self, cluster_id: str, service_ids: Sequence[str]) -> None:
        """Declare that a restored cluster has the images and volumes of these services, so that they start."""
        request = api.UpdateRequest(kind="cluster", id=cluster_id, restored_services=tuple(service_ids))
        await self._send_write(methods.UPDATE, request)

    async def restore(
        self,
        volume: Volume,
        snapshot: str,
        node: str = "",
        *,
        only: bool = False,
        backup_time: float = 0.0,
        backup_group: Sequence[str] = (),
    ) -> Volume:
        """Start restoring a volume from a backup, on `node` or else on the volume's home node. The other volumes of its
        consistency group, or of the `backup_group` that the backup has recorded, are restored too, unless `only` is
        set. `Volume.move` shows the progress."""
        if not snapshot:  # without a snapshot, the same request would bind the volume to the node
            raise Invalid("no backup specified: give a backup id, or `latest`")
        request = api.UpdateRequest(
            kind="volume",
            id=volume.id,
            snapshot=snapshot,
            node=node,
            only=only,
            backup_time=backup_time,
            backup_group=tuple(backup_group),
        )
        return cast("Volume", unbox(await self._send_write(methods.UPDATE, request)))

    async def remove(self, kind: Kind, ref: str, *, force: bool = False, for_good: bool = False) -> None:
        request = api.RemoveRequest(kind=kind, ref=ref, force=force, for_good=for_good)
        await self._send_write(methods.REMOVE, request)

    async def purge_stack(self, stack: str) -> None:
        """Permanently delete a stack's restore points, except its backups."""
        await self._send_write(methods.REMOVE, api.RemoveRequest(kind="stack", ref=stack, for_good=True))

    # ------------------------------------------------------------------------------ stacks, cluster

    async def deploy(self, request: api.DeployRequest) -> api.DeployResponse:
        if not request.dry_run:
            refuse_placeholders(
                request.services, request.secrets, request.configs, request.volumes, request.networks
            )
        return await self._send_write(methods.DEPLOY, request, timeout=300)

    async def remove_stack(
        self, stack: str, *, only_preview: bool = False, volumes: bool = False
    ) -> api.DeployResponse:
        request = api.RemoveStackRequest(stack=stack, only_preview=only_preview, volumes=volumes)
        return await self._send_write(methods.REMOVE_STACK, request)

    async def previews(self) -> tuple[StackPreviews, ...]:
        """Return the previews, and the settings for them, of each stack that has either."""
        return (await self._stub.unary(methods.PREVIEWS, api.Empty())).stacks

    async def open_preview(self, request: api.PreviewRequest) -> Preview:
        return await self._stub.unary(methods.OPEN_PREVIEW, request)

    async def copy_stack(self, request: api.CopyStackRequest) -> api.CopyPlan:
        return await self._stub.unary(methods.COPY_STACK, request, timeout=300)

    async def allow_in_previews(self, request: api.AllowInPreviewsRequest) -> None:
        await self._stub.unary(methods.ALLOW_IN_PREVIEWS, request)

    async def stacks(self) -> Mapping[str, int]:
        """Return the number of services of each stack."""
        key, value = IN_ANY_STACK
        request = api.ListRequest(kind="service", filters=(api.Filter(key=key, value=value),), by_stack=True)
        answer = await self._stub.unary(methods.LIST, request)
        return {stack.name: stack.services for stack in answer.stacks}

    async def revisions(self, stack: str = "") -> tuple[StackRevision, ...]:
        """Return a stack's revisions, oldest first. Without a stack name, return the newest revision of every stack."""
        return (await self._stub.unary(methods.REVISIONS, api.RevisionsRequest(stack=stack))).revisions

    async def revision(
        self, stack: str, number: int = 0, *, secrets: bool = False, reveal: bool = False
    ) -> api.GetRevisionResponse:
        """Return one revision of a stack with its content. The number 0 returns the currently deployed state. See
        GetRevisionRequest."""
        request = api.GetRevisionRequest(stack=stack, number=number, secrets=secrets, reveal=reveal)
        return await self._stub.unary(methods.GET_REVISION, request)

    async def plan_restore(self, request: api.PlanRestoreRequest) -> api.RestorePlan:
        return await self._stub.unary(methods.PLAN_RESTORE, request, timeout=300)

    def download(self, request: api.DownloadRequest) -> AsyncGenerator[api.DownloadProgress]:
        """Have a node download a part of a restore. The stream ends when that is complete."""
        return self._stub.stream(methods.DOWNLOAD, request)

    async def plan_refresh(self, request: api.PlanRefreshRequest) -> api.RefreshPlan:
        return await self._stub.unary(methods.PLAN_REFRESH, request, timeout=300)

    def copy_volumes(self, request: api.CopyVolumesRequest) -> AsyncGenerator[api.DownloadProgress]:
        """The stream ends when the copies are complete."""
        return self._stub.stream(methods.COPY_VOLUMES, request)

    async def restore_points(self, stack: str, *, only_recorded: bool = False) -> api.RestorePointsResponse:
        """Return the times to which a stack can return, even if it has been removed. See RestorePointsRequest."""
        request = api.RestorePointsRequest(stack=stack, only_recorded=only_recorded)
        return await self._stub.unary(methods.RESTORE_POINTS, request)

    async def release_log(self, stack: str, number: int = 0, *, commit: str = "") -> api.ReleaseLog:
        """Return the build and `pre_deploy` output of a revision or git commit, by default of the newest deploy."""
        request = api.ReleaseLogRequest(stack=stack, number=number, commit=commit)
        return await self._stub.unary(methods.GET_RELEASE_LOG, request)

    async def deploy_start(self, stack: str) -> DeployStart | None:
        """Return the `Release.start` of a deploy that begins now."""
        return (await self._stub.unary(methods.REVISIONS, api.RevisionsRequest(stack=stack))).start

    async def stack_notes(self, stack: str) -> api.StackNotes:
        """Return the stack's lasting notes."""
        request = api.RevisionsRequest(stack=stack, only_notes=True)
        return (await self._stub.unary(methods.REVISIONS, request)).notes or api.StackNotes()

    async def abandon_deploy(self, stack: str) -> None:
        """Report that a deploy failed without a revision, so that a rollback does not undo the release before it."""
        await self._stub.unary(methods.ABANDON_DEPLOY, api.AbandonDeployRequest(stack=stack))

    async def cancel_release(self, stack: str) -> api.DeployResponse:
        """Fail the stack's revision in progress, and undo its changes. Raises NotFound if there is none."""
        return await self._stub.unary(
            methods.CANCEL_RELEASE, api.CancelReleaseRequest(stack=stack), timeout=300
        )

    async def rollback_stack(
        self,
        stack: str,
        number: int = 0,
        *,
        dry_run: bool = False,
        keep_secrets: bool = False,
        skipped_steps: Sequence[str] = (),
        reveal: bool = False,
        replaces: int = 0,
    ) -> api.DeployResponse:
        """Roll a stack back to a revision, by default the last successful one. The rollback is recorded as a new
        revision. The `skipped_steps`, such as a migration, count as completed without running. Raises Conflict if
        `replaces` is set, and is not the current revision."""
        request = api.RollbackStackRequest(
            stack=stack,
            number=number,
            dry_run=dry_run,
            keep_secrets=keep_secrets,
            skipped_steps=tuple(skipped_steps),
            reveal=reveal,
            replaces=replaces,
        )
        return await self._send_write(methods.ROLLBACK_STACK, request, timeout=300)

    async def restore_code(self, code: api.RestoredCode) -> api.DeployResponse:
        """Carry out a restore whose plan replaces no data."""
        request = api.RollbackStackRequest(stack=code.stack, code=code)
        return await self._send_write(methods.ROLLBACK_STACK, request, timeout=300)

    async def builds(self) -> tuple[api.RunningBuild, ...]:
        """Return the image builds that are running, with their current steps."""
        return (await self._stub.unary(methods.BUILDS, api.Empty())).builds

    async def upload_bundle(self, request: api.UploadBundleRequest) -> api.UploadBundleResponse:
        """Store chunks of a stack's project files, and report which ones the cluster has."""
        return await self._stub.unary(methods.UPLOAD_BUNDLE, request, timeout=300)

    async def variables(self, stack: str, *, reveal: bool = False) -> Mapping[str, str]:
        """Return the variables that are stored with a stack. Without `reveal`, their values are empty."""
        request = api.VariablesRequest(stack=stack, reveal=reveal)
        return (await self._stub.unary(methods.VARIABLES, request)).values

    async def deploy_variables(self, stack: str) -> Mapping[str, str]:
        """Return the stored values with which to load the stack's files. A deployer gets them too."""
        request = api.VariablesRequest(stack=stack, reveal=True, for_deploy=True)
        return (await self._stub.unary(methods.VARIABLES, request)).values

    async def stack_key(self, stack: str, *, create: bool = False) -> str:
        """Return the public age key for a stack's SOPS files, or "" if it has none and `create` is false."""
        request = api.StackKeyRequest(stack=stack, create=create)
        return (await self._stub.unary(methods.STACK_KEY, request)).public_key

    async def data_key(self, stack: str, wrapped_key: str) -> bytes:
        """Return the data key of a SOPS file, or b"" if it is not encrypted to the stack's key."""
        request = api.StackKeyRequest(stack=stack, wrapped_key=wrapped_key)
        return (await self._stub.unary(methods.STACK_KEY, request)).data_key

    async def generated_variables(self, stack: str) -> Mapping[str, str]:
        """Return the stored variables whose values the cluster made."""
        stored = await self._stub.unary(methods.VARIABLES, api.VariablesRequest(stack=stack, reveal=True))
        return {name: stored.values[name] for name in stored.generated}

    async def generate_variables(self, stack: str, recipes: Sequence[api.VariableRecipe]) -> tuple[str, ...]:
        """Store a random value for each variable that has none, and return the names of those variables."""
        request = api.GenerateVariablesRequest(stack=stack, recipes=tuple(recipes))
        return (await self._stub.unary(methods.GENERATE_VARIABLES, request)).generated

    async def variable_operators(self, stack: str) -> Mapping[str, str]:
        """Return the variables that other operators have set or removed, each with that operator's name."""
        return (await self._stub.unary(methods.VARIABLES, api.VariablesRequest(stack=stack))).operators

    async def change_variables(
        self, stack: str, values: Mapping[str, str] | None = None, *, unset: Sequence[str] = ()
    ) -> None:
        """Set and remove variables for the stack's next deploys. Raises NotFound if one in `unset` is not stored."""
        await self._send_write(methods.CHANGE_VARIABLES, _build_variable_change(stack, values, unset))

    async def pass_variables(self, stack: str, original: str, names: Sequence[str]) -> None:
        """Store another stack's values of these variables for the stack's next deploys. Raises NotFound."""
        request = api.PassVariablesRequest(stack=stack, original=original, names=tuple(names))
        await self._stub.unary(methods.PASS_VARIABLES, request)

    async def replaced_variables(self, stack: str, *, reveal: bool = False) -> Sequence[api.ReplacedVariable]:
        """Return the values that stored variables have lost in the last 14 days. They are empty unless `reveal`."""
        request = api.VariablesRequest(stack=stack, reveal=reveal)
        return (await self._stub.unary(methods.VARIABLES, request)).replaced

    async def check_restore(
        self, volumes: Sequence[Volume], source: str, written_at: float | None = None
    ) -> tuple[str, ...]:
        """Return warnings about the passwords and migrations that differ for data from the volume `source`."""
        names = tuple(volume.spec.name for volume in volumes)
        request = api.CheckRestoreRequest(volumes=names, source=source, written_at=written_at)
        return (await self._stub.unary(methods.CHECK_RESTORE, request)).warnings

    async def git_sources(self) -> tuple[GitSource, ...]:
        """Return the stacks' connections to git repositories."""
        return (await self._stub.unary(methods.GIT_SOURCES, api.Empty())).sources

    async def git_source(self, stack: str) -> GitSource | None:
        """Return the repository that a stack is connected to, if any."""
        return next((source for source in await self.git_sources() if source.id == stack), None)

    async def connect_git(self, request: api.ConnectGitRequest) -> None:
        """Have the managers deploy a stack from a repository. Raises Invalid if they cannot read it."""
        request = replace(request, accepted_risks=(*request.accepted_risks, *self._acceptances))
        await self._stub.unary(methods.CONNECT_GIT, request, timeout=120)

    async def plan_git(self, request: api.PlanGitRequest) -> api.PlanReport:
        """Have the managers plan a deploy from a repository. Raises Invalid if they cannot load its project."""
        return await self._stub.unary(methods.PLAN_GIT, request, timeout=300)

    async def expect_commit(self, connection: api.ConnectGitRequest) -> str:
        """Ask the user about the risks of a repository's current commit, since the leader cannot.

        Returns the commit's id, or "" if it cannot be planned."""
        try:
            report = await self.plan_git(api.PlanGitRequest(connection=connection))
        except PyswarmError:
            return ""  # the deploy reports it
        if self.consent is not None:
            self.consent.announce(report.risks)
        return report.commit

    async def change_git(self, request: api.ChangeGitRequest) -> None:
        request = replace(request, accepted_risks=(*request.accepted_risks, *self._acceptances))
        await self._stub.unary(methods.CHANGE_GIT, request)

    async def git_webhook_key(self, stack: str, *, rotate: bool = False) -> str:
        """Return the key with which a git server signs the stack's webhook."""
        request = api.GitWebhookKeyRequest(stack=stack, rotate=rotate)
        return (await self._stub.unary(methods.GIT_WEBHOOK_KEY, request)).key

    async def git_webhook(self, request: api.GitWebhookRequest) -> None:
        """Pass on a git server's webhook. Raises PermissionDenied unless it is signed with the stack's key."""
        await self._stub.unary(methods.GIT_WEBHOOK, request)

    async def reboot_nodes(self, request: api.RebootNodesRequest) -> None:
        """Queue nodes for a reboot. Each node's `reboot` then shows its progress."""
        await self._send_write(methods.REBOOT_NODES, request, timeout=120)

    async def join_tokens(self, rotate: api.RotateRequest | None = None) -> api.JoinTokensResponse:
        """Return the current join tokens, after rotating those that `rotate` selects."""
        return await self._stub.unary(methods.JOIN_TOKENS, rotate or api.RotateRequest())

    async def rotate_ca(
        self,
        *,
        cert: str = "",
        key: str = "",
        cert_expiry: float = 0.0,
        external_cas: Sequence[ExternalCA] = (),
    ) -> None:
        """Start rotating the root CA. See RotateCARequest."""
        request = api.RotateCARequest(
            cert=cert, key=key, cert_expiry=cert_expiry, external_cas=tuple(external_cas)
        )
        await self._stub.unary(methods.ROTATE_CA, request)

    async def unlock_key(self, *, rotate: bool = False, on_warning: Callable[[str], object] = str) -> str:
        """Return the managers' unlock key, or "" if autolock is disabled."""
        response = await self._stub.unary(methods.UNLOCK_KEY, api.UnlockKeyRequest(rotate=rotate))
        if error := response.write_error:
            on_warning(f"warning: the leader cannot use this key yet ({error}): keep any previous key too")
        return response.key

    async def unlock(self, key: str) -> None:
        """Unlock this machine's manager with the autolock key. Raises Invalid if the key is malformed, PermissionDenied
        if it is wrong, and Conflict if the manager is not locked."""
        await self._stub.unary(methods.UNLOCK, api.UnlockRequest(key=key))

    async def issue_client(
        self, name: str, csr: str, user: str = "", lifetime: float | None = None, *, admin: bool = False
    ) -> api.IssueClientResponse:
        """Issue a client certificate for a context on another machine, for `user` or else for the caller. An
        administrator passes on her own rights only with `admin`."""
        request = api.IssueClientRequest(name=name, csr=csr, user=user, lifetime=lifetime, admin=admin)
        return await self._stub.unary(methods.ISSUE_CLIENT, request)

    async def paths(self, node_id: str = "") -> api.PathsResponse:
        """Return the encryption mode and the tunnel paths between all nodes, or those from and to one node."""
        return await self._stub.unary(methods.PATHS, api.PathsRequest(node_id=node_id))

    # ------------------------------------------------------------------------------ domains

    async def domains(self) -> tuple[api.Domain, ...]:
        """Return the status of every domain route that the services declare."""
        return (await self._stub.unary(methods.DOMAINS, api.Empty())).domains

    async def domain_ca(self) -> str:
        """Return the root certificate (PEM) of the cluster's own CA for HTTPS. That CA issues the certificates for
        private host names such as `app.internal`."""
        return (await self._stub.unary(methods.DOMAIN_CA, api.Empty())).root

    async def renew_certificate(self, host: str) -> None:
        """Start getting a new certificate for a host, regardless of its renewal time and back-off."""
        await self._stub.unary(methods.RENEW_CERTIFICATE, api.RenewCertificateRequest(host=host))

    async def maintenance(self, request: api.MaintenanceRequest) -> api.MaintenanceResponse:
        """Turn a stack's maintenance page on or off, or only check it. Returns what the proxies have confirmed."""
        return await self._stub.unary(methods.MAINTENANCE, request)

    async def confirm_routes(self) -> tuple[str, ...]:
        """Wait briefly until all ready nodes use the current routes, and return the ids of those that do not yet."""
        return (await self._stub.unary(methods.CONFIRM_ROUTES, api.Empty())).unconfirmed

    async def held_images(self, node_id: str) -> api.HeldImagesResponse:
        """Return the images of which a node has the only copy."""
        return await self._stub.unary(methods.NODE_IMAGES, api.NodeImagesRequest(node_id=node_id))

    async def dns(self) -> api.DnsResponse:
        """Return the DNS provider's settings, the nodes' addresses, and the records of the domains."""
        return await self._stub.unary(methods.DNS, api.Empty())

    async def set_up_dns(self, request: api.SetUpDnsRequest) -> api.DnsResponse:
        """Check and connect a DNS provider, or disconnect it."""
        return await self._stub.unary(methods.SET_UP_DNS, request, timeout=1800)

    async def take_over_dns_name(self, host: str) -> None:
        """Let the cluster replace a host's existing A and AAAA records."""
        await self._stub.unary(methods.TAKE_OVER_DNS_NAME, api.TakeOverDnsNameRequest(host=host))

    # ------------------------------------------------------------------------------ notifications

    async def channels(self) -> tuple[Channel, ...]:
        """Return the notification channels, without their URLs."""
        return (await self._stub.unary(methods.CHANNELS, api.Empty())).channels

    async def add_channel(self, request: api.AddChannelRequest) -> None:
        await self._stub.unary(methods.ADD_CHANNEL, request, timeout=90)

    async def remove_channel(self, name: str) -> None:
        await self._stub.unary(methods.REMOVE_CHANNEL, api.ChannelRequest(name=name))

    async def test_channel(self, name: str) -> None:
        """Have the leader send a test message to a notification channel. Raises an error if the delivery fails."""
        await self._stub.unary(methods.TEST_CHANNEL, api.ChannelRequest(name=name), timeout=90)

    # ------------------------------------------------------------------------------ users

    async def users(self) -> tuple[User, ...]:
        return (await self._stub.unary(methods.USERS, api.Empty())).users

    async def save_user(self, request: api.SaveUserRequest) -> User:
        """Create or update a user, and return the result."""
        return await self._send_write(methods.SAVE_USER, request)

    async def remove_user(self, name: str) -> None:
        await self._send_write(methods.REMOVE_USER, api.RemoveUserRequest(name=name))

    async def set_password(self, password: str, *, name: str = "", current: str = "") -> None:
        """Set the password of the user `name`, or of the caller. `current` is required unless the caller is an
        administrator. See SetPasswordRequest."""
        request = api.SetPasswordRequest(name=name, password=password, current=current)
        await self._stub.unary(methods.SET_PASSWORD, request)

    async def sign_in(self, name: str, password: str, source: str) -> api.SignInResponse:
        """Sign a user in and return the new session. Raises PermissionDenied if the sign-in is refused.

        One of the manager's own processes, such as the web UI, calls this. That process then acts for the user with
        `speaking_for(Peer("user", session=...))`."""
        return await self._stub.unary(
            methods.SIGN_IN, api.SignInRequest(name=name, password=password, source=source)
        )

    async def sso(self) -> SsoSettings | None:
        """Return the settings of single sign-on, if it is on."""
        return (await self._stub.unary(methods.USERS, api.Empty())).sso

    async def set_up_sso(self, request: api.SetUpSsoRequest) -> api.UsersResponse:
        """Change single sign-on. Raises Invalid if a changed provider fails its check."""
        return await self._stub.unary(methods.SET_UP_SSO, request, timeout=120)

    async def begin_sso(self, request: api.SsoRequest) -> str:
        """Return the provider's address at which a browser signs in. Only the web UI calls this."""
        return (await self._stub.unary(methods.BEGIN_SSO, request, timeout=120)).url

    async def finish_sso(self, request: api.SsoRequest) -> api.SignInResponse:
        """Exchange the provider's code for a session. Raises PermissionDenied."""
        return await self._stub.unary(methods.FINISH_SSO, request, timeout=120)

    async def visit(self, request: api.VisitRequest) -> api.RedirectResponse:
        """Return the address that signs this client's session in to a private domain."""
        return await self._stub.unary(methods.VISIT, request)

    async def renew_session(self) -> None:
        """Restart the idle timeout of the session that this client acts for."""
        await self._stub.unary(methods.RENEW_SESSION, api.Empty())

    async def sign_out(self) -> None:
        """End the session that makes this call."""
        await self._stub.unary(methods.SIGN_OUT, api.Empty())

    async def failures(self, *, service: str = "", task: str = "") -> tuple[Task, ...]:
        """Return the failed tasks of the last 30 days. See FailuresRequest."""
        return (
            await self._stub.unary(methods.FAILURES, api.FailuresRequest(service=service, task=task))
        ).tasks

    async def past_usage(self, id: str, since: float = 0.0) -> tuple[api.UsagePeriod, ...]:
        """Return the stored resource usage of a service or node."""
        return (await self._stub.unary(methods.PAST_USAGE, api.PastUsageRequest(id=id, since=since))).periods

    async def stats(self, tasks: Sequence[str] = ()) -> tuple[ContainerStats, ...]:
        return (await self._stub.unary(methods.STATS, api.StatsRequest(tasks=tuple(tasks)))).stats

    # ------------------------------------------------------------------------------ streams

    def events(
        self,
        filters: Sequence[tuple[str, str]] = (),
        *,
        after: int = 0,
        snapshot: bool = False,
        brief: bool = False,
        marked: bool = False,
        since: float = 0.0,
        until: float = 0.0,
        records: bool = False,
        earliest: float = 0.0,
    ) -> AsyncIterator[api.EventMessage]:
        """Stream changes to objects as they are committed. With `snapshot`, the stream starts with the existing
        objects, followed by a `synced` event. See EventsRequest for the other arguments."""
        pairs = tuple(api.Filter(key=k, value=v) for k, v in filters)
        request = api.EventsRequest(
            filters=pairs,
            after=after,
            snapshot=snapshot,
            brief=brief,
            marked=marked,
            since=since,
            until=until,
            records=records,
            earliest=earliest,
            batches=True,
        )
        return _single_events(self._stub.stream(methods.EVENTS, request))

    def notifier(self, *filters: tuple[str, str]) -> ChangeNotifier:
        """Return the notifier for these event filters. All waits share its stream, until the client is closed."""
        if filters not in self._notifiers:
            self._notifiers[filters] = ChangeNotifier(lambda: self.events(filters, snapshot=True, brief=True))
        return self._notifiers[filters]

    async def wait_for_change(self, *filters: tuple[str, str]) -> None:
        """Wait until objects that match these event filters may have changed since the previous call returned."""
        notifier = self.notifier(*filters)
        await notifier.wait(self._seen_events.get(notifier, 0))
        self._seen_events[notifier] = notifier.count

    def figures(self, services: Sequence[str] = ()) -> AsyncIterator[api.FiguresResponse]:
        """Stream the tasks' resource usage every few seconds, starting with the last hour's history. See
        FiguresRequest."""
        return self._stub.stream(methods.FIGURES, api.FiguresRequest(services=tuple(services)))

    def logs(self, request: api.LogsRequest) -> AsyncIterator[api.LogMessage]:
        """Stream whole log lines. Each ends with a newline, except a task's unterminated last line and lines over 1
        MiB."""
        return unpacked(in_batches(whole(in_order(self.log_batches(replace(request, overlapping=True))))))

    def log_batches(self, request: api.LogsRequest) -> AsyncIterator[api.LogMessage]:
        """Stream logs with many lines per message (`LogMessage.lines`), which is faster than one line per message."""
        return self._stub.stream(methods.LOGS, replace(request, batches=True))

    def exec(self, inputs: AsyncIterator[api.ExecInputMessage]) -> AsyncGenerator[api.ExecOutputMessage]:
        """Run a command in a task. The first input message must set the field `start`, and the output stream ends with
        an `exit` message. A caller that stops reading before then must close the returned generator."""
        return self._stub.duplex(methods.EXEC, inputs)

    def command(self, inputs: AsyncIterator[api.NodeCommand]) -> AsyncGenerator[api.NodeReply]:
        """Send a request to one node's agent (see NodeCommand). The stream of replies ends with a `result` or an
        `error` reply. A caller that stops reading before then must close the returned generator."""
        return self._stub.duplex(methods.COMMAND, inputs)


async def _single_events(messages: AsyncIterator[api.EventMessage]) -> AsyncGenerator[api.EventMessage]:
    async with aclosing(cast("AsyncGenerator[EventMessage]", messages)):
        async for message in messages:
            for event in message.past or (message,):
                yield event


async def ending(
    events: AsyncIterator[api.EventMessage],
    end: float,
    now: Callable[[], float],
    *,
    past: bool,
    on_replayed: Callable[[], object] | None = None,
) -> AsyncGenerator[api.EventMessage]:
    """Yield from `events` until the Unix time `end`, or indefinitely if `end` is 0.

    Set `past` if the stream begins with a replay of past events, which a `replayed` event ends. The whole replay is
    yielded, even if `end` has already passed. `on_replayed` is called when that event arrives.
    """
    is_replaying = past
    async with aclosing(cast("AsyncGenerator[EventMessage]", events)) as stream:
        while True:
            has_deadline = end and not is_replaying
            try:
                async with asyncio.timeout(max(end - now(), 0.0)) if has_deadline else nullcontext():
                    event = await anext(stream)
            except TimeoutError, StopAsyncIteration:
                return
            if event.action == "replayed":
                is_replaying = False
                if on_replayed is not None:
                    on_replayed()
            elif event.action != "replaying":
                yield event


def _build_variable_change(
    stack: str, values: Mapping[str, str] | None, unset: Sequence[str]
) -> api.ChangeVariablesRequest:
    for name, value in (*(values or {}).items(), *((name, "") for name in unset)):
        if (name + value).encode(errors="replace").decode() != name + value:
            raise Invalid(f"variable {name!r} is not UTF-8 text: use a secret for binary data")
    return api.ChangeVariablesRequest(stack=stack, values=values or {}, unset=tuple(unset))
