"""Lists the leader's workers, which run beside the control loop.

To add a worker, add it to `workers`. If the API needs it too, build it in `manager.leader.parts`. A worker that
contacts outside services by itself must respect `pyswarm.rules.backups.rehearsal`."""

from collections.abc import Callable, Coroutine, Mapping
from functools import partial

from manager.data.backups.log_worker import LogWorker
from manager.data.backups.scheduler import BackupScheduler
from manager.data.backups.verifier import BackupVerifier
from manager.data.moves.mover import VolumeMover
from manager.data.replacements.replacer import Replacer
from manager.data.replicas.replicator import VolumeReplicator
from manager.data.requests.disk_check import DiskCheck
from manager.data.restore_points.expiry import KeptDataExpiry
from manager.data.restore_points.inventory import KeptDataInventory
from manager.data.state_backups.cluster_verifier import ClusterVerifier
from manager.data.transfers.work import wait_for_reconnects
from manager.dispatcher.machines import MachineProber
from manager.domains.certificates.worker import CertificateWorker
from manager.domains.dns_records.probes import AddressProber
from manager.domains.dns_records.worker import DnsWorker
from manager.images.backups import ImageBackups
from manager.images.prefetch import ImagePrefetch
from manager.leader.parts import LeaderParts
from manager.logs.remover import LogRemover
from manager.nodes.reboot_sender import RebootSender
from manager.notifications.delivery import Delivery
from manager.notifications.watcher import Watcher
from manager.raft.liveness import responding_hosts
from manager.releases.auto_update import ImageUpdater
from manager.releases.checkpoint_step import CheckpointSteps
from manager.releases.preview_cleanup import PreviewCleanup
from pyswarm.rules.backups.rehearsal import is_rehearsal

Worker = Callable[[], Coroutine[None, None, None]]
"""Runs until it is cancelled at the end of the leader's term. If it raises Unavailable, the term ends; any
other error ends the manager process."""


def workers(
    parts: LeaderParts, writers: Mapping[str, Worker], predecessor_id: str | None = None
) -> dict[str, Worker]:
    """Return the workers by name, in the order in which they start. `writers` are those of the manager process, and
    `predecessor_id` is the previous leader's node."""
    controller, dispatcher, factory, clock = parts.controller, parts.dispatcher, parts.factory, parts.clock
    broker, proxies, peers = dispatcher.broker, dispatcher.proxies, dispatcher.peers
    locks, waiting, info = parts.locks, parts.streams.waiting_volumes, parts.info

    def unless_rehearsal(worker: Worker) -> Worker:
        """Delay a worker until the takeover. A running cluster never becomes a rehearsal."""

        async def run() -> None:
            await controller.until(lambda view: not is_rehearsal(view.cluster))
            await worker()

        return run

    def after_reconnects(worker: Worker) -> Worker:
        """Delay a worker that would record a failure for a node which has yet to find this leader."""

        async def run() -> None:
            await wait_for_reconnects(controller, broker)
            await worker()

        return run

    return {
        "heartbeats": lambda: dispatcher.watch_heartbeats(predecessor_id),
        "image prefetch": ImagePrefetch(controller, broker).run,
        "machine probes": MachineProber(controller, responding_hosts, peers.reaches).run,
        "reboots": RebootSender(controller, parts.images.ask_node, dispatcher.confirm_routes).run,
        "encryption switch": parts.data_path.run,
        "replacements": Replacer(controller, broker, clock, parts.ids, locks, factory.unseal, waiting).run,
        "volume moves": VolumeMover(controller, broker, clock, parts.ids, locks, factory.unseal, waiting).run,
        "volume removals": parts.volume_remover.run,
        "kept data": after_reconnects(KeptDataExpiry(controller, clock).run),
        "kept data on the nodes": KeptDataInventory(controller, broker).run,
        "logs of removed services": LogRemover(controller, broker).run,
        "disk check": DiskCheck(controller, broker, clock, parts.ids, locks, factory.unseal).run,
        "volume replicas": after_reconnects(
            VolumeReplicator(controller, broker, clock, parts.ids, locks, factory.unseal).run
        ),
        "volume backups": after_reconnects(
            BackupScheduler(controller, broker, clock, parts.ids, locks, factory.unseal, waiting).run
        ),
        "database logs": after_reconnects(
            LogWorker(controller, broker, clock, parts.ids, factory.unseal).run
        ),
        "backup verification": BackupVerifier(
            controller, broker, clock, parts.ids, locks, factory.unseal
        ).run,
        **writers,
        "certificates": CertificateWorker(controller, clock, proxies, factory.seal, factory.unseal).run,
        "DNS records": DnsWorker(controller, clock, factory.unseal).run,
        "address probes": unless_rehearsal(AddressProber(controller, proxies, parts.reports.addresses).run),
        "releases": parts.supervisor.run,
        "checkpoints": partial(
            CheckpointSteps(controller, parts.checkpoints, parts.supervisor.advance).run,
            partial(wait_for_reconnects, controller, broker),
        ),
        "git": parts.follower.run,
        "previews": PreviewCleanup(controller, clock, parts.images, parts.image_keeper.recheck).run,
        "image updates": unless_rehearsal(ImageUpdater(controller, factory, clock, parts.images).run),
        "release images": parts.image_keeper.run,
        "image backups": ImageBackups(controller, parts.images.ask_node, clock, locks, factory.unseal).run,
        "state and image verification": ClusterVerifier(
            controller, clock, locks, factory.unseal, info.state_backup, info.verify_state
        ).run,
        "bundles": parts.bundles.run,
        "history": parts.history.run,
        "notifications": unless_rehearsal(
            Watcher(
                controller, clock, proxies, parts.supervisor.last_lines, peers.reports, info.state_backup
            ).run
        ),
        "notification delivery": unless_rehearsal(Delivery(controller, clock, factory.unseal).run),
    }
