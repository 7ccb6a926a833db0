"""Keeps the node's description current, and tells the managers when it changes."""

import asyncio
import contextlib
from dataclasses import dataclass, replace

from node_agent.certificate_renewal import with_trust
from node_agent.description import describe, subnets_differ
from node_agent.description_reports import DescriptionReports
from node_agent.disk_reserve import Reserve
from node_agent.health.data_disks import DataDisks
from node_agent.health.report import HealthMonitor
from node_agent.health.stalls import StallDetector
from node_agent.interfaces import Paths
from node_agent.manager_connection import ManagerConnection
from node_agent.network.manager import NetworkManager
from node_agent.node_settings import NodeSettings
from node_agent.power import Power
from node_agent.runtime import cdi
from node_agent.runtime.oci import Conmon
from node_agent.task_storage.storage import Storage
from node_agent.threads import LastRead
from node_agent.volumes import disk
from pyswarm.errors import PyswarmError
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import Finding, NodeDescription
from pyswarm.plumbing.clock import Clock, in_step
from pyswarm.transport.rpc import TLS

WIREGUARD_PERIOD = 60.0
NO_WIREGUARD_PERIOD = 5.0
"""Seconds between looks for a missing WireGuard: a user who installs it wants to join the next node at once."""
MACHINE_PERIOD = 60.0
SUBNETS_PERIOD = 10.0
HEALTH_PERIOD = 10.0
REBOOT_REQUIRED_PERIOD = 10.0
WIREGUARD_KEY_LIFETIME = 12 * 3600.0
"""Seconds after which the WireGuard key is replaced. Swarm's keys for encrypted networks have the same lifetime."""


@dataclass(frozen=True, slots=True)
class Stored:
    """The data from the disk that the node needs to register with a manager."""

    tls: TLS
    description: NodeDescription
    """Only the fields about certificates and volumes are current."""


class DescriptionMonitor:
    def __init__(
        self,
        initial: NodeDescription,
        *,
        connection: ManagerConnection,
        settings: NodeSettings,
        paths: Paths,
        runtime: Conmon,
        storage: Storage,
        network: NetworkManager,
        health: HealthMonitor,
        data_disks: DataDisks,
        stalls: StallDetector,
        reserve: Reserve,
        power: Power,
        clock: Clock,
    ) -> None:
        self._description = initial
        self._connection = connection
        self._settings = settings
        self._runtime = runtime
        self._storage = storage
        self._network = network
        self._health = health
        self._data_disks = data_disks
        self._stalls = stalls
        self._reserve = reserve
        self._power = power
        self._clock = clock
        self._volumes = paths.state / "volumes"
        self._has_reflinks = disk.has_reflinks(self._volumes)
        self.certificate = self._config.cert("node.pem")
        self._stored = LastRead(self._read_stored)
        self.reports = DescriptionReports(self._stored.refresh, self.describe)

    @property
    def tls(self) -> TLS:
        """The node's certificate, key and trusted roots, as read for the latest description."""
        return self._stored.value.tls

    @property
    def _config(self) -> NodeConfig:
        return self._settings.current

    def _read_stored(self) -> Stored:
        self.certificate = self._config.cert("node.pem")
        tls = TLS(self._config.cert("ca.pem"), self.certificate, self._config.cert("node.key"))
        description = replace(
            with_trust(self._description, self._config),
            volumes=self._storage.uses.held(),
            inherited_volumes=self._storage.uses.inherited(self._config.node_id),
            volume_filesystem=disk.filesystem_type(self._volumes),
        )
        return Stored(tls, description)

    def describe(self) -> NodeDescription:
        """Return the node's current description, including its certificate, subnets and volumes."""
        stored = self._stored.value.description
        return replace(
            self._description,
            findings=(*self._stalls.findings, *self._description.findings),
            root_ca=stored.root_ca,
            certificate_issuer=stored.certificate_issuer,
            store_roots=stored.store_roots,
            wireguard_key=self._network.wireguard_key,
            subnets=self._network.machine_subnets(),
            mtu=self._network.link_mtu(),
            firewall=self._network.active_firewall(),
            volumes=stored.volumes,
            inherited_volumes=stored.inherited_volumes,
            volume_filesystem=stored.volume_filesystem,
            volume_reflinks=self._has_reflinks,
            reboot_required=self._power.is_reboot_required(),
        )

    async def renew_wireguard_key(self) -> None:
        """Renew the WireGuard key when it is due. Notify the managers when the key has changed, or WireGuard has
        been installed or uninstalled.
        """
        while True:
            await asyncio.sleep(WIREGUARD_PERIOD if self._network.wireguard_key else NO_WIREGUARD_PERIOD)
            if await self._network.renew_wireguard_key(self._clock.now(), WIREGUARD_KEY_LIFETIME):
                self.reports.update()

    async def follow_machine(self) -> None:
        """Report changes of the machine to the managers: devices, CPUs, memory and kernel features.

        A new host name is not reported until the agent restarts, because running tasks and placement constraints
        refer to the old one.
        """
        while True:
            await asyncio.sleep(in_step(MACHINE_PERIOD))
            found = replace(
                await asyncio.to_thread(
                    describe, self._config, self._runtime.cgroup, await asyncio.to_thread(cdi.read)
                ),
                hostname=self._description.hostname,
                findings=self._description.findings,
                missing_controllers=self._description.missing_controllers,
            )
            if found != self._description:
                self._description = found
                self.reports.update()

    async def follow_subnets(self) -> None:
        """Periodically check the machine's own subnets, MTU and firewall, and report changes (a new VPN, say).

        The managers avoid those subnets when they allocate new overlay networks.
        """
        while True:
            await asyncio.sleep(in_step(SUBNETS_PERIOD))
            with contextlib.suppress(PyswarmError):
                subnets = await asyncio.to_thread(self._network.machine_subnets)
                reported, mtu = self.reports.reported, self._network.link_mtu()
                if reported is not None and (
                    subnets_differ(reported.subnets, subnets)
                    or reported.mtu != mtu
                    or reported.firewall != self._network.active_firewall()
                ):
                    self.reports.update()

    async def follow_reboot_required(self) -> None:
        while True:
            await asyncio.sleep(in_step(REBOOT_REQUIRED_PERIOD))
            reported = self.reports.reported
            if reported is not None and reported.reboot_required != self._power.is_reboot_required():
                self.reports.update()

    async def follow_health(self) -> None:
        """Report this machine's health findings when they appear or go away."""
        while True:
            await asyncio.sleep(in_step(HEALTH_PERIOD))
            if self._reserve.is_lent:  # the free space is not for new tasks
                continue
            with contextlib.suppress(OSError):  # out of processes or files: the next check comes soon
                await self._health.check_if_due(self._connection.clock_offset)
            with contextlib.suppress(OSError):
                await self._data_disks.check()
            if self._stored.overdue:
                self.reports.update()
            found = (*self._storage.uses.kept.findings, *await asyncio.to_thread(self._health.findings))
            if set(map(_essence, found)) != set(map(_essence, self._description.findings)):
                self._description = replace(self._description, findings=found)
                self.reports.update()


def _essence(finding: Finding) -> Finding:
    """Return a finding without the amounts, which change too often to report each time."""
    shortage = finding.shortage and replace(finding.shortage, free=0, total=0)
    return replace(finding, text="", remedy="", shortage=shortage)
