"""What this node tells a manager when it registers."""

from collections.abc import Sequence

from node_agent import address_change
from node_agent.description_monitor import DescriptionMonitor
from node_agent.node_settings import NodeSettings
from node_agent.session.lifecycle import Registration
from node_agent.worker import Worker
from pyswarm.api import SessionRequest
from pyswarm.host import clones


class NodeRegistration:
    """Implements `RegistrationSource`."""

    def __init__(self, settings: NodeSettings, description: DescriptionMonitor, worker: Worker) -> None:
        self._settings = settings
        self._description = description
        self._worker = worker
        self._at_start = settings.current
        """The node's addresses come from here, because its components use new ones only after a restart."""
        self._boot_id = clones.ensure_boot_id(self._at_start.run)

    def saved_managers(self) -> Sequence[str]:
        return self._settings.current.managers

    def local_manager(self) -> str:
        config = self._settings.current
        return config.api_address if config.role == "manager" else ""

    async def prepare(self, manager: str) -> Registration:
        description = await self._description.reports.for_registration()
        config = self._settings.current
        request = SessionRequest(
            description=description,
            addr=self._at_start.advertise_addr,
            data_path_addr=self._at_start.data_path_addr,
            join_addr=config.join_address if config.role == "manager" else "",
            api_addr=self.local_manager(),
            boot_id=self._boot_id,
            clone=clones.is_clone(config.run),
            moved_to=address_change.moved_to(config),
            local_addrs=address_change.own_addresses(config),
            running_tasks=tuple(self._worker.running_tasks()),
        )
        return Registration(config.endpoints_of(manager), self._description.tls, request)
