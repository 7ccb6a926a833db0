"""Configures a manager's etcd member, and joins it to the other managers as a voter."""

import asyncio
import logging

from manager.keys.identity import node_tls
from manager.keys.sealer import Sealer
from manager.raft import joining
from manager.raft.etcd_config import EtcdConfig
from manager.raft.etcd_errors import damaged
from manager.raft.etcd_process import EtcdProcess
from manager.startup import bootstrap
from pyswarm.api import JoinRaftResponse
from pyswarm.api.methods import Unary
from pyswarm.errors import Conflict, PermissionDenied, PyswarmError, Unavailable
from pyswarm.host import manager_findings, nodeconfig
from pyswarm.host.addresses import can_listen, is_local
from pyswarm.host.nodeconfig import SEAL_KEY, NodeConfig
from pyswarm.plumbing.clock import RandomIds
from pyswarm.transport.rpc import Stub, channel

log = logging.getLogger(__name__)

ANY_ADDRESS = "0.0.0.0"
CALL_TIMEOUT = 10.0
JOIN_RETRY = 1.0
"""Seconds between attempts when the other managers refuse the join."""


def etcd_config(config: NodeConfig) -> EtcdConfig:
    """Return the configuration of a manager's etcd member."""
    return EtcdConfig(
        name=config.node_id,
        directory=config.state / "etcd",
        address=config.advertise_addr,
        listen_address=_etcd_listen_address(config),
        client_port=config.ports.etcd_client,
        peer_port=config.ports.etcd_peer,
        key_file=config.run / "manager" / "etcd.key",
        cluster_token=RandomIds().new_id(),  # so that a restored cluster rejects its former members
    )


def _etcd_listen_address(config: NodeConfig) -> str:
    """Return the address that etcd listens on in addition to loopback.

    This is the node's configured listen address, or by default its advertised address. Behind NAT, the advertised
    address cannot be bound, so the wildcard address is used.
    """
    if config.listen_addr != ANY_ADDRESS:
        return config.listen_addr
    return config.advertise_addr if is_local(config.advertise_addr) else ANY_ADDRESS


def other_managers(config: NodeConfig) -> list[str]:
    """Return the last known API addresses of the other managers."""
    return [address for address in config.managers if address != config.api_address]


def has_others(config: NodeConfig) -> bool:
    """Return whether the agent currently knows of other managers."""
    try:
        return bool(other_managers(nodeconfig.load(config.state)))
    except PyswarmError:  # the file is damaged, so assume that other managers exist
        return True


def manager_caller(config: NodeConfig) -> joining.CallManager:
    """Return a function that sends an API call to the other managers that this node last knew, trying each until one
    responds."""

    async def call[RequestT, ResponseT](method: Unary[RequestT, ResponseT], request: RequestT) -> ResponseT:
        reason = Unavailable("this node does not know the address of any other manager")
        current = nodeconfig.load(config.state)
        for address in other_managers(current):
            stub = Stub(channel(current.grpc_target(address), tls=node_tls(config)), CALL_TIMEOUT)
            try:
                return await stub.unary(method, request)
            except Unavailable as error:
                reason = error
            finally:
                await stub.close()
        raise reason

    return call


async def joined(config: NodeConfig) -> tuple[EtcdProcess, Sealer] | None:
    """Add this manager to the other managers' Raft group. Returns the running etcd process and the store's encryption
    key. Returns None if this manager is already a member, or is the first manager of a new cluster.

    If a port is taken or the others refuse the join, it is retried indefinitely. If this node is demoted meanwhile, its
    agent stops the manager process, which ends the retries.
    """
    member = etcd_config(config)
    if joining.is_initialized(member) or bootstrap.is_first(config.state):
        return None
    if not has_others(config) and not (member.directory / "removed").exists():
        if any(member.data_dir.glob("member/wal/*.wal")):
            return None  # only the marker was lost
        raise damaged(member.directory, "it is missing")
    (config.state / SEAL_KEY).parent.mkdir(mode=0o700, exist_ok=True)
    kept: list[Sealer] = []

    def save_response(answer: JoinRaftResponse) -> None:
        sealer = Sealer(*answer.seal_keys)
        if not nodeconfig.locked(config):
            sealer.save(config.state / SEAL_KEY)
        (config.state / nodeconfig.FORCE_NEW_CLUSTER).unlink(missing_ok=True)
        kept.append(sealer)

    last_error = ""
    addresses = config.join_address, config.api_address
    try:
        while True:
            try:
                # A voter that cannot listen exits, which can cost the other managers their quorum.
                for port in (config.ports.join, config.ports.api):
                    if not all(can_listen(host, port) for host in (config.listen_addr, "127.0.0.1")):
                        raise Conflict(
                            f"port {port} is in use: stop the program that has it (see `ss -ltnp`)"
                        )
                process = await joining.join(
                    member, lambda: node_tls(config), manager_caller(config), save_response, addresses
                )
                return process, kept[-1]
            except (PermissionDenied, Conflict) as error:
                if str(error) != last_error:
                    problem = f"this manager cannot join the other managers: {error}"
                    log.warning("%s", problem)
                    manager_findings.report(
                        config.run, "manager-join", problem, "It joins as soon as that is fixed."
                    )
                last_error = str(error)
            await asyncio.sleep(JOIN_RETRY)
    finally:
        manager_findings.clear(config.run, "manager-join")
