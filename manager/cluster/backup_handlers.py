"""The Control methods that set the cluster's backup destination, and request backups of the state and images."""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

from manager.auth import reserved_hosts, reserved_secrets
from manager.auth.permissions import Permissions
from manager.auth.redaction import has_password
from manager.cluster.settings import update_cluster
from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.manager_info import ManagerInfo
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.state_backups.checks import Candidate, prepare_destination, shares_disk
from manager.data.state_backups.cluster_verifier import with_failures_due
from manager.query import cluster_of
from manager.secrets.backup_secrets import cluster_backup_secret
from manager.secrets.setting_secrets import BACKUP_SECRET, secret_with
from pyswarm.api import Empty, SetUpBackupsRequest, SetUpBackupsResponse
from pyswarm.errors import Conflict, Invalid
from pyswarm.objects import Cluster, Secret
from pyswarm.restic.repository import Repository
from pyswarm.rules import validate
from pyswarm.rules.backups import rehearsal, secret_file
from pyswarm.rules.volumes.backup_rules import DEFAULT_SCHEDULE, KEEP_ALL, data_location, in_data_repository
from pyswarm.specs import BackupSpec, ClusterSpec, DataBackupSpec, SecretSpec
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True, slots=True)
class _Setting:
    """What a request would change."""

    spec: ClusterSpec
    state: BackupSpec
    schedule: DataBackupSpec
    secret: SecretSpec
    """With its content in plain text."""


@dataclass(frozen=True)
class BackupService:
    controller: Controller
    permissions: Permissions
    factory: ObjectFactory
    broker: LogBroker
    manager: ManagerInfo
    _setting_up: asyncio.Lock = field(init=False, default_factory=asyncio.Lock)
    """Two processes that create a repository at the same time corrupt it."""

    async def send_state(self, request: Empty, peer: Peer) -> Empty:
        def verify_again(tx: Transaction) -> None:
            if (cluster := with_failures_due(cluster_of(tx.view))) != tx.view.cluster:
                tx.put(cluster)

        await self.manager.send_state(await self.controller.read_latest(_restored_cluster))
        await self.controller.submit(verify_again)
        return Empty()

    async def back_up_images(self, request: Empty, peer: Peer) -> Empty:
        """Forget the outcomes, which makes the leader deal with every image again."""

        def forget(tx: Transaction) -> None:
            cluster = _restored_cluster(tx.view)
            if cluster.image_backups:
                tx.put(replace(cluster, image_backups=()))

        await self.controller.submit(forget)
        return Empty()

    async def set_up(self, request: SetUpBackupsRequest, peer: Peer) -> SetUpBackupsResponse:
        async with self._setting_up:
            candidate = await self.controller.read_latest(lambda view: self._candidate(view, request))
            warnings = secret_file.value_warnings(candidate.state.secret)
            try:
                created = await prepare_destination(self.broker, candidate)
            except Invalid as error:
                if not warnings:
                    raise
                notes = (f"Note that {warning}" for warning in warnings)
                raise Invalid("\n".join((str(error), *notes))) from None
            stage = self.permissions.authorized(
                peer, lambda tx: self.stage(tx, request, created=created), request.accepted_risks
            )

            def write(tx: Transaction) -> SetUpBackupsResponse:
                staged = stage(tx)
                return replace(staged, risks=tx.risks)

            response = await self.controller.submit(write)
        if await asyncio.to_thread(shares_disk, candidate.state.to, Path(self.manager.state_dir)):
            warning = "the destination is on the manager's own disk, so the backups would be lost with it"
            return replace(response, warnings=(warning, *response.warnings))
        return response

    def _setting(self, view: View, request: SetUpBackupsRequest) -> _Setting:
        """Return the settings after the request. Raises Invalid or Conflict if they cannot be used."""
        current = view.settings
        state, schedule = (
            current.backup or BackupSpec(to="", secret=""),
            current.data_backup or DEFAULT_SCHEDULE,
        )
        if not (to := request.to or state.to):
            raise Conflict("the cluster has no backup destination: set one with `pyswarm backup --to`")
        if has_password(to):
            raise Invalid(
                "a stack's users can see the destination, so it must not contain a password: put "
                "RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD in the secret"
            )
        if request.secret_data:
            secret = secret_with(view, self.factory, request.secret_data, state.secret, BACKUP_SECRET)
        elif not request.secret and to != state.to:  # the stored credentials are another server's
            raise Invalid("a new destination needs --secret or --secret-file")
        else:
            existing = cluster_backup_secret(view, request.secret or state.secret)
            secret = replace(existing.spec, data=self.factory.content(existing))
        state = replace(state, to=to, secret=secret.name)
        keep = request.schedule.keep or schedule.keep
        point_in_time = request.schedule.point_in_time or schedule.point_in_time
        schedule = DataBackupSpec(
            every=request.schedule.every or schedule.every,
            keep={} if keep == KEEP_ALL else keep,
            point_in_time=0.0 if request.ends_point_in_time else point_in_time,
        )
        spec = replace(current, backup=state, data_backup=schedule)
        validate.secret(secret)
        validate.cluster(spec)
        reserved_secrets.check_new(view, current, spec)
        reserved_hosts.check_new(view, current, spec)
        return _Setting(spec, state, schedule, secret)

    def _candidate(self, view: View, request: SetUpBackupsRequest) -> Candidate:
        setting, cluster = self._setting(view, request), cluster_of(view)
        to, before = setting.state.to, cluster.spec
        same = before.backup is not None and before.backup.to == to
        used = any(volume.backups.destination == data_location(to) for volume in view.volumes())
        return Candidate(
            state=Repository(to=to, secret=secret_file.decode(setting.secret.data)),
            nodes={node.id: view.hostname(node.id) for node in view.nodes() if view.is_ready(node.id)},
            leader=view.hostname(self.manager.node_id),
            expects_state=same and not cluster.new_backup_repository and not request.new_repository,
            expects_data=(used or (same and before.data_backup is not None)) and not request.new_repository,
        )

    def stage(self, tx: Transaction, request: SetUpBackupsRequest, *, created: bool) -> SetUpBackupsResponse:
        """Store the settings. `created` says whether the data repository has just been created."""
        setting, cluster = self._setting(tx.view, request), cluster_of(tx.view)
        if tx.view.by_name(Secret, setting.secret.name) is None:
            self.factory.secret(tx, setting.secret)
        if request.new_repository:
            cluster = replace(cluster, new_backup_repository=True)
        if created or cluster.spec.backup is None or cluster.spec.backup.to != setting.state.to:
            cluster = replace(cluster, image_backups=())
        update_cluster(tx, cluster, setting.spec, lambda unchanged: unchanged)
        for volume in list(tx.view.volumes()):
            if created and volume.backups.destination == data_location(setting.state.to):
                lost = replace(volume.backups, at=0.0, snapshot="", asked=tx.now)
                tx.put(replace(volume, backups=lost))
        return SetUpBackupsResponse(
            secret=setting.secret.name, schedule=setting.schedule, warnings=tuple(_warnings(tx.view, setting))
        )


def _restored_cluster(view: View) -> Cluster:
    """Return the cluster's record. Raises Conflict during its restore."""
    if (cluster := cluster_of(view)).restoring:
        raise Conflict(rehearsal.UNFINISHED_WARNING)
    return cluster


def _warnings(view: View, setting: _Setting) -> Iterator[str]:
    yield from secret_file.value_warnings(secret_file.decode(setting.secret.data))
    if down := [view.hostname(node.id) for node in view.nodes() if not view.is_ready(node.id)]:
        yield f"the destination was not checked from these nodes, which are down: {', '.join(down)}"
    for volume in view.volumes():
        own = volume.spec.backup
        if (
            own is not None
            and own.secret == setting.secret.name
            and not in_data_repository(own, setting.spec)
        ):
            yield (
                f"volume {volume.spec.name} names the same secret in its own settings, so its node gets the "
                "password of the cluster's state: remove those settings, or give them another secret"
            )
