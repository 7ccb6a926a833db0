"""Builds the objects that the leader's workers and its API share."""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from pathlib import Path

from manager import risks
from manager.auth.permissions import Permissions
from manager.auth.withholding import Withholding
from manager.bundles.storage import BundleStorage
from manager.control.streams import AgentStreams
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.manager_info import ManagerInfo
from manager.core.state import Reconciler
from manager.data.restore_points.checkpoints import Checkpoints
from manager.data.restore_points.remover import VolumeRemover
from manager.data.transfers.locks import Locks
from manager.dispatcher.assignments import Tracker
from manager.dispatcher.reports import LatestReports
from manager.dispatcher.service import Dispatcher
from manager.history.event_stream import Events
from manager.history.handlers import HistoryService
from manager.images.builds import BuildTracker
from manager.images.inventory import Inventory
from manager.images.keeper import ImageKeeper
from manager.images.lookup import Images
from manager.leader.reconcilers import TaskUse, reconcilers
from manager.networks.allocator import Allocator
from manager.networks.data_path.encryption_switch import DataPathService
from manager.notifications.protection import report_openings
from manager.releases.git.follower import GitFollower, Workspace
from manager.releases.supervisor import RevisionSupervisor
from manager.scheduler.scheduler import Scheduler
from manager.secrets.stack_maskers import StackMaskers
from pyswarm.host import clones
from pyswarm.host.spans import timed
from pyswarm.objects import ProxyReport
from pyswarm.plumbing.clock import Clock, IdSource


def all_reconcilers(
    use: Mapping[str, TaskUse],
    proxies: Mapping[str, ProxyReport],
    excluded_subnets: Sequence[str],
    answers: Mapping[str, bool] | None = None,
) -> tuple[Reconciler, ...]:
    """Return the reconcilers of the control loop, in the order in which they run. See `reconcilers` for `use`,
    `proxies` and `answers`."""
    return (
        *(timed(each, {"plan": "orchestration"}) for each in reconcilers(use, proxies, answers)),
        timed(Allocator(excluded_subnets), {"plan": "allocation"}),
        timed(Scheduler(), {"plan": "scheduling"}),
    )


class LeaderParts:
    """The objects that both `manager.leader.workers` and `manager.leader.api` need. Only those two modules receive
    this object; each worker and each handler gets the parts that it uses."""

    def __init__(
        self,
        controller: Controller,
        reports: LatestReports,
        factory: ObjectFactory,
        info: ManagerInfo,
        clock: Clock,
        ids: IdSource,
        *,
        probe_hosts: Callable[[Collection[str]], Awaitable[Collection[str]]] | None = None,
        docker_socket: Path | None = None,
        streams: type[AgentStreams] = AgentStreams,
    ) -> None:
        """See `Dispatcher` for `probe_hosts` and `docker_socket`. Tests without agents replace `streams`."""
        self.controller, self.factory, self.info, self.clock, self.ids = controller, factory, info, clock, ids
        self.dispatcher = dispatcher = Dispatcher(
            controller,
            timed(Tracker(), {"collect": "assignments", "changed": "assignments"}),
            reports,
            clock,
            ids,
            info.managers,
            factory.unseal,
            lambda node_id: clones.boot_id(Path(info.run_dir)) if node_id == info.node_id else "",
            probe_hosts,
            docker_socket,
        )
        self.reports = reports
        self.locks = Locks()
        self.volume_remover = VolumeRemover(controller, dispatcher.broker, clock)
        self.permissions = Permissions(controller, clock, factory, risks.find, report_openings)
        self.history = HistoryService(controller, dispatcher.broker, factory, clock, dispatcher.usage_history)
        maskers = StackMaskers(factory)
        controller.observe(maskers.observe)
        self.withholding = Withholding(maskers)
        self.events = Events(controller, clock, self.history.events, self.withholding)
        self.builds = BuildTracker(controller, clock)
        self.streams = streams(
            controller,
            self.permissions,
            factory,
            maskers,
            dispatcher.broker,
            self.history,
            self.events,
            self.builds,
            dispatcher.image_relay,
            info.node_id,
            # The image keeper is built below, because it sends its own commands through these streams.
            on_images_changed=lambda: self.image_keeper.recheck(),
        )
        self.images = Images(controller, self.streams.command)
        self.inventory = Inventory(controller, self.images)
        self.image_keeper = ImageKeeper(controller, self.inventory, dispatcher.image_relay)
        self.checkpoints = Checkpoints(controller, clock, factory, self.images.ask_node)
        self.supervisor = RevisionSupervisor(controller, factory, clock, self.streams.logs, self.inventory)
        workspace = Workspace(
            Path(info.state_dir, "manager", "git"), Path(info.run_dir, "manager", "git"), info.inner_socket
        )
        self.follower = GitFollower(controller, factory, clock, workspace)
        self.data_path = DataPathService(controller, clock, dispatcher.peers.reports)
        self.bundles = BundleStorage(controller, factory.seal, clock)
