"""Connects a worker to the manager of its restored cluster. It keeps its identity, labels, volumes and containers."""

import ssl
from pathlib import Path

from cli.machine.joining import is_registration_decided
from node_admin import initializing
from node_admin.privileges import check_privileges
from pyswarm.contexts import tls_probe
from pyswarm.errors import Conflict, Invalid, PermissionDenied, Unavailable
from pyswarm.host import daemons, nodeconfig, tmpfs
from pyswarm.host.nodeconfig import NodeConfig, Ports
from pyswarm.plumbing import hostport

TIMEOUT = 60.0
"""Seconds of idle time to wait for the agent to register."""
JOIN_AGAIN = (
    "run `pyswarm leave --force` here, which keeps the volumes, and join with `pyswarm join-token worker`"
)


def rejoin(state: Path, remote: str, *, force: bool) -> NodeConfig:
    """Restart the agent with the manager whose API is at `remote`, and wait until it has registered."""
    check_privileges()
    config = nodeconfig.load(state)
    address = check(config, remote, force=force)
    tmpfs.ensure(config.run)
    _restart(config, [address], {})
    failure = daemons.wait_until(config, lambda: is_registration_decided(config), TIMEOUT)
    if config.session_file.exists():
        return config
    problem = nodeconfig.registration_problem(config)
    _restart(config, list(config.managers), {api: list(hosts) for api, hosts in config.manager_hosts.items()})
    if problem.lasting:
        raise PermissionDenied(
            f"the manager at {address} does not accept this node: {problem.text}. If it joined after the backup was "
            f"made, {JOIN_AGAIN}"
        )
    raise Unavailable(
        f"this node has not registered at {address}: {problem.text or failure}. Is that the port of the manager's API "
        f"({Ports().api} by default)?"
    )


def check(config: NodeConfig, remote: str, *, force: bool) -> str:
    """Return the IP address and port of the manager at `remote`. Raises an error if this node must not use it."""
    host, port = hostport.split(remote)
    if not host:
        raise Invalid(f"invalid address {remote!r}: use the address that `pyswarm restore` printed")
    if config.role != "worker":
        raise Conflict(
            "this node is a manager, and leaving erases its copy of the cluster's state. Only if the cluster has been "
            f"restored on another machine, {JOIN_AGAIN}"
        )
    port = port or Ports().api
    host = initializing.resolve_manager(host, port)
    address = hostport.join(host, port)
    try:
        tls_probe.verify(host, port, config.cert("ca.pem").decode())
    except ssl.SSLCertVerificationError:
        raise PermissionDenied(
            f"the server at {address} has no certificate from this node's CA: it belongs to another cluster, or its "
            f"backup is older than a CA rotation. In that case, {JOIN_AGAIN}"
        ) from None
    except OSError as error:
        raise Unavailable(
            f"cannot reach a manager at {address}: {error}: is the address right, and the port open?"
        ) from None
    if not force and config.session_file.exists() and address not in config.manager_endpoints:
        raise Conflict(
            f"this node is still connected to its manager at {config.session_file.read_text().strip()}: "
            f"add --force to take it from that cluster to the one at {address}"
        )
    return address


def _restart(config: NodeConfig, managers: list[str], hosts: dict[str, list[str]]) -> None:
    daemons.stop(config)
    config.session_file.unlink(missing_ok=True)
    daemons.start(nodeconfig.update(config.state, managers=tuple(managers), manager_hosts=hosts))
