"""The Control methods for the cluster itself: its summary, join tokens, client certificates, root CA and unlock key."""

import asyncio
from dataclasses import dataclass, replace
from functools import partial
from typing import cast

from manager import query
from manager.auth.permissions import Permissions
from manager.auth.rbac import Access
from manager.auth.redaction import redacted
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.manager_info import ManagerInfo
from manager.core.planner import Transaction
from manager.core.state import View
from manager.domains.ui_domain import new_link
from manager.keys.trust import signer_of
from manager.query import cluster_of
from manager.users import contexts
from manager.users.handlers import named as named_user
from manager.users.handlers import redacted_user, users_of
from pyswarm.api import (
    Empty,
    InfoResponse,
    IssueClientRequest,
    IssueClientResponse,
    JoinTokensResponse,
    RotateCARequest,
    RotateRequest,
    UnlockKeyRequest,
    UnlockKeyResponse,
)
from pyswarm.docker.container_state import is_up
from pyswarm.errors import Conflict, Invalid, PermissionDenied
from pyswarm.host import interpreter
from pyswarm.objects import Cluster, User
from pyswarm.rules import validate
from pyswarm.rules.backups.image_rules import service_images
from pyswarm.rules.users import context_expiry
from pyswarm.transport.rpc import Peer


def _as_seen(view: View, cluster: Cluster, access: Access) -> Cluster:
    """Return the cluster's record with the backups of the images that the user's services name."""
    backups = cluster.image_backups
    if backups and not access.may("viewer"):
        visible = service_images(filter(access.sees, view.services()))
        backups = tuple(backup for backup in backups if backup.reference in visible)
    snapshots = {backup.snapshot for backup in backups}
    verifications = tuple(entry for entry in cluster.image_verifications if entry.snapshot in snapshots)
    return replace(
        cast("Cluster", redacted(cluster)), image_backups=backups, image_verifications=verifications
    )


@dataclass(frozen=True)
class ClusterService:
    controller: Controller
    permissions: Permissions
    factory: ObjectFactory
    manager: ManagerInfo

    async def info(self, request: Empty, peer: Peer) -> InfoResponse:
        return await self.controller.read_latest(
            lambda view: self._info(view, self.permissions.access(view, peer))
        )

    def _info(self, view: View, access: Access) -> InfoResponse:
        tasks = list(view.tasks())
        cluster = view.cluster
        nodes = list(view.nodes())
        return InfoResponse(
            cluster=_as_seen(view, cluster, access) if cluster is not None else None,
            node_id=self.manager.node_id,
            node_addr=self.manager.node_addr,
            is_leader=True,
            version=self.manager.version,
            raft_version=self.manager.raft_version(),
            python_version=interpreter.PYTHON_VERSION,
            openssl_version=interpreter.OPENSSL_VERSION,
            managers=sum(node.role == "manager" for node in nodes),
            nodes=len(nodes),
            services=sum(not query.removed(service) for service in view.services()),
            tasks=len(tasks),
            tasks_running=sum(is_up(task.status) for task in tasks),
            tasks_paused=sum(is_up(task.status) and task.status.paused for task in tasks),
            manager_addresses=tuple(self.manager.managers()),
            state_dir=self.manager.state_dir,
            run_dir=self.manager.run_dir,
            user=next(
                (redacted_user(user) for user in users_of(view) if user.identity == access.user_id), None
            ),
            state_backup=self.manager.state_backup(),
        )

    async def join_tokens(self, request: RotateRequest, peer: Peer) -> JoinTokensResponse:
        if request.worker_token or request.manager_token:
            await self.controller.submit(
                self.permissions.authorized(peer, lambda tx: self.stage_rotation(tx, request))
            )
        cluster = await self.controller.read_latest(cluster_of)
        worker, manager = self.manager.tokens(cluster)
        return JoinTokensResponse(
            worker=worker, manager=manager, addresses=tuple(self.manager.join_addresses())
        )

    def stage_rotation(self, tx: Transaction, request: RotateRequest) -> None:
        if tx.view.cluster is not None:
            tx.put(self.manager.rotate(tx.view.cluster, request))

    async def issue_client(self, request: IssueClientRequest, peer: Peer) -> IssueClientResponse:
        """Issue a client certificate. Users can request one only for themselves; administrators can request one for any
        user. A caller without a user account, such as root on the local socket, can request one that names no user."""
        cluster, user, access = await self.controller.read_latest(
            lambda view: (
                cluster_of(view),
                self._client_of(view, request, peer),
                self.permissions.access(view, peer),
            )
        )
        # An external CA chooses all lifetimes, so a short one is no administrator's limit.
        is_limited = peer.limited_until and signer_of(cluster.root_ca).key
        remaining = peer.limited_until - self.permissions.clock.now() if is_limited else None
        lifetime = contexts.lifetime(request.lifetime, admin=access.everything, remaining=remaining)
        if user is not None:
            cert = await asyncio.to_thread(self.manager.sign_user, cluster, user.id, request.csr, lifetime)
        else:
            cert = await asyncio.to_thread(
                self.manager.sign_client, cluster, request.name, request.csr, lifetime
            )
        if issued := context_expiry.of_certificate(request.name, cert):
            await self.controller.submit(partial(contexts.record, user.id if user else "", issued))
        return IssueClientResponse(
            cert=cert, ca=self.manager.trust(cluster), managers=tuple(self.manager.managers())
        )

    def _client_of(self, view: View, request: IssueClientRequest, peer: Peer) -> User | None:
        access = self.permissions.access(view, peer)
        if request.admin and not access.everything:
            raise PermissionDenied(f"{access.name} may not use --admin: this requires the admin role")
        if access.everything and request.admin == bool(request.user):
            raise Invalid(
                t"say whose rights the context grants: either --user USER (see `pyswarm user ls`), or --admin for "
                t"full access to the cluster"
            )
        wanted = request.user or (access.name if access.user_id else "")
        if not access.everything and wanted != access.name:
            raise PermissionDenied(
                f"{access.name} may not export a context for {wanted}: this requires the admin role"
            )
        return named_user(users_of(view), wanted) if wanted else None

    async def rotate_ca(self, request: RotateCARequest, peer: Peer) -> Empty:
        """Start rotating the root CA. The leader's reconcilers complete the rotation."""
        cluster = await self.controller.read_latest(cluster_of)
        changed = await asyncio.to_thread(self.manager.begin_rotation, cluster, request)

        def write(tx: Transaction) -> None:
            validate.cluster(changed.spec)
            if tx.view.cluster is None or tx.view.cluster.meta.version != cluster.meta.version:
                raise Conflict("the cluster's settings were changed meanwhile by another request: try again")
            # Removed nodes still have the keys of the web UI's link, and their proxies have seen its sessions.
            link = changed.ui_link and new_link(changed.id, tx.now, self.factory.seal)
            users = tuple(replace(user, sessions=()) for user in changed.users) if link else changed.users
            tx.put(replace(changed, ui_link=link, users=users))

        await self.controller.submit(self.permissions.authorized(peer, write))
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
            tx.put(self.manager.locked(cluster, True))

        if request.rotate:
            await self.controller.submit(self.permissions.authorized(peer, rotate))
        # After the commit, nothing may fail and hide the new key, so etcd is not asked again.
        cluster = await (self.controller.read if request.rotate else self.controller.read_latest)(cluster_of)
        key = self.manager.unlock_key(cluster)
        try:
            self.manager.apply_autolock(cluster)
        except OSError as error:
            return UnlockKeyResponse(key=key, write_error=str(error))
        return UnlockKeyResponse(key=key)
