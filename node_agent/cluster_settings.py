"""The node settings that the managers decide: their addresses and the data path port.

Each change is saved, and then applied to the node's network."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import astuple

from node_agent.network.manager import NetworkManager
from node_agent.network.plan.managers import manager_ports
from node_agent.node_settings import NodeSettings


class ClusterSettings:
    def __init__(self, settings: NodeSettings, network: NetworkManager) -> None:
        self._settings = settings
        self._network = network
        self._port_changed = asyncio.Event()
        self._managers_changed = asyncio.Event()
        """Set when the rules that block containers from the managers' ports must be updated."""
        self._managers_changed.set()

    def set_managers(self, managers: Sequence[str]) -> None:
        self._settings.change(managers=tuple(managers))
        self._managers_changed.set()

    def set_manager_hosts(self, hosts: Mapping[str, Sequence[str]]) -> None:
        if hosts != self._settings.current.manager_hosts:
            self._settings.change(manager_hosts=hosts)
            self._managers_changed.set()

    def set_data_path_port(self, port: int) -> None:
        if port != self._settings.current.data_path_port:
            self._settings.change(data_path_port=port)
            self._port_changed.set()

    def role_changed(self) -> None:
        self._managers_changed.set()

    async def follow_managers(self) -> None:
        """Block containers from the managers' ports, and update the rules when the managers change."""
        while True:
            await self._managers_changed.wait()
            self._managers_changed.clear()
            config = self._settings.current
            is_manager, ports = config.role == "manager", astuple(config.ports)
            managers = [*config.manager_endpoints, *([config.api_address] if is_manager else [])]
            await self._network.guard(manager_ports(managers, ports, is_manager=is_manager))

    async def follow_port(self) -> None:
        """Move the overlay networks to the cluster's data path port whenever it changes."""
        while True:
            await self._port_changed.wait()
            self._port_changed.clear()
            await self._network.use_port(self._settings.current.data_path_port)
