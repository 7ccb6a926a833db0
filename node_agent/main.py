"""The agent process: `python -m node_agent.main STATE_DIR`. With `--leave`, it tears down this node's containers.

SIGTERM stops the agent and leaves the containers running; the next agent adopts them. If the machine itself is shutting
down, the containers are stopped first. With `--stop`, the agent acts as if it got SIGTERM right after it started."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import logging
import os
import shutil
import signal
import sys
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import astuple, replace
from functools import partial
from pathlib import Path
from typing import Any

from node_agent import address_change, shutdown
from node_agent.archive.container_rootfs import ContainerFiles
from node_agent.archive.files import Files
from node_agent.bundles.cache import BundleCache
from node_agent.commands.after_cleanup import after_cleanup
from node_agent.commands.containers import ContainerCommands
from node_agent.commands.dockerd import DockerCommands
from node_agent.commands.images import ImageCommands
from node_agent.commands.machine import MachineCommands
from node_agent.commands.node import NodeCommands
from node_agent.commands.paths import PathCommands
from node_agent.commands.proxy import ProxyCommands
from node_agent.commands.run import Commands
from node_agent.commands.volumes import VolumeCommands
from node_agent.description import describe
from node_agent.description_monitor import DescriptionMonitor
from node_agent.docker_socket.docker_relay import DockerRelay
from node_agent.fence import Fence
from node_agent.health import as_struct
from node_agent.health.report import HealthMonitor
from node_agent.health.stalls import StallDetector
from node_agent.health.usage import MachineUsage
from node_agent.housekeeping import Housekeeping
from node_agent.identity import Identity, reconnect_on_trust_change
from node_agent.images.buildah import Images
from node_agent.images.transfer.direct import DirectImages
from node_agent.interfaces import Paths
from node_agent.local.control import LocalControl
from node_agent.local.reserve import Reserve
from node_agent.logs.forwarding import Forwarder
from node_agent.logs.log_files import Logs
from node_agent.manager_connection import ManagerConnection
from node_agent.network.manager import NetworkManager
from node_agent.network.plan.managers import manager_ports
from node_agent.node_settings import NodeSettings
from node_agent.peer_transfer import PeerTransfers
from node_agent.proxy.service import Proxy
from node_agent.runtime import cdi, memory
from node_agent.runtime.oci import Conmon
from node_agent.runtime.oom_ranking import OomRanking
from node_agent.sandbox.builds import SandboxedBuilds, clean_sandboxes
from node_agent.sandbox.limits import BuildCgroups, Limits
from node_agent.session import Outbox, Session
from node_agent.storage.task_storage import Storage
from node_agent.stream_handlers import StreamHandlers
from node_agent.task.containers import Containers
from node_agent.task.offline_restart import ManagerLink
from node_agent.threads import ThreadPool, in_thread
from node_agent.volumes.freeze import VolumeFreezer
from node_agent.volumes.store import remove_tree
from node_agent.worker import Worker
from pyswarm.clock import SystemClock, in_step
from pyswarm.concurrency import run_isolated
from pyswarm.docker import human
from pyswarm.errors import Cloned, Contested, Fatal, NotAdmitted, PyswarmError, Removed
from pyswarm.host import addresses, clones, daemons, heap, nodeconfig, supervisor, telemetry, tmpfs
from pyswarm.host.limits import (
    keep_threads_at_fork,
    lacking,
    raise_file_limit,
    raise_inotify_limit,
    restart_after_thread_exhaustion,
)
from pyswarm.host.nodeconfig import NodeConfig, RegistrationProblem, record_registration_problem
from pyswarm.host.spans import timed, watch_stalls, write_on_signal
from pyswarm.images.access import RegistryAccess
from pyswarm.objects import ContainerStats, Node, TaskState, TaskStatusUpdate, alive
from pyswarm.specs import NodeSpec
from pyswarm.status import docker_socket
from pyswarm.status.standalone import is_standalone
from pyswarm.transport import pki

log = logging.getLogger(__name__)

ADDRESS_PERIOD = 2.0
CLONE_STOP_GRACE = 10.0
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
    """Wires together and runs the components of a node's agent."""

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
        self._connection = ManagerConnection(self._clock)
        self._outbox = Outbox()
        self._stalls = StallDetector(self._paths.state, self._clock)
        self._other_port = asyncio.Event()
        """Set when the cluster's data path port has changed."""
        self._other_managers = asyncio.Event()
        """Set when the rules that block containers from the managers' ports must be updated."""
        self._other_managers.set()
        self._runtime = Conmon(
            self._paths,
            runtime=config.runtime,
            prefer_crun=config.prefer_crun,
            driver=config.cgroup_driver,
            clock=self._clock,
        )
        self._health = HealthMonitor(lambda: self._config, self._clock)
        description = replace(
            describe(config, self._runtime.cgroup, cdi.read()), findings=self._health.findings()
        )
        node = Node(
            id=config.node_id,
            spec=NodeSpec(name=description.hostname),
            description=description,
            data_path_addr=config.data_path_addr,
        )
        access = RegistryAccess(
            insecure=config.insecure_registries,
            mirrors=config.registry_mirrors,
            proxy=config.http_proxy,
            no_proxy=config.no_proxy,
        )
        self._images = Images(self._paths, access=access, clock=self._clock)
        self._images.limit_builds(memory.build_limit(self._runtime.layout, self._runtime.oom_scale.memory))
        self._direct = PeerTransfers(config.certs, self._data_path, self._clock)
        self._direct_images = DirectImages(self._direct)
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
        self._description = DescriptionMonitor(
            description,
            settings=self._settings,
            paths=self._paths,
            runtime=self._runtime,
            storage=self._storage,
            network=self._network,
            health=self._health,
            stalls=self._stalls,
            clock=self._clock,
        )
        self._managers = ManagerLink(
            self._connection.heartbeat,
            lambda task_id: self._fence.forbids(task_id) or clones.is_clone(config.run),
        )
        self._worker = Worker(
            paths=self._paths,
            node=node,
            runtime=timed(self._runtime, SPANS),
            images=timed(self._images, SPANS),
            storage=timed(self._storage, SPANS),
            bundles=BundleCache(self._paths.state / "bundles", self._connection.fetch_bundle),
            network=timed(self._network, SPANS),
            clock=self._clock,
            report=self._report,
            managers=self._managers,
            proxy=self._proxy,
            disk_stalled=self._stalls.excuses,
        )
        self._node = node
        self._housekeeping = Housekeeping(
            self._paths,
            self._worker,
            self._images,
            self._storage,
            self._logs,
            Forwarder(self._paths, self._logs, node),
        )
        self._reserve = Reserve(self._paths, self._worker, lambda: self._config.role)
        self._oom_ranking = OomRanking(self._runtime, self._worker.tasks)
        self._fence = Fence(
            self._paths.run,
            self._worker.tasks,
            self._worker.volumes,
            self._worker.stop_task,
            self._runtime.kill_command,
        )

    @property
    def _config(self) -> NodeConfig:
        return self._settings.current

    def _on_manager_contact(self) -> None:
        self._fence.record_contact()
        self._managers.record_contact()

    def _report(self, update: TaskStatusUpdate) -> None:
        self._outbox.put(update)
        self._fence.task_changed()
        self._oom_ranking.task_changed()

    def _new_freezer(self) -> VolumeFreezer:
        return VolumeFreezer(self._paths.run / "still", self._storage.uses.users_of, self._worker)

    def _session(self) -> Session:
        container_files = ContainerFiles(self._paths, self._worker, self._images, self._storage)
        containers = Containers(container_files, self._worker, self._runtime, self._images)
        handlers = (
            ImageCommands(
                self._images,
                self._paths.state / "scratch",
                self._images_in_use,
                self._worker.release_images,
                self._paths.netns,
                self._network.host_address,
                self._direct_images,
                tasks_per_image=self._worker.tasks_per_image,
            ).handlers(),
            SandboxedBuilds(
                self._paths,
                self._images,
                self._network,
                BuildCgroups(self._runtime.layout, self._paths.cgroup_parent, self._runtime.uses_systemd),
                Limits(memory=self._runtime.oom_scale.memory // 2),
                self._clock,
            ).handlers(),
            VolumeCommands(self._storage, self._worker.removal, self._worker.tasks).handlers(),
            PathCommands(self._storage).handlers(),
            DockerCommands(self._paths.state, self._images, self._storage).handlers(),
            MachineCommands(
                self._images,
                self._storage,
                lambda request: [*map(as_struct, self._stalls.findings), *self._health.examine(request)],
            ).handlers(),
            NodeCommands(self._config, self._settings.save, self._network).handlers(),
            ProxyCommands(self._paths.access_log).handlers(),
            ContainerCommands(
                self._storage,
                Files(container_files, self._paths.engine_socket),
                containers,
                self._runtime.kill,
                self._worker.restart,
                self._worker.set_stop_options,
            ).handlers(),
        )
        with_reserve = map(self._reserve.lend_to, handlers)
        commands = Commands(*(after_cleanup(each, self._worker.wait_for_cleanup) for each in with_reserve))
        streams = StreamHandlers(self._runtime, self._logs, commands, self._worker.added_groups)
        self._local_control = LocalControl(
            config=self._config,
            node=self._node,
            worker=self._worker,
            storage=self._storage,
            reserve=self._reserve,
            path_reports=self._network.path_reports,
            streams=streams,
            commands=commands,
        )
        session = Session(
            self._connection,
            worker=self._worker,
            request_handler=streams,
            outbox=self._outbox,
            managers=self._config.managers,
            refresh=self._description.stored.refresh,
            tls=lambda: self._description.stored.value.tls,
            describe=self._description.describe,
            stats=self._stats,
            machine_stats=MachineUsage(self._config.state).sample,
            proxy_reports=self._proxy.reports,
            path_reports=self._network.path_reports,
            clock=self._clock,
            addr=self._config.advertise_addr,
            data_path_addr=self._config.data_path_addr,
            remember_managers=self._remember_managers,
            remember_hosts=self._remember_hosts,
            endpoints_of=lambda manager: self._config.endpoints_of(manager),
            local_addrs=lambda: address_change.own_addresses(self._config),
            registered=self._note_session,
            on_node=self._on_node,
            on_data_port=self._on_data_port,
            manager_addresses=self._manager_addresses,
            refused=self._record_registration_error,
            on_contact=self._on_manager_contact,
            boot_id=clones.ensure_boot_id(self._config.run),
            moved_to=lambda: address_change.moved_to(self._config),
            is_clone=partial(clones.is_clone, self._config.run),
        )
        self._identity = Identity(
            config=lambda: self._config,
            apply_role=lambda role: self._settings.save(role=role),
            renew=self._connection.renew,
            changed=lambda: self._on_identity_change(session),
            clock=self._clock,
        )
        self._images.fetch_from(partial(self._direct_images.fetch, self._connection.fetch_image))
        self._docker_relay = DockerRelay(self._paths.docker_relay, self._connection.docker_socket)
        return session

    def _data_path(self) -> tuple[str, int]:
        """Return the address and port at which other nodes send overlay traffic to this node."""
        return self._config.data_path_addr, self._config.data_path_port

    def _remember_managers(self, managers: Sequence[str]) -> None:
        self._settings.change(managers=tuple(managers))
        self._other_managers.set()

    def _remember_hosts(self, hosts: Mapping[str, Sequence[str]]) -> None:
        if hosts != self._config.manager_hosts:
            self._settings.change(manager_hosts=hosts)
            self._other_managers.set()

    def _on_identity_change(self, session: Session) -> None:
        self._other_managers.set()  # the role may have changed
        session.reconnect()

    def _on_node(self, node: Node | None, roots: str) -> None:
        self._identity.receive(node, roots)
        if node is not None:
            self._docker_relay.offer(node.role == "worker" and docker_socket.shared_with(node))

    def _on_data_port(self, port: int) -> None:
        if port != self._config.data_path_port:
            self._settings.change(data_path_port=port)
            self._other_port.set()

    async def _follow_managers(self) -> None:
        """Block containers from the managers' ports, and update the rules when the managers change."""
        while True:
            await self._other_managers.wait()
            self._other_managers.clear()
            config = self._config
            is_manager, ports = config.role == "manager", astuple(config.ports)
            managers = [*config.manager_endpoints, *([config.api_address] if is_manager else [])]
            await self._network.guard(manager_ports(managers, ports, is_manager=is_manager))

    async def _follow_address(self) -> None:
        found: Mapping[str, Any] = {}
        confirmations = 0
        while not clones.is_clone(self._config.run):
            await asyncio.sleep(in_step(ADDRESS_PERIOD))
            previous, found = found, {}
            if not addresses.is_local(self._config.data_path_addr):
                found = await asyncio.to_thread(address_change.other_addresses, self._config)
            confirmations = confirmations + 1 if found and found == previous else 0
            if confirmations >= address_change.CONFIRMATIONS[self._config.role]:
                await in_thread(self._settings.save, **found)
                address_change.restart_daemons(self._config)

    async def _follow_port(self) -> None:
        """Move the overlay networks to the cluster's data path port whenever it changes."""
        while True:
            await self._other_port.wait()
            self._other_port.clear()
            await self._network.use_port(self._config.data_path_port)

    def _manager_addresses(self) -> tuple[str, str]:
        """Return the join and API addresses of this node's manager; both are "" on a worker."""
        config = self._config
        return (config.join_address, config.api_address) if config.role == "manager" else ("", "")

    def _note_session(self, manager: str) -> None:
        if manager:
            record_registration_problem(self._config, None)
            self._config.session_file.write_text(f"{manager}\n")
        else:
            self._config.session_file.unlink(missing_ok=True)

    def _stand_down(self) -> None:
        """Stop the containers and the manager of a machine that was refused as a clone."""
        if not clones.is_clone(self._config.run):
            clones.mark_clone(self._config.run)
            address_change.restart_manager(self._config)  # it then finds the mark
        for task_id in self._worker.tasks():
            self._worker.stop_task(task_id, CLONE_STOP_GRACE, "another machine runs as this node")

    def _record_registration_error(self, reason: PyswarmError) -> None:
        """Record why no manager accepted this node's registration.

        If the node's certificate has expired, the managers close the connection without saying why. So this method
        checks the certificate itself, and records its expiry instead of `reason`.
        """
        if isinstance(reason, Cloned):
            self._stand_down()
        elif isinstance(reason, Contested) or clones.is_clone(self._config.run):
            return
        expired_for = self._clock.now() - pki.identity(self._description.certificate).not_after
        if expired_for >= 0:
            ended = f"this node's certificate expired {human.duration(expired_for).lower()} ago"
            fix = "run `pyswarm leave --force` and join again"
            if self._config.role == "manager":
                fix += (
                    ". If all managers' certificates have expired, run `pyswarm init --force-new-cluster` "
                    "on one manager"
                )
            found = RegistrationProblem(f"{ended}, so the managers reject it: {fix}", lasting=True)
        else:
            found = RegistrationProblem(
                str(reason), lasting=isinstance(reason, (Removed, Cloned, NotAdmitted))
            )
        record_registration_problem(self._config, found)

    def _images_in_use(self) -> list[str]:
        """Return the images of the tasks that have not ended, and of standalone containers, which can start again."""
        tasks = self._worker.tasks().values()
        return [
            task.spec.container.image for task in tasks if alive(task.status.state) or is_standalone(task)
        ]

    async def _stats(self) -> Sequence[ContainerStats]:
        stats: list[ContainerStats] = []
        for task_id, task in self._worker.tasks().items():
            if task.status.state == TaskState.RUNNING:
                with contextlib.suppress(PyswarmError):
                    use = await self._runtime.stats(task_id)
                    probes, failed = self._worker.outcomes(task_id)
                    stats.append(replace(use, probes=probes, failed_probes=failed))
        return stats

    # ------------------------------------------------------------------------------ running

    async def run(self, *, stop_at_once: bool = False) -> None:
        watch_stalls()
        asyncio.get_running_loop().set_default_executor(ThreadPool())
        stop = asyncio.Event()
        if stop_at_once:
            stop.set()
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, stop.set)
        self._images.collector.in_use = self._images_in_use
        self._images.collector.unmount = self._worker.release_images
        await asyncio.to_thread(remove_tree, self._paths.state / "scratch")
        await asyncio.to_thread(clean_sandboxes, self._paths)
        try:
            await self._images.repair()
            await self._images.keep_in_memory()
            async with self._worker:
                gc.freeze()
                self._storage.moves.freezer = self._new_freezer()
                await self._storage.moves.freezer.recover()
                await self._storage.moves.recover()
                self._storage.moves.direct = self._direct
                session = self._session()
                async with asyncio.TaskGroup() as group:
                    work = [
                        group.create_task(restart_on_resource_error(part)) for part in self._parts(session)
                    ]
                    await stop.wait()
                    if await asyncio.to_thread(daemons.is_shutting_down):
                        log.info("the machine is shutting down: stopping its containers")
                        await shutdown.stop_containers(self._worker, session)
                    else:
                        await session.announce_restart()
                    for task in work:
                        task.cancel()
        finally:
            await self._storage.copies.close()
            await self._network.stop(remove=False)
            self._runtime.close()

    def _parts(self, session: Session) -> Sequence[Part]:
        """Return the loops that run for as long as the agent does."""
        parts: list[Part] = [
            session.run,
            self._fence.run,
            self._settings.run,
            lambda: self._stalls.run(session.update_description),
            self._reserve.run,
            self._local_control.serve,
            self._oom_ranking.run,
            self._proxy.run,
            self._identity.run,
            self._docker_relay.run,
            restart_after_thread_exhaustion,
            heap.keep_trimming,
            self._housekeeping.rotate_logs,
            self._follow_port,
            self._follow_managers,
            self._follow_address,
            self._housekeeping.collect_images,
            self._housekeeping.collect_bundles,
            self._housekeeping.sweep_trash,
            lambda: self._description.renew_wireguard_key(session),
            lambda: self._description.follow_machine(session),
            lambda: self._description.follow_subnets(session),
            lambda: self._description.follow_health(session, self._connection, self._reserve),
            lambda: reconnect_on_trust_change(session, lambda: self._config),
        ]
        if self._config.service_manager == "supervisor":
            parts.append(lambda: supervisor.keep(self._config.state, self._config.run))
        return parts

    async def leave(self, *, purge: bool) -> None:
        """Remove every container and its resources. With `purge`, also remove volumes and images."""
        await asyncio.to_thread(self._reserve.files.remove)
        await self._images.keep_in_memory()
        async with self._worker:
            await self._worker.remove_all()
        self._fence.disarm()
        await in_thread(self._storage.uses.mark_left, self._config.node_id)
        await self._images.stop(remove=purge)
        self._runtime.remove_parent()
        self._runtime.close()
        if purge:
            await asyncio.to_thread(shutil.rmtree, self._paths.state, True)


async def restart_on_resource_error(part: Part) -> None:
    """Run an agent loop, and restart it whenever it fails because the machine ran out of a resource."""
    while True:
        try:
            return await run_isolated(part())
        except* OSError as group:
            if not all(map(lacking, telemetry.leaves(group))):
                raise
            log.warning(
                "the node ran out of file descriptors, processes, memory or disk space; will retry: %s",
                next(telemetry.leaves(group)),
            )
        await asyncio.sleep(RESOURCE_RETRY_DELAY)


def main() -> int:
    state = Path(sys.argv[1])
    telemetry.setup("node_agent", nodeconfig.log_format(state), queued=True)
    return telemetry.exit_code(lambda: _run(nodeconfig.load(state), sys.argv[2:]))


def _run(config: NodeConfig, flags: Sequence[str]) -> None:
    if os.geteuid() != 0:
        raise Fatal("the agent needs root: it creates namespaces, mounts and containers")
    tmpfs.ensure(config.run)
    if supervisor.hold(config.run / "agent.lock") is None:
        raise Fatal(f"another agent is already running on {config.state}")
    nodeconfig.keep_copy(config)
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
