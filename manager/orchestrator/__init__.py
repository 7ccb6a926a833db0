"""The reconcilers that decide which tasks run and when. Each is a pure function of a view of the cluster state.

`reconcilers` lists them in the order in which they run in each iteration of the leader's control loop: clock
correction; volumes; eviction from nodes; autoscaling; canaries; services; moving domains; route checks; cron;
rebalancing; reboots; drains' outcomes; garbage collection; root CA rotation; and domains' certificates and DNS records.
The allocator and the scheduler run after them."""

from __future__ import annotations

from collections.abc import Mapping

from manager.orchestrator.autoscale import Autoscaler, Meter, TaskUse
from manager.orchestrator.ca_rotation import RootRotation
from manager.orchestrator.clock_skew import ClockSkewReconciler
from manager.orchestrator.config_gc import VersionCollector
from manager.orchestrator.domains.certificates import CertificateReconciler
from manager.orchestrator.domains.dns_names import DnsReconciler
from manager.orchestrator.domains.handover import HandoverReconciler
from manager.orchestrator.domains.task_routes import TaskRoutesReconciler
from manager.orchestrator.log_nodes import LogRecorder
from manager.orchestrator.modes.cron import CronOrchestrator
from manager.orchestrator.nodes.drain_outcome import DrainRecorder
from manager.orchestrator.nodes.eviction import ConstraintEnforcer
from manager.orchestrator.nodes.rebalance import Rebalancer
from manager.orchestrator.nodes.reboots import RebootSequencer
from manager.orchestrator.reaper import TaskReaper
from manager.orchestrator.removed_logs import RemovalRecorder
from manager.orchestrator.reserved_names import NameReserver
from manager.orchestrator.rollouts.canary import CanaryReconciler
from manager.orchestrator.services import ServiceOrchestrator
from manager.orchestrator.serving.reconciler import ServingReconciler
from manager.orchestrator.volumes.discovery import HomeFinder
from manager.orchestrator.volumes.drain import IdleVolumeDrain
from manager.orchestrator.volumes.failover import VolumeFailover
from manager.orchestrator.volumes.groups import GroupRecorder
from manager.orchestrator.volumes.left_data import LeftData
from manager.orchestrator.volumes.migration import VolumeMoves
from manager.orchestrator.volumes.owners import VolumeOwners
from manager.orchestrator.volumes.previews import PreviewVolumes
from manager.orchestrator.volumes.refills import Refills
from manager.orchestrator.volumes.rejoin import RejoinedNodes
from manager.orchestrator.volumes.settings import GroupSettings
from manager.scheduler.path_affinity import PathRecorder
from manager.state import Reconciler
from pyswarm.objects import ProxyReport

__all__ = ["Meter", "TaskUse", "reconcilers"]


def reconcilers(
    use: Mapping[str, TaskUse] | None = None,
    proxies: Mapping[str, ProxyReport] | None = None,
    answers: Mapping[str, bool] | None = None,
) -> tuple[Reconciler, ...]:
    """Return the orchestrator's reconcilers, in the order in which they run.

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
        GroupRecorder(),
        Refills(),
        VolumeMoves(),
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
        RootRotation(),
        CertificateReconciler(),
        DnsReconciler(proxies if proxies is not None else {}, answers if answers is not None else {}),
    )
