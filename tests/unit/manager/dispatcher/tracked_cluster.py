"""A cluster state whose changes are tracked as nodes' assignments."""

from manager.dispatcher.assignments import Tracker, assignments_for
from manager.networks.allocator import Allocator
from manager.scheduler.scheduler import Scheduler
from node_agent.tables import Tables
from pyswarm.objects import Assignments, Cluster, Config, Secret, Service, Task, TaskState, Volume
from pyswarm.specs import ClusterSpec, ConfigSpec, SecretSpec, VolumeSpec
from tests.unit.rounds import Rounds, network, node, tasks_of


class TrackedCluster:
    """A three-node cluster with a tracker of its assignments."""

    def __init__(self, *, nodes: str = "abc", spec: ClusterSpec | None = None) -> None:
        self.rounds = Rounds(Allocator(), Scheduler())
        self.tracker = Tracker()
        self.tables: dict[str, Tables] = {}
        """The tables that each connected node holds."""
        self.rounds.put(
            Cluster(id="c", spec=spec or ClusterSpec()),
            *(node(id, data_path_addr=f"192.0.2.{n}", labels={"edge": id}) for n, id in enumerate(nodes, 1)),
            network("ingress", ingress=True, created=0.5),
            network("net", created=1),
            network("other", created=2),
            Secret(id="sec", spec=SecretSpec(name="sec", data=b"s3cret")),
            Secret(id="unused", spec=SecretSpec(name="unused")),
            Config(id="conf-id", spec=ConfigSpec(name="conf")),
            Volume(id="vol-id", spec=VolumeSpec(name="data")),
        )

    def deploy(self, owner: Service, count: int, node_id: str = "") -> list[Task]:
        tasks = tasks_of(owner, count, state=TaskState.NEW, node_id=node_id)
        self.rounds.put(owner, *tasks)
        return self.rounds.tasks(owner)

    def assignments_of(self, node_id: str) -> Assignments:
        return assignments_for(self.rounds.view, node_id)

    def open(self, *node_ids: str) -> None:
        self.rounds.committed.clear()
        for node_id in node_ids:
            self.tables[node_id] = Tables()
            self.tables[node_id].update(self.tracker.open(self.rounds.view, node_id))

    def deltas(self) -> dict[str, Assignments]:
        for changed in self.rounds.committed:
            self.tracker.changed(changed)
        self.rounds.committed.clear()
        deltas = self.tracker.collect(self.rounds.view)
        for node_id, delta in deltas.items():
            self.tables[node_id].update(delta)
        return deltas
