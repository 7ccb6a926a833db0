"""Certificate rotation: renews this node's certificate before it expires, and changes the node's role when it is
promoted or demoted.

A certificate renewal keeps the existing key, so that only one file is replaced. A promoted node requests a manager
certificate and starts a manager process, which joins the other managers automatically. A demoted node keeps its manager
process running until its node record shows that it was removed from Raft, because the other managers may need it until
that removal.

During a root CA rotation, the managers send the root certificates to trust, and the node record names the root that
must sign this node's certificate.
"""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable
from dataclasses import replace

from node_agent.description_reports import DescriptionReports
from node_agent.manager_connection import ManagerConnection
from node_agent.threads import in_thread
from pyswarm.api import IssueResponse
from pyswarm.errors import PyswarmError, Unavailable
from pyswarm.host import daemons
from pyswarm.host.nodeconfig import NodeConfig, keep_node_key, write_private
from pyswarm.objects import Node, NodeDescription
from pyswarm.plumbing.clock import Clock, in_step
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.networks import node_addresses
from pyswarm.transport import pki

log = logging.getLogger(__name__)

CHECK_PERIOD = 60.0
"""Seconds between checks of the certificate's age and of whether the running daemons match the role."""
RETRY = 1.0
TRUST_REPORT_PERIOD = 5.0
"""Seconds between checks that the managers know this node's current certificate and trusted roots."""


class Identity:
    """Keeps a node's certificate, trusted roots and role up to date."""

    def __init__(
        self,
        *,
        config: Callable[[], NodeConfig],
        apply_role: Callable[[str], None],
        renew: Callable[[str], Awaitable[IssueResponse]],
        changed: Callable[[], None],
        clock: Clock,
    ) -> None:
        """Set up the renewal of the node's certificate and the handling of role changes.

        `config` returns the node's current settings, and `apply_role` stores a new role in them. `renew` requests a
        certificate from the CA. `changed` is called after the certificate or the role has changed.
        """
        self._config = config
        self._apply_role = apply_role
        self._renew = renew
        self._changed = changed
        self._clock = clock
        self._node: Node | None = None
        self._roots = ""
        self._wakeup = asyncio.Event()
        self._jitter = random.Random().random()
        self._certified_addresses: set[str] = set()
        """The node's addresses at the time of the last certificate request."""

    def receive(self, node: Node | None, roots: str = "") -> None:
        """Record the node object and the trusted roots (PEM) that a manager has just sent."""
        self._node = node if node is not None else self._node
        self._roots = roots or self._roots
        self._wakeup.set()

    async def run(self) -> None:
        while True:
            pause = CHECK_PERIOD
            self._wakeup.clear()
            try:
                await self._step()
            except Unavailable as error:
                log.info("cannot change this node's role or certificate: %s", error)
                pause = RETRY
            except PyswarmError as error:
                log.warning("cannot change this node's role or certificate: %s", error)
            await within(pause, self._wakeup.wait())

    async def _step(self) -> None:
        trusted = await in_thread(self._trust, self._config())
        try:
            await self._follow()
        finally:
            if trusted:
                self._changed()

    async def _follow(self) -> None:
        config = self._config()
        role = wanted_role(self._node, config.role)
        if role != config.role:
            log.info("this node's role is changing to %s", role)
            await self._new_certificate(role)
            await in_thread(self._apply_role, role)
            config = self._config()
            # Save the key before the manager's files are deleted: with autolock it may be stored among them.
            await in_thread(self._store_plain_key, config)
            await asyncio.to_thread(daemons.follow_role, config)
            # Save the key again, because the manager may have encrypted it again before it stopped.
            await in_thread(self._store_plain_key, config)
            self._changed()
        elif await in_thread(self._renewal_due, config):
            await self._new_certificate(role)
            self._changed()
        elif self._node is not None:
            await asyncio.to_thread(daemons.follow_role, config, only_if_needed=True)

    @staticmethod
    def _store_plain_key(config: NodeConfig) -> None:
        """If this node is a worker, store its private key unencrypted. Only managers encrypt their key (autolock)."""
        if config.role == "worker":
            keep_node_key(config.certs / "node.key")

    def _trust(self, config: NodeConfig) -> bool:
        """Store the trusted root CA certificates that the managers sent, and return whether they changed."""
        roots = self._roots
        if not roots or config.cert("ca.pem").decode() == roots:
            return False
        pki.load_certificates(roots)
        write_private(config.certs / "ca.pem", roots.encode())
        log.info(
            "this node's trusted root CAs have changed: %s", ", ".join(map(pki.root_digest, pki.split(roots)))
        )
        return True

    def _renewal_due(self, config: NodeConfig) -> bool:
        cert = config.cert("node.pem")
        identity = pki.identity(cert)
        wanted = self._node.certificate_wanted if self._node is not None else ""
        if wanted and pki.issuer_id(cert, config.cert("ca.pem")) != wanted:
            return True
        if self._address_changed(config, cert) or self._is_obsolete(identity, config.role):
            return True
        return self._clock.now() >= pki.renewal_time(identity, self._jitter)

    def _address_changed(self, config: NodeConfig, cert: bytes) -> bool:
        """Return whether this manager's certificate must be renewed because it lacks the node's new address. Without
        renewal, the other managers' etcd would reject connections from that address.

        Returns True only after the managers have recorded the new address. Renewal is requested only once per
        address: an external CA may choose the certificate's names itself, so a renewed certificate may still lack the
        address.
        """
        hosts = self._addresses(config)
        return (
            config.role == "manager"
            and hosts != self._certified_addresses
            and not hosts.issubset(pki.names_in(cert))
        )

    def _addresses(self, config: NodeConfig) -> set[str]:
        """Return the addresses at which this node's etcd may be reached, as far as the managers have recorded them."""
        node = self._node
        if node is None or node.status.addr != config.advertise_addr:
            return set()
        behind_nat = [node.data_path_addr] if node_addresses.advertises_nat_address(node) else []
        return {node.status.addr, *behind_nat, *node_addresses.nat_addresses(node)}

    def _is_obsolete(self, identity: pki.Identity, role: str) -> bool:
        """Return whether this node's certificate is for the wrong role, or is no longer the one that the
        managers accept.

        The managers may have revoked it, or issued a newer one that never reached this node.
        """
        node = self._node
        if node is None or node.spec.role != role:
            return False
        return identity.role != role or identity.serial != node.certificate_serial

    async def _new_certificate(self, role: str) -> None:
        """Request and store a certificate for `role`. Raises Unavailable if the managers have not recorded the role
        yet."""
        config = self._config()
        hosts = self._addresses(config)
        response = await self._renew(
            pki.create_request(await in_thread(config.cert, "node.key"), config.node_id).decode()
        )
        if response.role != role:
            raise Unavailable(
                f"the managers issued a certificate for the role {response.role}, but this node needs the role {role}"
            )
        await in_thread(write_private, config.certs / "node.pem", response.cert.encode())
        self._certified_addresses = hosts
        if self._node is not None:
            serial = pki.identity(response.cert.encode()).serial
            self._node = replace(self._node, certificate_serial=serial)
        log.info("this node has a new certificate, for the role %s", role)


def wanted_role(node: Node | None, now: str) -> str:
    """Return the role that this node should have, which is the role in its node record.

    The current role, `now`, is returned instead if there is no record yet, or if the node was demoted but is still
    a Raft member.
    """
    if node is None or (node.spec.role != "manager" and node.manager_status is not None):
        return now
    return node.spec.role


def with_trust(description: NodeDescription, config: NodeConfig) -> NodeDescription:
    """Return the node description with two things added: the issuer of the node's current certificate, and the root
    CAs that the node trusts.
    """
    roots, cert = config.cert("ca.pem"), config.cert("node.pem")
    return replace(
        description,
        root_ca=roots.decode(),
        certificate_issuer=pki.issuer_id(cert, roots),
        store_roots=_store_roots(config, roots),
    )


def _store_roots(config: NodeConfig, roots: bytes) -> str:
    """Return the root CA certificates that this manager's etcd trusts.

    Returns "" if they equal `roots`, the root CA certificates that the node itself trusts.
    """
    if config.role != "manager":
        return ""
    try:
        trusted = config.store_roots.read_bytes()
    except OSError:  # etcd has not started yet
        return ""
    return "" if trusted == roots else trusted.decode()


async def reconnect_on_trust_change(
    connection: ManagerConnection, descriptions: DescriptionReports, config: Callable[[], NodeConfig]
) -> None:
    """Reconnect to the managers whenever this node's certificate or trusted root CAs have changed since it last
    reported them.

    The node reports both when it connects, and a root CA rotation waits for that report.

    This function polls for changes. It compares with the values that were last reported, rather than with those of the
    previous poll, because the values can change and change back between two polls.
    """
    while True:
        await asyncio.sleep(in_step(TRUST_REPORT_PERIOD))
        if (reported := descriptions.reported) is None:
            continue
        if (
            await asyncio.to_thread(with_trust, reported, config()) != reported
            and descriptions.reported is reported
        ):
            connection.reconnect()
