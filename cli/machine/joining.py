"""Joins a cluster: verifies its CA, gets a certificate for a locally generated key, and starts the daemons.

The CA is verified before any secret is sent. The first connection trusts whichever certificate the manager presents,
and only fetches the CA certificate, which must match the digest in the join token. Nothing is written to disk until the
manager has admitted the node, and everything is removed again if the agent does not start.

If the new node is a manager, its daemon does the rest: it joins Raft as a learner, becomes a voter once it has caught
up, and then opens its local socket.
"""

import asyncio
import ssl
import time
from contextlib import suppress
from dataclasses import dataclass, replace

import click

from manager.raft.etcd_process import find_etcd
from manager.raft.versions import version_text
from node_admin import disk, initializing
from node_agent.network.tunnel import device as wireguard
from pyswarm.api import Empty, IssueRequest, IssueResponse, methods
from pyswarm.api.methods import Unary
from pyswarm.errors import Fatal, Invalid, PermissionDenied, PyswarmError, Unavailable, Untrusted
from pyswarm.host import addresses, daemons, manager_findings, nodeconfig, presence, tmpfs
from pyswarm.host.nodeconfig import NodeConfig, write_private
from pyswarm.plumbing import hostport
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.retrying import retry
from pyswarm.transport import callback, pki
from pyswarm.transport.rpc import TLS, Stub, channel

TIMEOUT = 20.0
"""Seconds to wait for each answer of the manager, and for a leader election to finish."""
RETRY = 0.5
REGISTER_TIMEOUT = 60.0
"""Seconds to wait for the agent to register. Only idle time counts: the timer does not run while the node's daemons use
the CPU or wait for the disk.
"""
MANAGER_TIMEOUT = 180.0
"""Seconds to wait for a new manager to become a Raft voter. Only idle time counts: the timer does not run while the
node's daemons use the CPU or wait for the disk.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinOptions(initializing.NodeOptions):
    """`pyswarm join`'s flags."""

    token: str
    remote: str
    """host:port of a manager's join listener. The default port is 2377."""


@dataclass(frozen=True, slots=True)
class Admission:
    """The manager's answer to a join request, with the cluster's CA certificate and the new node's private key."""

    answer: IssueResponse
    ca: str
    key: bytes


def join(options: JoinOptions) -> NodeConfig:
    """Make this machine a node with the role that the token grants, and return its settings. Raises Conflict if it is
    already a node, PermissionDenied for a wrong token or CA, and Unavailable if no manager answers."""
    initializing.check_unused(options.state_dir)
    initializing.check_machine()
    disk.check_state_directory(options.state_dir)
    token = pki.parse_token(options.token)
    host, port = hostport.split(options.remote)
    if not host:
        raise Invalid(f"invalid address {options.remote!r}: use a manager's address, as HOST:2377")
    port = port or 2377
    advertise_host, advertise_port = hostport.split(options.advertise_addr)
    given = initializing.address_of(advertise_host) if advertise_host else ""
    listening = initializing.listening(advertise_port, options.listen_addr, options.ports)
    host = initializing.resolve_manager(host, port)
    config = initializing.node_config(options, given or addresses.source_towards([host]), *listening)
    admission = asyncio.run(_request_admission(host, port, token, options, config))
    config = replace(
        config,
        advertise_addr=admission.answer.addr or config.advertise_addr,
        manager_hosts={manager.api: list(manager.hosts) for manager in admission.answer.manager_hosts},
        node_id=admission.answer.node_id,
        cluster_id=admission.answer.cluster_id,
        role=admission.answer.role,
        data_path_port=admission.answer.data_path_port,
        managers=admission.answer.managers,
    )
    if config.role == "manager":
        initializing.check_ports(config)
    created = not presence.exists(options.state_dir)
    try:
        _write(config, admission)
        tmpfs.ensure(config.run)
        daemons.start(config)
        _wait_registered(config)
    except BaseException:
        initializing.undo(config, remove_all=created)
        raise
    if config.role == "manager":
        _wait_manages(config)
    return config


def _wait_manages(config: NodeConfig) -> None:
    """Wait until this manager is a Raft voter. If the wait fails, the join is not undone, because the manager may still
    become a voter at any moment."""
    shown: set[str] = set()

    def show_obstacle_and_check() -> bool:
        if (obstacle := manager_findings.read(config.run, "manager-join")) and obstacle.text not in shown:
            shown.add(obstacle.text)
            click.echo(f"Waiting, because {obstacle.text}", err=True)
        return config.socket.exists()

    if failure := daemons.wait_until(config, show_obstacle_and_check, MANAGER_TIMEOUT):
        raise Unavailable(
            t"this node has joined, but its manager has not become a voting member ({failure}). "
            t"It keeps trying; to stop that, run `pyswarm node demote "
            t"{config.node_id}` on another manager\n{daemons.last_log_lines(config)}"
        )


def is_registration_decided(config: NodeConfig) -> bool:
    return config.session_file.exists() or nodeconfig.registration_problem(config).lasting


def _wait_registered(config: NodeConfig) -> None:
    """Wait until the agent has a session with a manager."""
    leftover = f"The cluster keeps a record of the attempt: remove it with `pyswarm node rm --force {config.node_id}`"
    if failure := daemons.wait_until(config, lambda: is_registration_decided(config), REGISTER_TIMEOUT):
        raise Unavailable(
            f"the agent has not registered with a manager ({failure}), so this machine has not joined. "
            f"{leftover}\n{daemons.last_log_lines(config)}"
        )
    if (problem := nodeconfig.registration_problem(config)).lasting:
        raise PermissionDenied(f"this machine has not joined: {problem.text}. {leftover}")


async def _request_admission(
    host: str, port: int, token: pki.JoinToken, options: JoinOptions, config: NodeConfig
) -> Admission:
    target = hostport.grpc_target([hostport.join(host, port)])
    ca, leaf = await _fetch_root_ca(target, host, port)
    pki.check_trust(token, ca)
    key = pki.new_key()
    request = IssueRequest(
        csr=pki.create_request(key, RandomIds().new_id()).decode(),
        token=str(token),
        availability=options.availability,
        addr=config.advertise_addr,
        addr_is_fixed=bool(hostport.host_of(options.advertise_addr)),
        external_addr=config.external_addr,
        manager_id=_node_id_in(leaf),
        manager_addr="" if addresses.is_local(host) else host,
        etcd_version=await _etcd_version(),
        lacks_wireguard=wireguard.missing_program() is not None,
    )
    local = config.advertise_addr if addresses.is_local(config.advertise_addr) else ""
    try:
        async with callback.listening(local, config.ports.etcd_peer, request.csr) as callback_port:
            request = replace(request, callback_port=callback_port)
            response = await _request_certificate(target, ca.encode(), request)
    except Untrusted:
        raise PermissionDenied(
            f"the server at {hostport.join(host, port)} has no certificate from the cluster's CA: the address is "
            "wrong, or the connection is being intercepted. The token was not sent"
        ) from None
    return Admission(response, ca, key)


def _node_id_in(certificate: str) -> str:
    try:
        return pki.identity(certificate).node_id
    except PyswarmError:  # it is not a manager's, which the next call reports
        return ""


async def _fetch_root_ca(target: str, host: str, port: int) -> tuple[str, str]:
    """Return the root CA certificate that the manager reports, and its own. The caller must verify the root against the
    join token.

    gRPC cannot skip verification, so a first connection fetches the manager's own certificate and the call trusts that.
    Each retry fetches the certificate again, because the manager may have renewed it between the two connections.
    """
    deadline = time.monotonic() + TIMEOUT
    leaf = await asyncio.to_thread(_certificate_of, host, port)
    while True:
        try:
            return (await _call(target, leaf.encode(), methods.GET_ROOT_CA, Empty())).cert, leaf
        except Unavailable as error:
            if time.monotonic() > deadline:
                hint = f"is {hostport.join(host, port)} its join port ({nodeconfig.Ports().join} by default)?"
                raise Unavailable(f"{error}: {hint}") from None
        await asyncio.sleep(RETRY)
        with suppress(Unavailable):  # the manager may be restarting
            leaf = await asyncio.to_thread(_certificate_of, host, port)


async def _etcd_version() -> str:
    """Return the version of the installed etcd; "" if there is no usable one, which is fine for a worker."""
    try:
        return version_text((await find_etcd())[1])
    except Fatal:
        return ""


async def _request_certificate(target: str, ca: bytes, request: IssueRequest) -> IssueResponse:
    """Request the node's certificate, retrying while the managers have no leader.

    Retrying is safe: every attempt identifies the same node, and the managers admit a node only once.
    """
    return await retry(
        lambda: _call(target, ca, methods.ISSUE, request),
        Unavailable,
        only_if=lambda error: not isinstance(error, Untrusted),
        pause=RETRY,
        seconds=TIMEOUT,
    )


def _certificate_of(host: str, port: int) -> str:
    """Fetch the TLS certificate (PEM) of the manager at `host:port`, without verifying it."""
    try:
        return ssl.get_server_certificate((host, port), timeout=TIMEOUT)
    except OSError as error:
        raise Unavailable(
            f"cannot reach a manager at {hostport.join(host, port)}: {error}: is the address right, and the port open?"
        ) from None


async def _call[RequestT, ResponseT](
    target: str, ca: bytes, method: Unary[RequestT, ResponseT], request: RequestT
) -> ResponseT:
    """Make one call on a new connection. Raises Unavailable immediately if the connection fails."""
    async with channel(target, tls=TLS(ca=ca)) as opened:
        return await Stub(opened, TIMEOUT).unary(method, request, wait=False)


def _write(config: NodeConfig, admission: Admission) -> None:
    disk.create_state_directory(config.state)
    config.certs.mkdir(mode=0o700, exist_ok=True)
    write_private(config.certs / "ca.pem", admission.ca.encode())
    write_private(config.certs / "node.pem", admission.answer.cert.encode())
    write_private(config.certs / "node.key", admission.key)
    nodeconfig.save(config)
