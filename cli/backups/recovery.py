"""Gives a cluster that was restored on a new machine its data back, and reports where each volume's data came from."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from cli.app import warn
from cli.backups.survivors import Survey
from cli.backups.volumes import cluster_view
from manager.keys.sealer import Sealer
from manager.orchestrator.volume_replication import restore_group
from manager.store.backup import Backup
from pyswarm.api.node_commands import Backup as VolumeBackup
from pyswarm.api.node_commands import ListBackups
from pyswarm.backups.reference import BackupReference
from pyswarm.backups.restic import Repository
from pyswarm.backups.volume_rules import backup_settings, choose_backup, choose_group
from pyswarm.client import Client
from pyswarm.docker import human
from pyswarm.errors import Conflict, PyswarmError
from pyswarm.objects import Cluster, Node, Secret, Volume
from pyswarm.remote import node_client
from pyswarm.remote.volumes import arrived
from pyswarm.specs import ClusterSpec, SecretSpec
from pyswarm.status import diagnosis
from pyswarm.status.domains import utc
from pyswarm.status.held_volumes import services_needing
from pyswarm.volume_owners import display_name


@dataclass(slots=True, kw_only=True)
class VolumeRecovery:
    """The source of each volume's data, by volume name. `plan` fills in the first three fields."""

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
    display_names: dict[str, str] = field(default_factory=dict[str, str])

    def shown(self, name: str) -> str:
        return self.display_names.get(name, name)

    def is_held(self, name: str) -> bool:
        return any(volume.spec.name == name for volumes in self.held.values() for volume in volumes)


def plan(groups: Iterable[Sequence[Volume]], local: Node, survey: Survey) -> VolumeRecovery:
    """Choose the source of each group's data. Data on a machine wins over a backup, unless it was declared lost."""
    recovery, survivors = VolumeRecovery(), {node.id for node in survey.survivors}
    former_ids = local.description.inherited_volumes
    for group in groups:
        holder = _replica_holder(group, survivors)
        for volume in group:
            recovery.display_names[volume.spec.name] = display_name(volume)
            if volume.node_id == local.id and former_ids.get(volume.spec.name) not in survey.declared.lost:
                recovery.local.append(volume.spec.name)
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


def stored_secret(backup: Backup) -> str:
    """Return the content of the secret with which the backed-up cluster reached its destination, or ""."""
    names = {obj.spec.backup.secret for obj in backup.objects if isinstance(obj, Cluster) and obj.spec.backup}
    secret = next((obj for obj in backup.objects if isinstance(obj, Secret) and obj.spec.name in names), None)
    return Sealer(*backup.seal_keys).open(secret.spec.data).decode(errors="replace") if secret else ""


async def use_destination(client: Client, source: Repository | None, stored: str) -> ClusterSpec:
    """Give the cluster the address and credentials with which its state was fetched, and return its settings.

    The destination may have moved, and a lost server's credentials are often revoked. `stored` is `stored_secret`."""
    cluster = await client.cluster()
    backup = cluster.spec.backup
    if source is None or backup is None or not backup.to:
        return cluster.spec
    if backup.to.rstrip("/") != source.to.rstrip("/"):
        warn(f"The cluster's backup destination is now {source.to}, instead of {backup.to}")
        backup = replace(backup, to=source.to)
    if _variables(source.secret) != _variables(stored):
        name = f"backup-{(await client.get(Node, 'self')).id[:12]}"
        await client.create(SecretSpec(name=name, data=source.secret.encode()))
        warn(
            f"The cluster's backups now use the secret {name}, because --secret-file differs from {backup.secret}"
        )
        backup = replace(backup, secret=name)
    spec = replace(cluster.spec, backup=backup)
    if spec != cluster.spec:
        await client.update(cluster, spec)
    return spec


def _variables(secret: str) -> set[str]:
    return {line for line in map(str.strip, secret.splitlines()) if line and not line.startswith("#")}


async def activate(client: Client) -> None:
    """Let this node run tasks. If its machine was a node of the cluster, it gets that node's labels back."""
    local = await client.get(Node, "self")
    former_ids = set(local.description.inherited_volumes.values())
    former = (node for node in await client.nodes() if node.id in former_ids)
    labels = {key: value for node in former for key, value in node.spec.labels.items()}
    await client.update(
        local, replace(local.spec, availability="active", labels={**labels, **local.spec.labels})
    )


async def fetch(
    client: Client, recovery: VolumeRecovery, group: Sequence[Volume], cluster: ClusterSpec, at: int | None
) -> None:
    """Restore a group's needed volumes that the backup file did not have to this node, from their repositories.
    Backups after the Unix time `at` are ignored."""
    local, wanted = await client.get(Node, "self"), BackupReference(at=at)
    backed_up = [volume for volume in group if backup_settings(volume, cluster) is not None]
    missing = [v for v in group if v.spec.name in recovery.needed and v.spec.name not in recovery.restored]
    recovery.lost.update({v.spec.name: "it has no backup" for v in missing if v not in backed_up})
    pending = {volume.spec.name: volume for volume in missing if volume in backed_up}
    if not pending:
        return
    view = await cluster_view(client)
    listings = await asyncio.gather(*(_earlier_backups(client, volume) for volume in pending.values()))
    backups = dict(zip(pending, listings, strict=True))
    while pending:
        first = next(iter(pending.values()))
        names = [v.spec.name for v in restore_group(view, first) if backup_settings(v, cluster) is not None]
        # Restoring a whole group must not replace data that has come from elsewhere.
        only = not pending.keys() >= set(names)
        moment = 0.0 if only else _backup_time(first, {name: backups[name] for name in names}, wanted)
        if not only and not moment and len(names) > 1 and all(backups[name] is not None for name in names):
            only = True
            warn(
                f"volumes {', '.join(map(recovery.shown, names))} have no backup from one moment: restoring each alone"
            )
        if only:
            names = [first.spec.name]
            moment = _backup_time(first, {names[0]: backups[names[0]]}, wanted)
        volumes = [pending.pop(name) for name in names]
        try:
            await arrived(client, await client.restore(first, str(wanted), local.id, only=only))
            for volume in volumes:
                stored = await client.get(Volume, volume.id)
                if stored.node_id != local.id or stored.move or stored.trouble:
                    raise Conflict(stored.trouble or "it did not arrive with its group")
                recovery.restored[volume.spec.name] = moment
        except PyswarmError as error:
            flags = f"--node {local.id}" + ("" if at is None else f" --at {at}") + " --only" * only
            for name in (name for name in names if name not in recovery.restored):
                recovery.lost[name] = f"{error}. To try again, run `pyswarm volume restore {flags} {name}`"


async def _earlier_backups(client: Client, volume: Volume) -> Sequence[VolumeBackup] | None:
    """Return the volume's backups from before this recovery, or None if the repository does not answer."""
    with suppress(PyswarmError):
        backups = await node_client.ask(client, ListBackups(name=volume.spec.name))
        return [backup for backup in backups if backup["series"] != volume.backups.series]
    return None


def _backup_time(
    volume: Volume, group: Mapping[str, Sequence[VolumeBackup] | None], wanted: BackupReference
) -> float:
    """Return the moment to which the volume is restored, given its group's backups by name, or 0 if there is none.

    Warns of a newer backup, which an earlier recovery that did not take over may have made."""
    name, backups = volume.spec.name, {name: listing or () for name, listing in group.items()}
    with suppress(PyswarmError):
        latest = choose_backup(backups[name], str(wanted), volume.backups.series)
        restored = choose_group(backups, name, str(wanted), volume.backups.series)[name]
        newer = [b for b in backups[name] if b["time"] > latest["time"] and not b["provisional"]]
        if newer and wanted.at is None:
            warn(
                f"volume {name} has the data of its latest backup, but another volume of this name made a newer one: "
                f"`pyswarm volume restore --snapshot {newer[-1]['id'][:8]} {name}` restores that instead"
            )
        return restored["time"]
    return 0.0


def age(moment: float, now: float) -> str:
    return f"{utc(moment)} ({human.ago(moment, now).lower()})" if moment else "an unknown time"


def restored_lines(recovery: VolumeRecovery, now: float) -> list[str]:
    """Return the lines that say how old the data on this node is."""
    lines = (
        [f"Loaded volumes: {', '.join(map(recovery.shown, recovery.restored))}"] if recovery.restored else []
    )
    lines += [
        f"  {recovery.shown(name)}: data from {age(moment, now)}"
        for name, moment in recovery.restored.items()
    ]
    if recovery.local:
        kept = ", ".join(map(recovery.shown, recovery.local))
        lines.append(f"Kept this machine's data, which is newer than a backup: {kept}")
    return lines


def lost_lines(recovery: VolumeRecovery, local: Node, cluster: diagnosis.Cluster) -> list[str]:
    services = list(cluster.known.services.values())
    unused = {v.spec.name for v in cluster.volumes if not services_needing(v, services, cluster.tasks)}
    return [
        f"volume {recovery.shown(name)}: {why}. No service uses it"
        if name in unused
        else f"volume {recovery.shown(name)}: {why}. Its services wait; "
        f"`pyswarm volume update --node {local.id} {name}` starts them with an empty volume"
        for name, why in recovery.lost.items()
    ]


def survivor_lines(
    recovery: VolumeRecovery, survey: Survey, local: Node, ready: Collection[str]
) -> list[str]:
    """Return the lines that say which old nodes hold data, and how to reconnect them or give them up.

    The nodes in `ready` have reconnected, as workers do if the manager has its old address."""
    lines: list[str] = []
    api = local.manager_status.api if local.manager_status is not None else local.status.addr
    for node in survey.survivors:
        name, held = node.hostname_or_id, recovery.held.get(node.id, [])
        data = ", ".join(map(display_name, held))
        data = f", and has newer data than a backup: {data}. Their services wait for it" if held else ""
        if node.id in ready:
            lines.append(f"Node {name} has reconnected, with its labels and data.")
        elif node.manager_status is None and node.spec.role != "manager":
            lines.append(f"Node {name} ({node.status.addr}) may still be running{data}.")
            lines.append(f"  To reconnect it with its labels and data, run on {name}: pyswarm rejoin {api}")
        else:
            lines.append(f"Node {name} ({node.status.addr}) may still be running{data}.")
            lines.append(
                f"  It was a manager. To reconnect it with its data, run `pyswarm leave --force` on {name}, and join "
                "with `pyswarm join-token worker`."
            )
            if labels := " ".join(f"--label-add {key}={value}" for key, value in node.spec.labels.items()):
                lines.append(f"  Then restore its labels: pyswarm node update {labels} NEW_ID")
        lines += [
            f"  Then start from its replica: pyswarm volume update --node {name} {volume.spec.name}"
            for volume in held
            if volume.node_id != node.id
        ]
        if held and node.id not in ready:
            lines.append(
                f"  To use the backups instead, run `pyswarm leave --force` here, and restore with `--lost {name}`."
            )
    homes = {volume.node_id for volume in recovery.needed.values()}
    if silent := [
        f"{node.hostname_or_id} ({node.status.addr})" for node in survey.silent if node.id in homes
    ]:
        lines.append(f"Treated as lost, because they do not answer: {', '.join(silent)}.")
    return lines
