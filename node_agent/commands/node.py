"""Handles the commands to an agent that concern the node as a whole: its settings, its version and its connectivity to
other nodes."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict
from typing import Any, Protocol

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.commands.settings import Settings
from node_agent.commands.upgrades import Upgrades
from node_agent.network.probe import Peer, ProbeResult
from pyswarm.api import node_commands as ask
from pyswarm.errors import Invalid
from pyswarm.host.nodeconfig import NodeConfig

MAX_PROBED_NODES = 1000
MAX_PROBE_SECONDS = 30.0


class Network(Protocol):
    async def probe(
        self, number: int, peers: Sequence[Peer], seconds: float
    ) -> Mapping[int, ProbeResult]: ...

    async def repair(self) -> Sequence[str]: ...


class NodeCommands:
    def __init__(self, config: NodeConfig, save: Callable[..., None], network: Network) -> None:
        """Create the handlers. `save` saves changed node settings to disk."""
        self._network = network
        self._settings = Settings(config, save)
        self._upgrades = Upgrades(config)

    def handlers(self) -> Handlers:
        return {
            **on(ask.RepairNetwork, self._repair),
            **on(ask.Probe, self._probe),
            **on(ask.ChangeSettings, self._change),
            **on(ask.DescribeProgram, self._describe),
            **on(ask.TakePackage, self._take),
            **on(ask.Upgrade, self._upgrade),
            **on(ask.ConfirmUpgrade, self._confirm_upgrade),
        }

    async def _repair(self, request: ask.RepairNetwork, exchange: Exchange) -> Sequence[str]:
        return [*await self._network.repair()]

    async def _probe(self, request: ask.Probe, exchange: Exchange) -> Mapping[str, Any]:
        if len(request.peers) > MAX_PROBED_NODES or not 0 <= request.seconds <= MAX_PROBE_SECONDS:
            raise Invalid(
                f"a network probe is limited to {MAX_PROBED_NODES} nodes and {MAX_PROBE_SECONDS:.0f} s"
            )
        peers = [Peer(peer["number"], peer["address"]) for peer in request.peers]
        found = await self._network.probe(request.number, peers, request.seconds)
        return {str(number): asdict(result) for number, result in found.items()}

    async def _change(self, request: ask.ChangeSettings, exchange: Exchange) -> Mapping[str, Any]:
        return await self._settings.change(request.changes)

    async def _describe(self, request: ask.DescribeProgram, exchange: Exchange) -> Mapping[str, Any]:
        return await asyncio.to_thread(self._upgrades.describe)

    async def _take(self, request: ask.TakePackage, exchange: Exchange) -> ask.Nothing:
        await self._upgrades.receive_package(request.name, request.digest, exchange.received())
        return {}

    async def _upgrade(self, request: ask.Upgrade, exchange: Exchange) -> ask.UpgradeNeeds:
        if request.dry:
            return {"missing": await asyncio.to_thread(self._upgrades.prepare, request.packages)}
        await asyncio.to_thread(self._upgrades.start, request.packages, request.patience)
        return {}

    async def _confirm_upgrade(self, request: ask.ConfirmUpgrade, exchange: Exchange) -> ask.Nothing:
        await asyncio.to_thread(self._upgrades.confirm, healthy=request.good, text=request.text)
        return {}
