"""The command line, a leader and real volumes on two nodes: what is removed stays listed until it is purged or gone."""

import asyncio
from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest

from manager.data.restore_points.expiry import delete_expired
from node_agent.commands.volumes import VolumeCommands
from node_agent.interfaces import Paths
from node_agent.task_storage.storage import Storage
from node_agent.volumes.store import LocalVolume
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.objects import Node, NodeState, NodeStatus, Volume, VolumeCopy
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.volumes.kept_data import cause_of, is_kept, title_of
from pyswarm.specs import VolumeSpec
from tests.integration.backup_agent import Agent
from tests.unit.cli_manager import live_manager

WORKERS = ("volume removals", "kept data on the nodes")


class Machine(Agent):
    def __init__(self, node, directory):
        super().__init__(directory / "volumes")
        self.node, self.uses = node, (storage := Storage(Paths(state=directory, run=directory), node)).uses
        moves = SimpleNamespace(receive_lock=lambda _: asyncio.Lock())
        self.commands = VolumeCommands(storage, moves, None, dict, None)

    def write(self, name, **fields):
        self.uses.create(LocalVolume(name=name, **fields))
        (self.root / name / "_data/rows").write_text("orders")

    def files(self):
        return sorted(path.relative_to(self.root).parts[0] for path in self.root.glob("*/*/rows"))

    def describe(self, swarm):
        swarm.note(self.node, description=replace(self.node.description, volumes=self.uses.held()))


@contextmanager
def serving(swarm, machines):
    done, broker = asyncio.Event(), swarm.parts.dispatcher.broker

    async def work():
        agents = (machine.serve(broker, machine.node.id) for machine in machines)
        async with run_concurrently(*agents, *(swarm.workers[name]() for name in WORKERS)):
            await done.wait()

    working = asyncio.run_coroutine_threadsafe(work(), swarm._loop)
    try:
        yield
    finally:
        swarm._loop.call_soon_threadsafe(done.set)
        working.result(5)


@pytest.fixture
def cluster(tmp_path):
    with live_manager(tmp_path / "run") as swarm:
        machines = [
            Machine(node, tmp_path / node.id) for node in swarm.objects(lambda view: list(view.all(Node)))
        ]
        for machine in machines:
            swarm.note(machine.node, status=NodeStatus(state=NodeState.READY))
        with serving(swarm, machines):
            swarm.wait_for(
                lambda _: all(swarm.parts.dispatcher.broker.connected(m.node.id) for m in machines) or None
            )
            yield swarm, *machines


def record(swarm, name, home, **fields):
    spec = VolumeSpec(name=name, labels=stack_labels("shop"))
    volume = Volume(id=name.ljust(25, "0"), spec=spec, node_id=home.node.id if home else "", **fields)
    swarm._call(lambda tx: tx.put(volume))


def points(swarm):
    return swarm.objects(lambda view: sorted(filter(is_kept, view.volumes()), key=cause_of))


@pytest.mark.parametrize("command", ["volume rm data", "volume prune --all --force"])
def test_a_removed_volume_stays_for_seven_days_until_it_is_purged(cluster, command):
    swarm, home, other = cluster
    swarm.played.answers["volume.ls"] = []
    home.write("data"), other.write("data")
    record(swarm, "data", home, copies=(VolumeCopy(node_id=other.node.id, at=5.0),))

    assert "`pyswarm volume restore data` brings it back" in swarm(*command.split()).stderr
    removed, replica = points(swarm)
    assert (cause_of(removed), home.files(), removed.original.name) == (
        "removed",
        [removed.spec.name],
        "data",
    )
    assert (cause_of(replica), other.files(), replica.kept_at) == ("replica", [replica.spec.name], 5.0)
    assert removed.expires_at - removed.kept_at == 7 * 86400
    assert swarm("volume", "ls", "--quiet").stdout == ""

    swarm("volume", "prune", "--all", "--force")
    assert "volume purge" in swarm("volume", "rm", "--force", removed.spec.name, code=1).stderr
    swarm("volume", "purge", "data", input="n\n")
    assert "no restore point of date" in swarm("volume", "purge", "--force", "date", code=6).stderr
    assert len(points(swarm)) == 2
    swarm("volume", "purge", "--force", replica.id[:8])
    assert (home.files(), other.files()) == ([removed.spec.name], [])
    swarm("volume", "purge", "--force", "data")
    assert (points(swarm), list(home.root.iterdir())) == ([], [])


def test_only_the_nodes_that_had_data_keep_a_restore_point(cluster):
    swarm, home, other = cluster
    other.write("cache")
    home.uses.create(LocalVolume(name="empty"))
    record(swarm, "cache", None, scattered=True), record(swarm, "empty", home)
    swarm("volume", "rm", "cache", "empty")
    assert [(title_of(p), stack_of(p), p.node_id) for p in points(swarm)] == [
        ("cache", "shop", other.node.id)
    ]


def test_the_records_follow_what_a_node_keeps_by_itself_and_what_gives_way(cluster):
    swarm, home, _ = cluster
    home.write("f00d", anonymous=True, stack="shop")
    (home.root / "f00d/origin").write_text("shop_db.1:/db")
    (home.root / "f00d/_data/later").touch()
    home.uses.kept.keep("f00d", "discarded")
    home.describe(swarm)
    (point,) = swarm.wait_for(lambda view: list(filter(is_kept, view.volumes())) or None)
    assert (title_of(point), cause_of(point), stack_of(point)) == ("shop_db.1:/db", "discarded", "shop")
    home.uses.kept.make_room(1 << 60)
    home.describe(swarm)
    swarm.wait_for(lambda view: not list(view.volumes()) or None)


def test_the_download_of_a_failed_restore_is_deleted(cluster):
    swarm, home, _ = cluster
    (home.root / "data.new-12345678/arriving").mkdir(parents=True)
    (home.root / "data.new-12345678/arriving/rows").write_text("orders")
    record(swarm, "data.new-12345678", home, is_scratch=True)
    assert home.uses.list_arriving()
    swarm._call(delete_expired)
    swarm.wait_for(lambda view: not view.node(home.node.id).removed_volumes or None)
    assert (list(home.root.iterdir()), points(swarm)) == ([], [])
