"""The node command that reboots the machine."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.power import power_of
from pyswarm.api import node_commands as ask
from pyswarm.errors import Invalid
from pyswarm.host import clones
from pyswarm.host.nodeconfig import NodeConfig


@dataclass(eq=False, repr=False)
class RebootCommands:
    _config: Callable[[], NodeConfig]
    """Returns the current settings: a promotion adds a daemon that has to start again."""

    def handlers(self) -> Handlers:
        return on(ask.Reboot, self._reboot)

    async def _reboot(self, request: ask.Reboot, exchange: Exchange) -> ask.Nothing:
        if not request.dry and not request.boot_id:
            raise Invalid(f"{request.verb} names no boot to end: set its `boot_id` argument")
        config = self._config()
        if request.dry or request.boot_id == clones.boot_id(config.run):
            await asyncio.to_thread(power_of(config).reboot, dry=request.dry)
        return {}
