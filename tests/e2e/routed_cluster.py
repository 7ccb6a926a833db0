"""A real cluster whose machines reach each other only through the routers of `internet.py`."""

from concurrent.futures import ThreadPoolExecutor

from cli.machine.lab import Machine, isolation_flags
from pyswarm.api import PathsResponse
from tests.e2e.internet import Internet, Uplink, url_host
from tests.e2e.lab_cluster import LabCluster


class RoutedCluster(LabCluster):
    """One machine for each uplink. Their addresses are in `internet.sites`, not in `Machine.address`."""

    def __init__(self, letter: str, *uplinks: Uplink, managers: int = 1) -> None:
        super().__init__(letter, managers, len(uplinks) - managers)
        try:
            self.internet = Internet(self.lab, uplinks)
        except BaseException:
            self.leave()
            raise

    def init(self) -> None:
        """Form the cluster from all machines, without any flag about addresses or encryption."""
        self.first.pyswarm("init", *isolation_flags(self.first))
        for machine in self.lab.machines[1 : self.lab.managers]:
            self._join(machine)
        with ThreadPoolExecutor() as pool:
            list(pool.map(self._join, self.lab.machines[self.lab.managers :]))

    def _join(self, machine: Machine) -> None:
        token = self.cli("join-token", "-q", machine.role).strip()
        site, first = self.internet.sites[machine.name], self.internet.sites[self.first.name]
        over_ipv6 = ":" in site.public_address and first.ipv6_address
        manager = url_host(first.ipv6_address if over_ipv6 else first.public_address)
        machine.pyswarm("join", "--token", token, *isolation_flags(machine), f"{manager}:2377")

    def get(self, name: str, url: str, seconds: float = 30) -> str:
        """Request a URL from a machine, as a visitor on its own network. Returns "" if the request fails."""
        site = self.internet.sites[name]
        return site.router.request(site.local_address, url, seconds=seconds)

    def paths(self) -> PathsResponse:
        return self.ask(lambda client: client.paths())  # type: ignore[return-value]

    def path_states(self) -> dict[tuple[str, str], str]:
        """Return the reported state of each encrypted path, by the names of its source and target."""
        names = {node.id: name for name, node in self.nodes().items()}
        return {
            (names[report.node_id], names[path.peer_id]): path.state
            for report in self.paths().reports
            for path in report.paths
            if path.encrypted
        }
