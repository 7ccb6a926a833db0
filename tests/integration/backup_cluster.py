"""A manager in this process, and an agent that backs its volumes up with the real restic."""

from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from pyswarm.objects import Cluster, Node, NodeDescription, NodeState, NodeStatus, Volume
from tests.integration.backup_agent import Agent, backing_up
from tests.unit.cli_manager import NODE, CliManager

PASSWORD = "the password of the state"


@contextmanager
def cluster(directory: Path, *volumes: Volume):
    description = NodeDescription(hostname="w1", volume_filesystem="ext4")
    node = Node(id="w1", description=description, status=NodeStatus(state=NodeState.READY))
    manager = Node(id=NODE, description=replace(description, hostname="m1"))
    agent = Agent(directory / "volumes")
    for each in volumes:
        (agent.root / each.spec.name).mkdir(parents=True)
        (agent.root / each.spec.name / "rows").write_text("ten")
    (directory / "restic.env").write_text(f"RESTIC_PASSWORD={PASSWORD}\n")
    with CliManager(directory, objects=[Cluster(id="cluster"), node, manager, *volumes]) as swarm:
        with backing_up(swarm, agent, "w1", NODE):
            yield swarm, agent
