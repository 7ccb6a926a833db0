"""Lists the subjects' reconcilers in the order in which they run. The allocator and the scheduler run after them."""

from collections.abc import Mapping

from manager.core.clock_skew import ClockSkewReconciler
from manager.core.state import Reconciler
from manager.data.moves.drain import IdleVolumeDrain
from manager.data.moves.moves import VolumeMoves
from manager.data.replacements.leader_steps import LeaderSteps
from manager.data.replacements.states import Replacements
from manager.data.replicas.failover import VolumeFailover
from manager.data.restore_points.replaced import ReplacedPoints
from manager.data.restore_points.retention import RestorePointCollector
from manager.data.volumes.directories import DirectoryRecorder
from manager.data.volumes.discovery import HomeFinder
from manager.data.volumes.group_settings import GroupSettings
from manager.data.volumes.groups import GroupRecorder
from manager.data.volumes.left_data import LeftData
from manager.data.volumes.owners import VolumeOwners
from manager.data.volumes.previews import PreviewVolumes
from manager.data.volumes.rejoin import RejoinedNodes
from manager.domains.certificates.reconciler import CertificateReconciler
from manager.domains.dns_records.reconciler import DnsReconciler
from manager.domains.handover_reconciler import HandoverReconciler
from manager.domains.task_routes import TaskRoutesReconciler
from manager.keys.ca_rotation import RootRotation
from manager.logs.log_nodes import LogRecorder
from manager.logs.removed_logs import RemovalRecorder
from manager.nodes.drain_outcome import DrainRecorder
from manager.nodes.eviction import ConstraintEnforcer
from manager.nodes.rebalance import Rebalancer
from manager.nodes.reboots import RebootSequencer
from manager.releases.due_commands import DueCommands
from manager.scheduler.closed_tasks import ClosureMarker
from manager.scheduler.path_affinity import PathRecorder
from manager.secrets.collector import VersionCollector
from manager.services.autoscale import Autoscaler, Meter, TaskUse
from manager.services.modes.cron import CronOrchestrator
from manager.services.reconciler import ServiceOrchestrator
from manager.services.rollouts.canary import CanaryReconciler
from manager.tasks.reaper import TaskReaper
from manager.tasks.reserved_names import NameReserver
from manager.tasks.serving.reconciler import ServingReconciler
from pyswarm.objects import ProxyReport

__all__ = ["Meter", "TaskUse", "reconcilers"]


def reconcilers(
    use: Mapping[str, TaskUse] | None = None,
    proxies: Mapping[str, ProxyReport] | None = None,
    answers: Mapping[str, bool] | None = None,
) -> tuple[Reconciler, ...]:
    """Return the subjects' reconcilers, in the order in which they run.

    `use` maps task ids to their resource usage. The autoscaler keeps reading this mapping, so the caller must keep it
    up to date. Without `use`, nothing is autoscaled. `proxies` maps each node id to the traffic report of that node's
    reverse proxy; canaries and route checks use these reports. `answers` says whether a proxy answers at each probed
    address.
    """
    return (
        ClockSkewReconciler(),
        VolumeOwners(),
        RejoinedNodes(),
        HomeFinder(),
        PreviewVolumes(),
        LeftData(),
        PathRecorder(),
        DirectoryRecorder(),
        GroupRecorder(),
        Replacements(),
        VolumeMoves(),
        LeaderSteps(),
        ReplacedPoints(),
        DueCommands(),
        ClosureMarker(),
        GroupSettings(),
        VolumeFailover(),
        ConstraintEnforcer(),
        IdleVolumeDrain(),
        Autoscaler(use if use is not None else {}),
        CanaryReconciler(proxies if proxies is not None else {}),
        ServiceOrchestrator(),
        HandoverReconciler(proxies if proxies is not None else {}),
        TaskRoutesReconciler(),
        ServingReconciler(proxies if proxies is not None else {}),
        CronOrchestrator(),
        Rebalancer(),
        RebootSequencer(),
        DrainRecorder(),
        NameReserver(),
        RemovalRecorder(),
        TaskReaper(),
        LogRecorder(),
        VersionCollector(),
        RestorePointCollector(),
        RootRotation(),
        CertificateReconciler(),
        DnsReconciler(proxies if proxies is not None else {}, answers if answers is not None else {}),
    )
