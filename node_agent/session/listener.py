"""Passes what the managers say on to the agent's components, and records the session's state for the CLI."""

from collections.abc import Sequence
from dataclasses import dataclass

from node_agent import address_change
from node_agent.certificate_renewal import Identity
from node_agent.cluster_settings import ClusterSettings
from node_agent.description_monitor import DescriptionMonitor
from node_agent.docker_socket.docker_relay import DockerRelay
from node_agent.fence import Fence
from node_agent.node_settings import NodeSettings
from node_agent.task.offline_restart import ManagerLink
from node_agent.worker import Worker
from pyswarm.api import SessionMessage
from pyswarm.docker import human
from pyswarm.errors import Cloned, Contested, NotAdmitted, PyswarmError, Removed
from pyswarm.host import clones
from pyswarm.host.nodeconfig import NodeConfig, RegistrationProblem, record_registration_problem
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.containers import docker_socket
from pyswarm.transport import pki

CLONE_STOP_GRACE = 10.0


@dataclass(frozen=True, kw_only=True)
class NodeListener:
    """Implements `SessionListener`."""

    settings: NodeSettings
    cluster_settings: ClusterSettings
    description: DescriptionMonitor
    identity: Identity
    docker_relay: DockerRelay
    fence: Fence
    manager_link: ManagerLink
    worker: Worker
    clock: Clock

    @property
    def _config(self) -> NodeConfig:
        return self.settings.current

    def registered(self, manager: str) -> None:
        record_registration_problem(self._config, None)
        self._config.session_file.write_text(f"{manager}\n")

    def disconnected(self) -> None:
        self._config.session_file.unlink(missing_ok=True)

    def manager_responded(self) -> None:
        self.fence.record_contact()
        self.manager_link.record_contact()

    def managers_changed(self, managers: Sequence[str]) -> None:
        self.cluster_settings.set_managers(managers)

    def received(self, message: SessionMessage) -> None:
        self.cluster_settings.set_manager_hosts(
            {manager.api: list(manager.hosts) for manager in message.manager_hosts if manager.hosts}
        )
        self.identity.receive(message.node, message.root_ca)
        if (node := message.node) is not None:
            self.docker_relay.offer(node.role == "worker" and docker_socket.shared_with(node))
        self.cluster_settings.set_data_path_port(message.data_path_port)

    def refused(self, reason: PyswarmError) -> None:
        """Record why no manager accepted this node's registration.

        If the node's certificate has expired, the managers close the connection without saying why. So this method
        checks the certificate itself, and records its expiry instead of `reason`.
        """
        if isinstance(reason, Cloned):
            self._stand_down()
        elif isinstance(reason, Contested) or clones.is_clone(self._config.run):
            return
        expired_for = self.clock.now() - pki.identity(self.description.certificate).not_after
        if expired_for >= 0:
            ended = f"this node's certificate expired {human.duration(expired_for).lower()} ago"
            fix = "run `pyswarm leave --force` and join again"
            if self._config.role == "manager":
                fix += (
                    ". If all managers' certificates have expired, run `pyswarm init --force-new-cluster` "
                    "on one manager"
                )
            problem = RegistrationProblem(f"{ended}, so the managers reject it: {fix}", lasting=True)
        else:
            problem = RegistrationProblem(
                str(reason), lasting=isinstance(reason, (Removed, Cloned, NotAdmitted))
            )
        record_registration_problem(self._config, problem)

    def _stand_down(self) -> None:
        """Stop the containers and the manager of a machine that was refused as a clone."""
        if not clones.is_clone(self._config.run):
            clones.mark_clone(self._config.run)
            address_change.restart_manager(self._config)  # it then finds the mark
        for task_id in self.worker.tasks():
            self.worker.stop_task(task_id, CLONE_STOP_GRACE, "another machine runs as this node")
