"""Gives a cluster that was restored on a new machine its volumes back, from the best source of each."""

import asyncio
import hmac
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from manager.data.volumes.groups import restore_group
from manager.keys.sealer import Sealer
from manager.store.backup import Backup
from node_admin.backups import volumes as volume_backup
from node_admin.backups.restore_events import Loading, LoadingEnded, OnEvent
from node_admin.backups.survivors import Survey
from node_admin.backups.volumes import cluster_view
from pyswarm.api.node_commands import Backup as VolumeBackup
from pyswarm.api.node_commands import ListBackups, ProbePaths
from pyswarm.client import Client
from pyswarm.errors import Conflict, PyswarmError, Unavailable, Unconfirmed, accept_flags
from pyswarm.identity.stack_names import stack_of
from pyswarm.next_steps import advised
from pyswarm.objects import Cluster, Node, Secret, Service, Volume
from pyswarm.objects.anonymous_volumes import is_within
from pyswarm.objects.volume_operations import Restore
from pyswarm.operations.backups.events import Notice, OnNotice, Transferring
from pyswarm.operations.backups.progress import follow_group
from pyswarm.operations.backups.volume_restore import older_backup_remedy
from pyswarm.operations.volumes.copies import arrived
from pyswarm.plumbing.concurrency import run_all, run_concurrently
from pyswarm.remote import node_client
from pyswarm.restic.repository import Repository
from pyswarm.rules.backups import secret_file
from pyswarm.rules.backups.reference import END_OF_TIME, BackupReference, restore_command
from pyswarm.rules.volumes.backup_rules import backup_settings, choose_backup, choose_group
from pyswarm.rules.volumes.held_volumes import services_needing
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.specs import ClusterSpec, SecretSpec
from pyswarm.status.wording import ACCEPT_LOST_HOME

AT_ONCE = 4
"""The number of groups that are downloaded concurrently."""
_Listings = Mapping[str, Sequence[VolumeBackup] | None]
"""Backups by volume name; None if the repository does not answer."""


@dataclass(slots=True, kw_only=True)
class VolumeRecovery:
    """The source of each volume's data, by volume name."""

    needed: dict[str, Volume] = field(default_factory=dict[str, Volume])
    """The volumes that need a backup, as they were before the restore."""
    local: list[str] = field(default_factory=list[str])
    """The volumes whose data is still on this machine, which was their home node."""
    held: dict[str, list[Volume]] = field(default_factory=dict[str, list[Volume]])
    """The volumes that wait for a survivor, which has their data or a replica, by its node id."""
    restored: dict[str, float] = field(default_factory=dict[str, float])
    """The Unix time of each restored volume's backup; 0 if unknown."""
    lost: dict[str, str] = field(default_factory=dict[str, str])
    """Why each of the other volumes was not restored."""
    failed: bool = False
    """Whether a download has failed, which a further attempt may complete."""
    display_names: dict[str, str] = field(default_factory=dict[str, str])

    def shown(self, name: str) -> str:
        return self.display_names.get(name, name)


def in_stacks(obj: Service | Volume, stacks: Collection[str]) -> bool:
    return not stacks or stack_of(obj) in stacks


async def remove_previews(client: Client, on_event: OnEvent) -> None:
    """Remove the restored cluster's previews, whose volumes and images no backup has."""
    previews = [preview for record in await client.previews() for preview in record.active]
    for preview in previews:
        await client.remove_stack(preview.stack, only_preview=True)
    if names := ", ".join(preview.stack for preview in previews):
        on_event(Notice(f"previews have no backups, and return with their next push or deploy: {names}"))


async def remaining_groups(
    client: Client, backup: Backup, stacks: Collection[str]
) -> tuple[list[list[Volume]], set[str]]:
    """Return the groups of the backup's volumes that the stacks need, and the names of the volumes that may have been
    written since the restore began. A volume that has moved to another node meanwhile is left out."""
    cluster, local = await client.cluster(), await client.get(Node, "self")
    services, tasks = await client.services(), await client.tasks()
    homes = {obj.id: (obj.node_id, local.id) for obj in backup.objects if isinstance(obj, Volume)}
    selected = {service.spec.name for service in services if in_stacks(service, stacks)}
    held = {service.spec.name for service in services if service.id in cluster.unrestored_services}
    groups: list[list[Volume]] = []
    used: set[str] = set()
    previews = {preview.stack for record in await client.previews() for preview in record.previews}
    for group in await volume_backup.groups(client):
        if all(stack_of(volume) in previews for volume in group):
            continue
        users = {name for volume in group for name in services_needing(volume, services, tasks)}
        if users & selected or any(in_stacks(volume, stacks) for volume in group):
            groups.append([volume for volume in group if volume.node_id in homes.get(volume.id, ())])
        if users - held or not (users or cluster.restoring):
            used.update(volume.spec.name for volume in group)
    return list(filter(None, groups)), used


def plan(
    groups: Iterable[Sequence[Volume]],
    local: Node,
    survey: Survey,
    requested: Mapping[str, float],
    used: Collection[str],
) -> VolumeRecovery:
    """Choose the source of each group's data. Data on a machine wins over a backup, unless it was declared lost and
    has not been `used` since. `requested` has the times of the backups that earlier attempts chose."""
    recovery, survivors = VolumeRecovery(), {node.id for node in survey.survivors}
    former_ids = local.description.inherited_volumes
    for group in groups:
        holder = _replica_holder(group, survivors)
        for volume in group:
            name = volume.spec.name
            recovery.display_names[name] = display_name(volume)
            if volume.node_id == local.id and (
                name in used or former_ids.get(name) not in survey.declared.lost
            ):
                if name in requested:
                    recovery.restored[name] = requested[name]
                else:
                    recovery.local.append(name)
            elif name in used and volume.node_id in survey.returned:
                recovery.held.setdefault(volume.node_id, []).append(volume)
            elif survivor := volume.node_id if volume.node_id in survivors else holder:
                recovery.held.setdefault(survivor, []).append(volume)
            else:
                recovery.needed[volume.spec.name] = volume
    return recovery


def _replica_holder(group: Sequence[Volume], survivors: Collection[str]) -> str:
    """Return the survivor with the newest replicas of all volumes in the group, or ""."""
    times = [{copy.node_id: copy.at for copy in volume.copies} for volume in group]
    holders = [node_id for node_id in sorted(survivors) if all(node_id in copies for copies in times)]
    return max(holders, key=lambda node_id: min(copies[node_id] for copies in times), default="")


def _stored_secret(backup: Backup) -> str:
    """Return the content of the secret with which the backed-up cluster reached its destination, or ""."""
    names = {obj.spec.backup.secret for obj in backup.objects if isinstance(obj, Cluster) and obj.spec.backup}
    secret = next((obj for obj in backup.objects if isinstance(obj, Secret) and obj.spec.name in names), None)
    return secret_file.decode(Sealer(*backup.seal_keys).open(secret.spec.data)) if secret else ""


async def use_destination(client: Client, source: Repository, state: Backup, on_event: OnEvent) -> None:
    """Give the cluster the address and credentials with which its state was fetched.

    The destination may have moved, and a lost server's credentials are often revoked."""
    cluster = await client.cluster()
    backup = cluster.spec.backup
    if backup is None or not backup.to:
        return
    if backup.to.rstrip("/") != source.to.rstrip("/"):
        on_event(Notice(f"The cluster's backup destination is now {source.to}, instead of {backup.to}"))
        backup = replace(backup, to=source.to)
    if (variables := _variables(source.secret)) != _variables(_stored_secret(state)):
        # The name is the same when the command is repeated. The key keeps it from revealing the content.
        name = (
            f"backup-{hmac.digest(state.seal_keys[0], repr(sorted(variables)).encode(), 'sha256').hex()[:12]}"
        )
        if not any(secret.spec.name == name for secret in await client.secrets()):
            await client.create(SecretSpec(name=name, data=source.secret.encode()))
        if name != backup.secret:
            on_event(
                Notice(
                    f"The cluster's backups now use the secret {name}, because --secret-file "
                    f"differs from {backup.secret}"
                )
            )
        backup = replace(backup, secret=name)
    if backup != cluster.spec.backup:
        await client.update(cluster, replace(cluster.spec, backup=backup))


def _variables(secret: str) -> set[str]:
    return {line for line in map(str.strip, secret.splitlines()) if line and not line.startswith("#")}


async def restore_labels(client: Client) -> None:
    """If this machine was a node of the cluster, give it that node's labels back."""
    local = await client.get(Node, "self")
    former_ids = set(local.description.inherited_volumes.values())
    former = (node for node in await client.nodes() if node.id in former_ids)
    labels = {key: value for node in former for key, value in node.spec.labels.items()}
    if labels.keys() - local.spec.labels.keys():
        await client.update(local, replace(local.spec, labels={**labels, **local.spec.labels}))


@dataclass(frozen=True)
class Downloads:
    """Restores volumes from their repositories to this node. The leader does the work, so it outlasts the command."""

    client: Client
    at: int | None
    """The Unix time after which backups are ignored."""
    record: Callable[[Mapping[str, float]], None]
    """Gets the times of the chosen backups by volume name, before they are requested."""
    on_event: OnEvent

    async def wait_for_earlier(self) -> None:
        """Wait for the downloads that an interrupted attempt has started. `fetch` repeats those that fail."""
        for volume in await self.client.volumes():
            if isinstance(volume.operation, Restore):
                with suppress(Conflict):
                    await self._follow(volume, [volume])

    async def fetch(self, recovery: VolumeRecovery, groups: Iterable[Sequence[Volume]]) -> None:
        """Restore the needed volumes that the backup file did not have, and note each outcome in `recovery`."""
        turns, settings = asyncio.Semaphore(AT_ONCE), (await self.client.cluster()).spec

        async def fetch_in_turn(group: Sequence[Volume]) -> None:
            async with turns:
                await self._fetch_group(recovery, group, settings)

        await run_all(map(fetch_in_turn, groups))

    async def _fetch_group(
        self, recovery: VolumeRecovery, group: Sequence[Volume], cluster: ClusterSpec
    ) -> None:
        backed_up = [volume for volume in group if backup_settings(volume, cluster) is not None]
        missing = [
            v for v in group if v.spec.name in recovery.needed and v.spec.name not in recovery.restored
        ]
        recovery.lost.update({v.spec.name: "it has no backup" for v in missing if v not in backed_up})
        pending = {volume.spec.name: volume for volume in missing if volume in backed_up}
        if not pending:
            return
        view = await cluster_view(self.client)
        listings = await asyncio.gather(
            *(_earlier_backups(self.client, volume) for volume in pending.values())
        )
        backups = dict(zip(pending, listings, strict=True))
        while pending:
            first = next(iter(pending.values()))
            names = [
                v.spec.name for v in restore_group(view, first) if backup_settings(v, cluster) is not None
            ]
            only = self._must_restore_alone(recovery, first, names, {name: backups[name] for name in pending})
            members = [pending.pop(name) for name in ([first.spec.name] if only else names)]
            moment = _backup_time(first, {v.spec.name: backups[v.spec.name] for v in members}, self.at)
            await self._restore(recovery, first, members, moment, only=only)
            if self.at is None and first.spec.name in recovery.restored:
                self._mention_newer_backup(first, backups[first.spec.name] or ())

    def _must_restore_alone(
        self, recovery: VolumeRecovery, volume: Volume, group: Sequence[str], pending: _Listings
    ) -> bool:
        """Return whether the volume's group has data from elsewhere, which must stay, or has no common backup."""
        if not pending.keys() >= set(group):
            return True
        backups = {name: pending[name] for name in group}
        if len(group) == 1 or None in backups.values() or _backup_time(volume, backups, self.at):
            return False
        shown = ", ".join(map(recovery.shown, group))
        self.on_event(Notice(f"volumes {shown} have no backup from one moment: restoring each alone"))
        return True

    def _mention_newer_backup(self, volume: Volume, backups: Sequence[VolumeBackup]) -> None:
        with suppress(PyswarmError):
            latest = choose_backup(backups, _reference(None), volume.backups.series)
            if newer := [b for b in backups if b["time"] > latest["time"] and not b["provisional"]]:
                self.on_event(
                    Notice(
                        f"volume {display_name(volume)} has the data of its latest backup, but another volume of this "
                        "name made a newer one, perhaps in a rehearsal. If that has the real data, run "
                        f"`pyswarm volume restore --snapshot {newer[-1]['id'][:8]} {volume.spec.name}`"
                    )
                )

    async def _restore(
        self, recovery: VolumeRecovery, first: Volume, group: Sequence[Volume], moment: float, *, only: bool
    ) -> None:
        local, names = await self.client.get(Node, "self"), [volume.spec.name for volume in group]
        self.record(dict.fromkeys(names, moment))
        try:
            await self._follow(
                await self.client.restore(first, _reference(self.at), local.id, only=only), group
            )
            for volume in group:
                stored = await self.client.get(Volume, volume.id)
                if stored.node_id != local.id or stored.move or stored.trouble:
                    raise Conflict(stored.trouble or "it did not arrive with its group")
                recovery.restored[volume.spec.name] = moment
            for warning in await self.client.check_restore(group, first.spec.name, moment):
                self.on_event(Notice(warning))
        except Unavailable:  # the manager has gone, so the outcome is unknown
            raise
        except Unconfirmed as error:
            recovery.failed = True
            command = restore_command(first.spec.name, BackupReference(at=self.at), node=local.id, only=only)
            advice = f"To go ahead anyway, run `{command} {accept_flags(error.names)}`"
            recovery.lost.update(dict.fromkeys(names, f"{error}\n{advice}"))
        except PyswarmError as error:
            recovery.failed = True
            older = f". {older_backup_remedy(first, local.id, only=only)}" if moment else ""
            for name in (name for name in names if name not in recovery.restored):
                # A repeated command keeps the data that is on this machine.
                again = (
                    f"run `{restore_command(name, BackupReference(at=self.at), only=only)}`"
                    if first.node_id == local.id
                    else "repeat this command"
                )
                recovery.lost[name] = f"{error}. To try again, {again}{older}"

    async def _follow(self, volume: Volume, group: Sequence[Volume]) -> None:
        """Wait for the volume's restore, and report the bytes of each volume in its group."""

        def report(transfer: Transferring) -> None:
            self.on_event(Loading(display_name(transfer.volume), transfer.done, transfer.total))

        moving = [replace(member, move=volume.move) for member in group]
        try:
            async with run_concurrently(*(follow_group(self.client, [member], report) for member in moving)):
                await arrived(self.client, volume)
        finally:
            for member in group:
                self.on_event(LoadingEnded(display_name(member)))


async def _earlier_backups(client: Client, volume: Volume) -> Sequence[VolumeBackup] | None:
    """Return the volume's backups from before this recovery, or None if the repository does not answer."""
    with suppress(PyswarmError):
        backups = await node_client.ask(client, ListBackups(name=volume.spec.name))
        return [backup for backup in backups if backup["series"] != volume.backups.series]
    return None


def _reference(at: int | None) -> str:
    """The restored state says which volume of a name is meant, so a time spares the choice between them."""
    return str(BackupReference(at=END_OF_TIME if at is None else at))


def _backup_time(volume: Volume, group: _Listings, at: int | None) -> float:
    """Return the moment to which the volume is restored with its group, or 0 if there is none."""
    name, backups = volume.spec.name, {name: listing or () for name, listing in group.items()}
    with suppress(PyswarmError):
        return choose_group(backups, name, _reference(at), volume.backups.series)[name]["time"]
    return 0.0


async def spare_present_files(client: Client, recovery: VolumeRecovery, on_notice: OnNotice) -> None:
    """Take the directories out of `recovery.needed` whose restore would replace files on this machine."""
    local, taken = await client.get(Node, "self"), list[str]()
    for volume in sorted((v for v in recovery.needed.values() if v.node_path), key=lambda v: v.node_path):
        name, path = volume.spec.name, volume.node_path
        command = advised(t"`pyswarm volume restore --only --node {local.id} {ACCEPT_LOST_HOME} {name}`")
        status = (await node_client.ask(client, ProbePaths(paths=(path,)))).get(path)
        if any(is_within(path, other) for other in taken):
            recovery.lost[name] = advised(
                t"another node or stack has the same path. To use this one's files, run {command}"
            )
            del recovery.needed[name]
        elif status and status["has_content"]:
            await client.bind(volume, local.id, loaded=True)
            on_notice(
                Notice(
                    advised(t"{path} has files on this machine, which stay. To replace them, run {command}")
                )
            )
            del recovery.needed[name]
        taken.append(path)
