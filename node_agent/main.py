"""The agent process: `python -m node_agent.main STATE_DIR`. With `--leave`, it tears down this node's containers.

SIGTERM stops the agent and leaves the containers running; the next agent adopts them. If the machine itself is shutting
down, the containers are stopped first. With `--stop`, the agent acts as if it got SIGTERM right after it started."""

import asyncio
import gc
import logging
import os
import shutil
import signal
import sys
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from node_agent import address_change, migrations, shutdown
from node_agent.bundles.cache import BundleCache
from node_agent.certificate_renewal import Identity, reconnect_on_trust_change
from node_agent.cluster_settings import ClusterSettings
from node_agent.commands.assembly import node_commands
from node_agent.description import describe
from node_agent.description_monitor import DescriptionMonitor
from node_agent.disk_reserve import Reserve
from node_agent.docker_socket.docker_relay import DockerRelay
from node_agent.fence import Fence
from node_agent.health.data_disks import DataDisks
from node_agent.health.report import HealthMonitor
from node_agent.health.stalls import StallDetector
from node_agent.health.usage import MachineUsage
from node_agent.housekeeping import Housekeeping
from node_agent.images.assembly import Images
from node_agent.images.builds.build_node import BuildNode
from node_agent.images.collection.collector import ImageUsers
from node_agent.images.transfer.direct import DirectImages
from node_agent.interfaces import Paths
from node_agent.local.control import LocalControl
from node_agent.logs.answers import LogAnswers
from node_agent.logs.forwarding import Forwarder
from node_agent.logs.log_files import Logs
from node_agent.manager_connection import ManagerConnection
from node_agent.network.manager import NetworkManager
from node_agent.node_settings import NodeSettings
from node_agent.power import power_of
from node_agent.proxy.service import Proxy
from node_agent.runtime import cdi, memory
from node_agent.runtime.oci import Conmon
from node_agent.runtime.oom_ranking import OomRanking
from node_agent.sandbox.builds import clean_sandboxes
from node_agent.session.lifecycle import Session
from node_agent.session.listener import NodeListener
from node_agent.session.registration import NodeRegistration
from node_agent.session.reports import path_reports, proxy_reports, usage_reports
from node_agent.session.requests import RequestServer
from node_agent.session.tasks import Outbox, TaskSync
from node_agent.stream_handlers import StreamHandlers
from node_agent.task.context import NodeParts
from node_agent.task.offline_restart import ManagerLink
from node_agent.task_storage.storage import Storage
from node_agent.threads import ThreadPool, in_thread
from node_agent.volumes.freeze import VolumeFreezer
from node_agent.volumes.moves import VolumeMoves
from node_agent.volumes.peer_transfer import PeerTransfers
from node_agent.volumes.readers import VolumeReaders
from node_agent.volumes.store import remove_tree
from node_agent.worker import Worker
from pyswarm.errors import Fatal
from pyswarm.host import clones, heap, nodeconfig, supervisor, telemetry, tmpfs
from pyswarm.host.limits import (
    keep_threads_at_fork,
    lacking,
    raise_file_limit,
    raise_inotify_limit,
    restart_after_thread_exhaustion,
)
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.host.spans import timed, watch_stalls, write_on_signal
from pyswarm.images.access import RegistryAccess
from pyswarm.objects import Node, TaskStatusUpdate, alive
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import NodeSpec
from pyswarm.transport import node_proxy
from pyswarm.transport.congestion import BULK_SOCKETS

log = logging.getLogger(__name__)

RESOURCE_RETRY_DELAY = 1.0
"""Seconds before restarting an agent loop that failed for lack of file descriptors, processes or space."""
Part = Callable[[], Coroutine[Any, Any, None]]

SPANS = {
    "create": "runtime: create",
    "start": "runtime: start",
    "delete": "runtime: delete",
    "probe": "health check",
    "ensure": "image",
    "mount": "image",
    "prepare": "mount",
    "attach": "network: attach",
    "apply": "network: tables",
    "detach": "network: detach",
}
"""Maps methods of the worker's interfaces to the names of their timing spans."""


class Agent:
    """Wires together and runs the components of a node's agent.

    The constructor creates the components in the order of their dependencies. Two of those run backwards, and are
    callbacks: image collection asks the worker what is in use, and the worker calls the fence and the OOM ranking.
    `run` adopts the containers, and only then creates the parts that accept requests."""

    def __init__(self, config: NodeConfig) -> None:
        self._settings = NodeSettings(config)
        self._clock = SystemClock()
        self._paths = Paths(
            state=config.state / "agent",
            run=config.run / "agent",
            cgroup_parent=config.cgroup_parent,
            engine_socket=config.docker_socket,
        )
        for directory in (self._paths.state, self._paths.run):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        migrations.migrate(self._paths.state)  # the constructors below already read files
        self._connection = ManagerConnection(self._clock)

        # The machine.
        self._power = power_of(config)
        self._stalls = StallDetector(self._paths.state, self._clock)
        self._runtime = Conmon(
            self._paths,
            runtime=config.runtime,
            prefer_crun=config.prefer_crun,
            driver=config.cgroup_driver,
            clock=self._clock,
        )
        self._health = HealthMonitor(lambda: self._config, self._clock)
        description = replace(
            describe(config, self._runtime.cgroup, cdi.read()),
            findings=self._health.findings(),
            missing_controllers=self._runtime.layout.missing,
        )
        node = self._node = Node(
            id=config.node_id,
            spec=NodeSpec(name=description.hostname),
            description=description,
            data_path_addr=config.data_path_addr,
        )

        # What tasks need: images, storage, networks and logs.
        self._peers = PeerTransfers(config.certs, self._data_path, self._clock)
        self._direct_images = DirectImages(self._peers)
        self._images = Images(
            self._paths,
            access=_registry_access(config),
            clock=self._clock,
            users=ImageUsers(self._images_in_use, lambda: self._worker.release_images()),
            free_logs=lambda size: self._storage.kept_logs.free(size),
            fetch=partial(self._direct_images.fetch, self._connection.fetch_image),
            build_node=BuildNode(
                memory_limit=memory.build_limit(self._runtime.layout, self._runtime.oom_scale.memory),
                apparmor_profile=self._runtime.apparmor_profile,
                missing_controllers=self._runtime.layout.missing,
                cgroup_parent=self._paths.cgroup_parent,
                uses_systemd=self._runtime.uses_systemd,
                uses_crun=self._runtime.uses_crun,
            ),
        )
        self._storage = Storage(self._paths, node, self._clock)
        self._network = NetworkManager(
            self._paths,
            node_id=config.node_id,
            data_path_addr=config.data_path_addr,
            data_path_port=config.data_path_port,
            prefix=config.link_prefix,
        )
        self._proxy = Proxy(self._paths.run / "proxy", self._paths.access_log, self._network.open_to_proxy)
        self._logs = Logs(self._paths, clock=self._clock)

        # The worker, which runs the tasks, and the components that watch them.
        self._outbox = Outbox()
        self._manager_link = ManagerLink(
            self._connection.heartbeat,
            lambda task_id: self._fence.forbids(task_id) or clones.is_clone(config.run),
        )
        self._worker = Worker(
            NodeParts(
                paths=self._paths,
                node=node,
                runtime=timed(self._runtime, SPANS),
                images=timed(self._images.for_tasks, SPANS),
                storage=timed(self._storage, SPANS),
                bundles=BundleCache(self._paths.state / "bundles", self._connection.fetch_bundle),
                network=timed(self._network, SPANS),
                clock=self._clock,
                report=self._on_task_status,
                managers=self._manager_link,
                proxy=self._proxy,
                disk_stalled=self._stalls.excuses,
            )
        )
        forwarder = Forwarder(self._paths, self._logs, node)
        self._worker.before_removal.append(forwarder.flush)
        self._housekeeping = Housekeeping(
            self._paths,
            self._worker,
            self._images.collection.collector,
            self._images.collection.budget,
            self._storage,
            self._logs,
            forwarder,
            self._images.builds.cache,
        )
        self._worker.before_removal.append(self._housekeeping.record_log_owner)
        self._reserve = Reserve(self._paths, self._worker, lambda: self._config.role)
        self._oom_ranking = OomRanking(self._runtime, self._worker.tasks)
        self._fence = Fence(
            self._paths.run,
            self._worker.tasks,
            self._worker.volumes,
            self._worker.stop_task,
            self._runtime.kill_command,
        )

        # The node as a member of the cluster.
        self._description = DescriptionMonitor(
            description,
            connection=self._connection,
            settings=self._settings,
            paths=self._paths,
            runtime=self._runtime,
            storage=self._storage,
            network=self._network,
            health=self._health,
            data_disks=DataDisks(self._paths, self._worker.tasks, self._clock),
            stalls=self._stalls,
            reserve=self._reserve,
            power=self._power,
            clock=self._clock,
        )
        self._cluster_settings = ClusterSettings(self._settings, self._network)
        self._identity = Identity(
            config=lambda: self._config,
            apply_role=lambda role: self._settings.save(role=role),
            renew=self._connection.renew,
            changed=self._on_identity_change,
            clock=self._clock,
        )
        self._docker_relay = DockerRelay(self._paths.docker_relay, self._connection.docker_socket)

    @property
    def _config(self) -> NodeConfig:
        return self._settings.current

    def _on_task_status(self, update: TaskStatusUpdate) -> None:
        self._outbox.put(update)
        self._fence.task_changed()
        self._oom_ranking.task_changed()

    def _data_path(self) -> tuple[str, int]:
        """Return the address and port at which other nodes send overlay traffic to this node."""
        return self._config.data_path_addr, self._config.data_path_port

    def _on_identity_change(self) -> None:
        self._cluster_settings.role_changed()
        self._connection.reconnect()

    def _images_in_use(self) -> list[str]:
        """Return the images of the tasks that have not ended, and of the containers that can start again."""
        tasks = self._worker.tasks().values()
        return [
            task.spec.container.image for task in tasks if alive(task.status.state) or task.kept_container
        ]

    # ------------------------------------------------------------------------------ running

    async def run(self, *, stop_at_once: bool = False) -> None:
        watch_stalls()
        asyncio.get_running_loop().set_default_executor(ThreadPool())
        stop = asyncio.Event()
        if stop_at_once:
            stop.set()
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, stop.set)
        await asyncio.to_thread(remove_tree, self._paths.state / "scratch")
        await asyncio.to_thread(clean_sandboxes, self._paths)
        try:
            await self._images.repair()
            await self._images.start()
            async with self._worker:
                gc.freeze()
                session, local_control = self._new_servers(await self._recover_volumes())
                parts = self._parts(session, local_control)
                async with asyncio.TaskGroup() as group:
                    work = [group.create_task(restart_on_resource_error(part)) for part in parts]
                    await stop.wait()
                    if await asyncio.to_thread(self._power.is_shutting_down):
                        log.info("the machine is shutting down: stopping its containers")
                        await shutdown.stop_containers(self._worker, session, self._proxy)
                        await self._housekeeping.sync_build_cache()
                    else:
                        await session.announce_restart()
                    for task in work:
                        task.cancel()
        finally:
            await self._storage.copies.close()
            await self._network.stop(remove=False)
            self._runtime.close()

    async def _recover_volumes(self) -> VolumeMoves:
        """Finish the snapshots and moves that the previous agent left, and return the component for new ones."""
        readers = VolumeReaders(
            self._storage.uses.users_of, self._worker.controls, self._storage.uses.node_path
        )
        freezer = VolumeFreezer(self._paths.run / "still", readers.writers_of, self._worker.controls)
        moves = VolumeMoves(
            self._paths.state / "volumes",
            readers,
            self._clock,
            freezer=freezer,
            peers=self._peers,
            memory=self._paths.run / "volume-moves",
            kept=self._storage.uses.kept,
        )
        await freezer.recover()
        await moves.recover()
        return moves

    def _new_servers(self, moves: VolumeMoves) -> tuple[Session, LocalControl]:
        """Return the two ways in which requests reach this node: from a manager, and from the local socket."""
        commands = node_commands(
            paths=self._paths,
            settings=self._settings,
            worker=self._worker,
            runtime=self._runtime,
            images=self._images,
            direct_images=self._direct_images,
            storage=self._storage,
            moves=moves,
            network=self._network,
            reserve=self._reserve,
            health=self._health,
            stalls=self._stalls,
            clock=self._clock,
        )
        logs = LogAnswers(self._paths, self._logs, self._storage.kept_logs, self._worker.tasks)
        streams = StreamHandlers(self._runtime, logs.answer, commands, self._worker.controls.added_groups)
        local_control = LocalControl(
            config=self._config,
            node=self._node,
            worker=self._worker,
            storage=self._storage,
            reserve=self._reserve,
            path_reports=self._network.path_reports,
            streams=streams,
            commands=commands,
        )
        return self._new_session(streams), local_control

    def _new_session(self, streams: StreamHandlers) -> Session:
        return Session(
            self._connection,
            registration=NodeRegistration(self._settings, self._description, self._worker),
            listener=NodeListener(
                settings=self._settings,
                cluster_settings=self._cluster_settings,
                description=self._description,
                identity=self._identity,
                docker_relay=self._docker_relay,
                fence=self._fence,
                manager_link=self._manager_link,
                worker=self._worker,
                clock=self._clock,
            ),
            tasks=TaskSync(self._worker, self._outbox),
            requests=RequestServer(streams),
            reports=(
                partial(
                    usage_reports, self._worker, self._runtime, self._paths, MachineUsage(self._config.state)
                ),
                self._description.reports.stream,
                partial(proxy_reports, self._proxy),
                partial(path_reports, self._network),
            ),
            clock=self._clock,
        )

    def _parts(self, session: Session, local_control: LocalControl) -> Sequence[Part]:
        """Return the loops that run for as long as the agent does."""
        parts: list[Part] = [
            session.run,
            self._fence.run,
            self._settings.run,
            lambda: self._stalls.run(self._description.reports.update),
            self._reserve.run,
            local_control.serve,
            self._oom_ranking.run,
            self._proxy.run,
            self._identity.run,
            self._docker_relay.run,
            restart_after_thread_exhaustion,
            heap.keep_trimming,
            self._housekeeping.rotate_logs,
            self._housekeeping.sweep_kept_logs,
            self._cluster_settings.follow_port,
            self._cluster_settings.follow_managers,
            lambda: address_change.follow_address(self._settings),
            self._housekeeping.collect_images,
            self._housekeeping.keep_build_cache_synced,
            self._housekeeping.collect_bundles,
            lambda: self._housekeeping.sweep_restore_points(self._description.reports.update),
            self._description.renew_wireguard_key,
            self._description.follow_machine,
            self._description.follow_subnets,
            self._description.follow_health,
            self._description.follow_reboot_required,
            lambda: reconnect_on_trust_change(
                self._connection, self._description.reports, lambda: self._config
            ),
        ]
        if self._config.service_manager == "supervisor":
            parts.append(lambda: supervisor.keep(self._config.state, self._config.run))
        return parts

    async def leave(self, *, purge: bool) -> None:
        """Remove every container and its resources. With `purge`, also remove volumes and images."""
        await asyncio.to_thread(self._reserve.files.remove)
        await self._images.start()
        async with self._worker:
            await self._worker.remove_all()
            kept_logs = self._storage.kept_logs
            await asyncio.to_thread(lambda: kept_logs.forget(kept_logs.services()))
        self._fence.disarm()
        await in_thread(self._storage.uses.mark_left, self._config.node_id)
        await self._images.stop(remove=purge)
        self._runtime.remove_parent()
        self._runtime.close()
        if purge:
            await asyncio.to_thread(shutil.rmtree, self._paths.state, True)


def _registry_access(config: NodeConfig) -> RegistryAccess:
    return RegistryAccess(
        insecure=config.insecure_registries,
        mirrors=config.registry_mirrors,
        proxy=config.http_proxy,
        no_proxy=config.no_proxy,
    )


async def restart_on_resource_error(part: Part) -> None:
    """Run an agent loop, and restart it whenever it fails because the machine ran out of a resource."""
    while True:
        try:
            return await part()
        except* OSError as group:
            if not all(map(lacking, telemetry.leaves(group))):
                raise
            log.warning(
                "the node ran out of file descriptors, processes, memory or disk space; will retry: %s",
                next(telemetry.leaves(group)),
            )
        await asyncio.sleep(RESOURCE_RETRY_DELAY)


def main() -> int:
    heap.share_between_threads()
    state = Path(sys.argv[1])
    telemetry.setup("node_agent", nodeconfig.log_format(state), queued=True)
    BULK_SOCKETS.enable()
    return telemetry.exit_code(lambda: _run(nodeconfig.load(state), sys.argv[2:]))


def _run(config: NodeConfig, flags: Sequence[str]) -> None:
    if os.geteuid() != 0:
        raise Fatal("the agent needs root: it creates namespaces, mounts and containers")
    tmpfs.ensure(config.run)
    if supervisor.hold(config.run / "agent.lock") is None:
        raise Fatal(f"another agent is already running on {config.state}")
    nodeconfig.keep_copy(config)
    node_proxy.configure(config.http_proxy, config.no_proxy)
    raise_file_limit()
    keep_threads_at_fork()
    raise_inotify_limit()
    write_on_signal("agent")
    agent = Agent(config)
    if "--leave" in flags:
        asyncio.run(agent.leave(purge="--purge" in flags))
    else:
        asyncio.run(agent.run(stop_at_once="--stop" in flags))


if __name__ == "__main__":
    raise SystemExit(main())
