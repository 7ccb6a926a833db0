"""The manager process: etcd as a child process, the store, the API listeners, and leadership when elected.

Run it as `python -m manager.main STATE_DIR`. Everything runs in one TaskGroup; if a part fails, the process exits and
its supervisor restarts it. SIGTERM gives up leadership immediately and stops etcd."""

import asyncio
import contextlib
import json
import logging
import signal
import subprocess
import sys
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any

import grpc
import grpc.aio

from manager.core.manager_info import ManagerInfo
from manager.data.state_backups import files as backup_files
from manager.data.state_backups.keeper import BackupKeeper
from manager.keys.ca import Authority
from manager.keys.external_ca import Cfssl
from manager.keys.identity import CERTIFICATE_CHECK, follow_certificate, node_tls, served_certificate
from manager.keys.lock import Vault
from manager.keys.sealer import Sealer
from manager.keys.trust import trust_of
from manager.leader import gc_tuning
from manager.leader.leader_proxy import LeaderProxy
from manager.leader.leadership import LEASE, LeaderContext, lead
from manager.raft import joining, log_settings
from manager.raft.compaction import Compactor
from manager.raft.etcd_errors import DataDamaged, MemberRemoved
from manager.raft.etcd_process import EtcdProcess, find_etcd
from manager.raft.liveness import until_gone
from manager.raft.membership import Membership
from manager.raft.versions import version_text
from manager.sockets.engine import EngineSockets
from manager.sockets.ui import WebUISocket
from manager.startup import bootstrap, recovery
from manager.startup.locked import inner_socket, local_server, not_locked, unlocked, vault_service
from manager.startup.repair import Repair
from manager.startup.voting import etcd_config, has_others, joined, manager_caller, other_managers
from manager.store import Compacted, Put, StaleWrite
from manager.store.etcd import EtcdStore
from manager.store.layout import in_parts
from manager.store.quarantine import Quarantine
from manager.store.schema import refuse_newer
from pyswarm import __version__
from pyswarm.api import RotateRequest
from pyswarm.errors import Fatal, Unavailable
from pyswarm.host import clones, full_disk, heap, manager_findings, nodeconfig, supervisor, telemetry, tmpfs
from pyswarm.host.limits import keep_threads_at_fork, raise_file_limit, restart_after_thread_exhaustion
from pyswarm.host.nodeconfig import DAMAGED_RECORDS, FORCE_NEW_CLUSTER, SOCKET_GROUP, NodeConfig
from pyswarm.host.spans import timed, watch_stalls, write_on_signal
from pyswarm.objects import Cluster, Kind, Object
from pyswarm.plumbing import hostport
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.plumbing.concurrency import within
from pyswarm.plumbing.retrying import retry
from pyswarm.transport import node_proxy
from pyswarm.transport.congestion import BULK_SOCKETS
from pyswarm.transport.local_socket import LocalSocket
from pyswarm.transport.revision import SharedRevision
from pyswarm.transport.rpc import (
    JOIN_OPTIONS,
    SERVER_OPTIONS,
    TLS,
    Peer,
    Stub,
    add_servicer,
    channel,
    identify_tls,
)

log = logging.getLogger(__name__)

RESTART_QUEUE_KEY = "/pyswarm-turn"
"""The etcd key under which managers queue to restart their etcd one at a time."""
RESTART_WAIT = 30.0
"""Seconds that a manager waits for all others to be up before it restarts its etcd."""
STORE_RETRY = 0.5
"""Seconds between attempts to read an unresponsive store."""


class Manager:
    """One manager's process."""

    def __init__(
        self, config: NodeConfig, vault: Vault, sealer: Sealer, etcd: EtcdProcess | None = None
    ) -> None:
        """`sealer` encrypts the data in the store. `vault` holds the encryption keys, and is already unlocked. Pass
        `etcd` if the etcd child process is already running, as it is when this manager has just joined the cluster."""
        self._config = config
        self._clock = SystemClock()
        self._vault = vault
        self._autolock_version = 0
        """The version of the newest cluster record that was applied to the vault."""
        self._sealer = sealer
        self._authority = Authority(sealer, self._clock, Cfssl(config.certs))
        self._etcd = etcd or EtcdProcess(etcd_config(config), node_tls(config))
        self._store = EtcdStore.connect(
            [self._etcd.config.local_endpoint],
            self._etcd.tls,
            seal=self._sealer,
            quarantine=Quarantine(config.state / DAMAGED_RECORDS, config.node_id),
        )
        self._membership = Membership(self._store.client, (config.node_id, self._etcd.config.local_endpoint))
        self._backups = BackupKeeper(config, self._store, sealer, self._clock)
        self._revision = SharedRevision()
        self._revoked: frozenset[str] = frozenset()
        self._proxies = {
            "Control": LeaderProxy(self._connect, self._info(), self._etcd_failure),
            "Dispatcher": LeaderProxy(None, etcd_failure=self._etcd_failure),
            "CA": LeaderProxy(self._connect),
            "Raft": LeaderProxy(self._connect),
        }
        self._resigned = False
        """True after this manager has resigned as leader in order to be demoted, until it is elected again."""
        self._raft_version = ""
        self._ui_socket: WebUISocket | None = None

    @property
    def _address(self) -> str:
        """The host:port of this manager's API, which is also its name in elections."""
        return self._config.api_address

    def _etcd_failure(self) -> str:
        return full_disk.problem(self._config.state) or self._etcd.recent_failure

    def _connect(self, address: str) -> Stub:
        target = nodeconfig.reloaded(self._config).grpc_target(address)
        return Stub(channel(target, tls=node_tls(self._config)), forwards=True)

    # ------------------------------------------------------------------------------ running

    async def run(self) -> None:
        stop = asyncio.Event()
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, stop.set)
        _, version = await find_etcd()
        self._raft_version = f"etcd {version_text(version)}"
        try:
            async with asyncio.TaskGroup() as group:
                membership_watch = group.create_task(self._watch_membership())
                watching = group.create_task(restart_after_thread_exhaustion())
                forced = recovery.is_requested(self._config, FORCE_NEW_CLUSTER)
                if self._etcd.pid is None:
                    await self._etcd.start(force_new_cluster=forced)
                work = group.create_task(self._serve(forced))
                group.create_task(self._etcd.supervise())
                await stop.wait()
                membership_watch.cancel()
                watching.cancel()
                work.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await work
                await self._etcd.stop()
        finally:
            await self._store.close()
            await self._etcd.stop()

    async def _serve(self, forced: bool) -> None:
        """`forced` says whether etcd has just formed a new Raft group, with this manager as its only member."""
        await self._wait_ready(forced)
        if not other_managers(self._config):
            await self._etcd.check_log_length()
        if forced:
            await bootstrap.store_new_root(self._config, self._store, self._sealer, self._clock)
            (self._config.state / FORCE_NEW_CLUSTER).unlink(missing_ok=True)
        await self._write_first_records()
        manager_findings.clear(self._config.run, "etcd-data")
        inner = inner_socket(self._config)
        servers = self._servers(inner)
        local = LocalSocket(self._config.socket, inner, SOCKET_GROUP)
        engine = EngineSockets(self._config, f"unix:{inner}", revision=self._revision)
        ui_socket = WebUISocket(self._config, f"unix:{inner}", self._sealer.open)
        self._ui_socket = ui_socket
        for server in servers:
            await server.start()
        await local.start()
        await engine.start()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._campaign_forever())
                group.create_task(self._follow_leader())
                group.create_task(self._follow("cluster", self._apply_cluster))
                group.create_task(self._follow("certificate", ui_socket.follow_certificates))
                group.create_task(ui_socket.run())
                group.create_task(
                    follow_certificate(self._config, self._etcd, self._use_certificate, self._restart_etcd)
                )
                group.create_task(self._membership.follow(self._etcd.config.local_endpoint))
                group.create_task(
                    self._membership.keep_address(
                        self._etcd.config.name,
                        self._etcd.config.peer_url,
                        self._config.manager_hosts.get(self._address, ()),
                    )
                )
                group.create_task(self._keep_store_small())
                group.create_task(self._backups.keep_saving())
                group.create_task(self._backups.keep_sending())
                group.create_task(gc_tuning.keep_collecting())
                group.create_task(timed(heap, {"trim": "heap trim"}).keep_trimming())
                if self._config.service_manager == "supervisor":
                    group.create_task(supervisor.keep(self._config.state, self._config.run))
        finally:
            await engine.stop()
            await local.stop()
            for server in servers:
                await server.stop(0.2)

    async def _keep_store_small(self) -> None:
        member = self._etcd.config
        compactor = Compactor(self._store.client, member.local_endpoint, member.directory)
        await self._membership.keep_store_under_quota(member.local_endpoint, compactor=compactor)

    async def _wait_ready(self, forced: bool) -> None:
        """Wait until the managers have a quorum and this manager is a voting Raft member.

        If the wait fails in a cluster with several managers, the error is only logged. Startup then continues, so that
        this manager can report the missing quorum to clients.
        """
        try:
            await self._etcd.wait_ready()
            await joining.until_voter(self._etcd.config, node_tls(self._config))
        except Unavailable as error:
            if not other_managers(self._config) or forced:
                raise
            log.warning("this manager is not ready, but continues to start: %s", error)

    async def _watch_membership(self) -> None:
        """Keep checking that this manager is still a Raft member, and raise MemberRemoved if not. The check is needed
        because the other managers can remove this one without its local etcd ever learning of it."""
        config = self._config
        await joining.watch_membership(
            self._etcd.config, lambda: node_tls(config), manager_caller(config), lambda: has_others(config)
        )
        raise MemberRemoved("the other managers have removed this manager from Raft")

    async def _write_first_records(self) -> None:
        objects = bootstrap.first_records(self._config.state, self._sealer)
        if objects:
            # An automatic backup's chunks are read from their files, because they may not fit in memory.
            included = {obj.id for obj in objects}
            chunks = backup_files.read_chunks(
                self._config.state / backup_files.DIRECTORY, objects, self._sealer
            )
            for part in in_parts(map(Put, chain(objects, (c for c in chunks if c.id not in included)))):
                with contextlib.suppress(StaleWrite):
                    await self._store.commit(part)
            bootstrap.records_written(self._config.state)

    def _servers(self, inner: Path) -> list[grpc.aio.Server]:
        local = local_server(inner, Control=self._proxies["Control"], Lock=not_locked())
        vault = local_server(vault_socket(self._config), Vault=vault_service(self._sealer))
        api = grpc.aio.server(options=SERVER_OPTIONS)
        self._listen(api, self._config.ports.api, mutual=True)
        for name, proxy in self._proxies.items():
            add_servicer(api, name, proxy, self._identify)
        join = grpc.aio.server(options=JOIN_OPTIONS)
        self._listen(join, self._config.ports.join, mutual=False)
        add_servicer(join, "CA", self._proxies["CA"], identify_tls)
        return [local, vault, api, join]

    def _identify(self, context: grpc.aio.ServicerContext[Any, Any]) -> Peer:
        """Identify the caller of a gRPC call by its TLS certificate.

        A node that was demoted from manager may still present its revoked manager certificate; it is treated as a
        worker. If such a node forwards a client's call, the call is refused, so that the client switches to another
        manager."""
        peer = identify_tls(context)
        if not peer.serial or peer.serial not in self._revoked:
            return peer
        if peer.forwarded:
            raise Unavailable(
                "the node that received the request is no longer a manager: send the request to another manager"
            )
        return replace(peer, role="worker") if peer.role == "manager" else peer

    def _listen(self, server: grpc.aio.Server, port: int, *, mutual: bool) -> None:
        credentials = served_certificate(self._config, mutual=mutual)
        for address in dict.fromkeys((self._config.listen_addr, *self._loopback())):
            try:
                server.add_secure_port(hostport.join(address, port), credentials)
            except RuntimeError as error:
                raise Fatal(
                    f"cannot listen on {hostport.join(address, port)}: another program uses it (see `ss -ltnp`): stop "
                    f"that program, or choose another port in {self._config.state / 'node.json'}"
                ) from error

    def _loopback(self) -> tuple[str, ...]:
        return () if self._config.listen_addr in ("0.0.0.0", "127.0.0.1") else ("127.0.0.1",)

    # ------------------------------------------------------------------------------ leading

    async def _campaign_forever(self) -> None:
        watch = partial(until_gone, call_members=self._store.client.ping_members)
        while True:
            await self._check_schema()
            async with self._store.campaign(self._address, LEASE, watch) as leadership:
                self._resigned = await lead(self._context(), leadership)

    async def _check_schema(self) -> None:
        """Raise Fatal if the store has a newer schema, because this manager must then not lead. Waits while the store
        is unreadable."""
        listing = await retry(lambda: self._store.list("cluster"), Unavailable, pause=STORE_RETRY)
        refuse_newer(listing.objects)

    async def _follow_leader(self) -> None:
        """Watch leader elections, and tell each `LeaderProxy` the address of the manager to forward gRPC calls to."""
        async for leader in self._store.leaders():
            for proxy in self._proxies.values():
                proxy.leader_is(leader if leader != self._address else None)

    async def _follow(self, kind: Kind, apply: Callable[[Iterable[Object | None]], None]) -> None:
        """Apply the records of one kind to this manager, and then each change of them."""
        while True:
            try:
                listing = await self._store.list(kind)
                apply(listing.objects)
                async with self._store.watch(listing.revision, kind) as batches:
                    async for batch in batches:
                        apply(event.obj for event in batch.events)
            except Compacted:
                continue
            except Unavailable as error:
                log.debug("cannot read the cluster's settings: %s", error)
            except OSError as error:
                log.warning("cannot apply the cluster's settings to this manager's files yet: %s", error)
            await asyncio.sleep(CERTIFICATE_CHECK)

    def _apply_cluster(self, objects: Iterable[Object | None]) -> None:
        """Reject revoked certificates here and in etcd, and encrypt this manager's keys if autolock is on."""
        for cluster in objects:
            if isinstance(cluster, Cluster):
                self._revoke(frozenset(r.serial for r in cluster.root_ca.revoked))
                if self._ui_socket is not None:
                    self._ui_socket.follow(cluster)
                self._backups.follow(cluster)
                self._lock(cluster)
                log_settings.save(self._etcd.config.directory, cluster.spec.raft)

    def _revoke(self, revoked: frozenset[str]) -> None:
        if revoked != self._revoked:
            self._revoked = revoked
            self._etcd.set_revoked(revoked, self._clock.now())

    def _lock(self, cluster: Cluster) -> None:
        if cluster.meta.version < self._autolock_version:  # a request has overtaken the watch
            return
        self._autolock_version = cluster.meta.version
        key = self._authority.unlock_key(cluster) if cluster.spec.autolock else ""
        if self._vault.follow(self._sealer, key):
            log.info("autolock: this manager's keys on disk are %s encrypted", "now" if key else "no longer")

    async def _use_certificate(self, tls: TLS) -> None:
        """Start using a new TLS certificate or new trusted root CAs.

        This updates the local etcd server, this manager's etcd client, and the connections to other managers.
        """
        self._etcd.update_tls(tls)
        await self._store.client.configure(tls=tls)
        for proxy in self._proxies.values():
            proxy.reconnect()

    async def _restart_etcd(self) -> None:
        """Restart this manager's etcd so that it reloads the trusted root CA certificates.

        To keep the quorum, managers take turns, and each waits for all managers to be up before it restarts. If this is
        the only manager, or the quorum is already lost, etcd is restarted immediately."""
        if not other_managers(self._config) or not await self._store.client.has_leader(
            self._etcd.config.local_endpoint
        ):
            await self._etcd.restart()
            return
        # Another manager may have just received a certificate from the new root; give its etcd one check to load it.
        await asyncio.sleep(2 * CERTIFICATE_CHECK)
        async with asyncio.timeout(RESTART_WAIT * 4):
            restart_queue = EtcdStore(self._store.client, RESTART_QUEUE_KEY)
            async with restart_queue.campaign(self._address):
                await within(RESTART_WAIT, self._wait_all_up())
                await self._etcd.restart()
                await within(RESTART_WAIT, self._wait_all_up())

    async def _wait_all_up(self) -> None:
        while True:
            with contextlib.suppress(Unavailable):
                if all(member.reachable for member in await self._membership.status()):
                    return
            await asyncio.sleep(0.2)

    def _context(self) -> LeaderContext:
        return LeaderContext(
            store=self._store,
            sealer=self._sealer,
            authority=self._authority,
            clock=self._clock,
            ids=RandomIds(),
            info=self._info(),
            excluded_subnets=machine_subnets(),
            proxies=self._proxies,
            membership=self._membership,
            docker_socket=self._config.docker_socket,
            may_resign=not self._resigned,
            publish=self._revision.set,
            writers={"state backups": self._backups.keep_recording},
            is_upgrading=bool(supervisor.holder(self._config.installer_lock)),
        )

    def _info(self) -> ManagerInfo:
        config = self._config
        return ManagerInfo(
            node_id=config.node_id,
            node_addr=config.advertise_addr,
            version=__version__,
            raft_version=lambda: self._raft_version,
            managers=lambda: (self._address,),
            join_addresses=lambda: (config.join_address,),
            state_dir=config.state_dir,
            run_dir=config.run_dir,
            tokens=Authority.tokens,
            rotate=_rotate,
            sign_client=self._authority.sign_client,
            sign_user=self._authority.sign_user,
            trust=lambda cluster: trust_of(cluster.root_ca),
            begin_rotation=self._authority.begin_rotation,
            locked=lambda cluster, rotate: self._authority.locked(cluster, rotate=rotate),
            unlock_key=self._authority.unlock_key,
            apply_autolock=self._lock,
            send_state=self._backups.send_now,
            verify_state=self._backups.verify,
            inner_socket=str(inner_socket(config)),
            state_backup=self._backups.status,
        )


def vault_socket(config: NodeConfig) -> Path:
    """Return the socket on which root can ask the local manager for the store's encryption keys."""
    return config.run / "manager" / "vault.sock"


async def manage(config: NodeConfig) -> None:
    """Run the manager until SIGTERM.

    First the manager joins the cluster if necessary. If autolock has locked its encryption keys, it waits for a user to
    unlock them. If it is removed from the Raft group, it records the removal on disk and joins again at its next start.
    """
    watch_stalls()
    vault = Vault(config.state, config.run)
    repair, sealer = Repair(config), None
    # After a reboot with autolock, even joining needs the unlock key.
    locked_out = vault.locked and not (config.certs / "node.key").exists()
    if locked_out or recovery.is_requested(config, recovery.RESTORE):
        if (sealer := await unlocked(config, vault)) is None:
            return
        recovery.begin_restore(config)
    while True:
        damage = ""
        try:
            _exit_on_signals()
            etcd, sealer = await joined(config) or (None, sealer or await unlocked(config, vault))
            if sealer is not None:
                await Manager(config, vault, sealer, etcd).run()
        except* MemberRemoved:
            joining.record_removal(etcd_config(config))
            raise
        except* DataDamaged as errors:
            damage = str(next(telemetry.leaves(errors)))
        if not damage:
            return
        _exit_on_signals()
        await repair.handle(damage, sealer)  # in this process, which stays unlocked


def _exit_on_signals() -> None:
    """Remove the signal handlers that an earlier phase of this process has left."""
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().remove_signal_handler(number)


def _rotate(cluster: Cluster, request: RotateRequest) -> Cluster:
    return Authority.rotate_tokens(cluster, worker=request.worker_token, manager=request.manager_token)


def machine_subnets() -> tuple[str, ...]:
    """Return the subnets that this machine routes to directly (`ip -j route`), which our networks must not use. Our own
    bridges are excluded, because the store already knows their networks."""
    result = subprocess.run(["ip", "-j", "-4", "route", "show"], capture_output=True, text=True, check=False)
    if result.returncode:
        return ()
    routes = json.loads(result.stdout or "[]")
    return tuple(
        route["dst"]
        for route in routes
        if "/" in route.get("dst", "") and not route.get("dev", "").startswith("ps")
    )


def main() -> int:
    state = Path(sys.argv[1])
    telemetry.setup("manager", nodeconfig.log_format(state))
    BULK_SOCKETS.enable()
    return telemetry.exit_code(lambda: _run(nodeconfig.load(state)))


def _run(config: NodeConfig) -> None:
    tmpfs.ensure(config.run)
    if supervisor.hold(config.run / "manager.lock") is None:
        raise Fatal(f"another manager is already running on {config.state}: stop it first")
    if config.role != "manager":
        raise Fatal("this node is not a manager: use `pyswarm node promote` to make it one")
    if clones.is_clone(config.run):
        log.error("the manager stays stopped, because this machine is a clone: see `pyswarm doctor`")
        signal.pause()  # if it exited, it would be restarted
        return
    node_proxy.configure(config.http_proxy, config.no_proxy)
    raise_file_limit()
    keep_threads_at_fork()
    write_on_signal("manager")
    asyncio.run(manage(config))


if __name__ == "__main__":
    raise SystemExit(main())
