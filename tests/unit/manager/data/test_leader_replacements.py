"""The leader carries out restores and copies as replacements, from the records that requests or 0.10.0 have left."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace

import pytest

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.state import State, View
from manager.data.replacements.leader_steps import LeaderSteps
from manager.data.replacements.replacer import Replacer
from manager.data.replacements.states import Replacements
from manager.data.transfers.locks import REPOSITORY_WAIT, Holder, Locks
from manager.mounts.volume_generations import arriving_generation
from pyswarm.api import AnswerMessage, Demand, NodeReply
from pyswarm.objects import Cluster, Node, NodeState, NodeStatus, Secret, Volume, VolumeCopy, VolumeMove
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.volumes.backup_rules import data_location
from pyswarm.specs import STACK_LABEL, BackupSpec, ClusterSpec, DataBackupSpec, SecretSpec, VolumeSpec
from tests.memory_store import MemoryStore

pytestmark = pytest.mark.virtual_time

CLUSTER = Cluster(
    id="c", spec=ClusterSpec(backup=BackupSpec(to="/b", secret="key"), data_backup=DataBackupSpec(every=60))
)
RESTORE = VolumeMove(to="n1", group="data", since=1.0, snapshot="latest")
COPY = VolumeMove(to="n1", group="data", since=1.0, phase="stopping")


def volume(name: str, move: VolumeMove | None = None, **fields) -> Volume:
    spec = VolumeSpec(name=name, labels={STACK_LABEL: "shop"})
    return replace(Volume(id=name, spec=spec, node_id="n1", move=move), **fields)


@dataclass
class Outcome:
    view: View
    commands: list[tuple[str, dict]]

    def arguments(self, verb: str) -> list[dict]:
        return [arguments for sent, arguments in self.commands if sent == verb]


def _result(verb: str, arguments: dict) -> object:
    name = arguments.get("name")
    match verb:
        case "volume.backups":
            own = [(f"{name}-{time}", time, name) for time in ((1, 2, 3) if name == "data" else (1, 2))]
            rows = [*own, ("of a copy", 4, f"{name}/x")]
            return [{"id": id, "time": at, "series": series, "provisional": False} for id, at, series in rows]
        case "volume.copies":
            return []
        case "volume.settle-group":
            return {name: f"{name}.kept" for name in arguments["labels"]}
        case _:
            return {"series": "data", "kept": ""}


async def carry_out(
    *volumes: Volume, locks: Locks | None = None, fails=lambda verb, arguments: False
) -> Outcome:
    """Run the leader until the volumes' operations have ended. Only the node n1 is up."""
    ids, clock, commands = RandomIds(), SystemClock(), []
    controller = Controller(MemoryStore(), State(ids), (Replacements(), LeaderSteps()), clock)
    broker = LogBroker(ids)
    replacer = Replacer(controller, broker, clock, ids, locks or Locks(), bytes)

    async def answer(demand: Demand) -> AsyncIterator[AnswerMessage]:
        yield AnswerMessage(demand_id=demand.id)
        verb, arguments = demand.command.verb, json.loads(demand.command.args)
        commands.append((verb, arguments))
        if fails(verb, arguments):
            yield AnswerMessage(reply=NodeReply(kind="error", text="no space", error_class="Conflict"))
        else:
            yield AnswerMessage(reply=NodeReply(kind="result", text=json.dumps(_result(verb, arguments))))

    async def agent() -> None:
        async for demand in broker.listen("n1"):
            async for _ in broker.answer("n1", answer(demand)):
                pass

    records = (
        CLUSTER,
        Node(id="n1", status=NodeStatus(state=NodeState.READY)),
        Node(id="lost", status=NodeStatus(state=NodeState.DOWN)),
        Secret(id="s", spec=SecretSpec(name="key", data=b"RESTIC_PASSWORD=1")),
        *volumes,
    )
    async with asyncio.timeout(60), run_concurrently(agent(), controller.run(), replacer.run()):
        await controller.submit(lambda tx: [tx.put(record) for record in records])
        await controller.until(lambda view: not view.volumes_being_replaced())
    return Outcome(controller.state.view, commands)


async def test_a_groups_backups_are_chosen_once_and_swapped_in_together():
    outcome = await carry_out(volume("data", RESTORE), volume("wal", RESTORE))
    assert [listing["name"] for listing in outcome.arguments("volume.backups")] == ["data", "wal"]
    downloads = {d["snapshot"]: d["name"] for d in outcome.arguments("volume.restore")}
    assert downloads.keys() == {"data-2", "wal-2"}, "the newest time that both have"
    assert set(downloads.values()) == {scratch.spec.name for scratch in outcome.view.scratch_volumes()}
    [swap] = outcome.arguments("volume.settle-group")
    assert swap["labels"].keys() == {"data", "wal"}
    generation = outcome.view.get(Volume, "wal").generation
    assert (generation.origin, generation.source) == ("restore", "wal-2")
    assert outcome.view.by_name(Volume, "wal.kept").kept_at == RESTORE.since


@pytest.mark.parametrize("phase", ["copying", "copied", "stopping", "finishing"])
@pytest.mark.parametrize("move", [replace(RESTORE, backup="data-1"), replace(COPY, source="old")])
async def test_what_0_10_0_began_ends_with_the_generation_that_its_node_may_have(move, phase):
    begun = volume("data", replace(move, phase=phase))
    outcome = await carry_out(begun, volume("old"))
    assert outcome.view.get(Volume, "data").generation == arriving_generation(begun, move)


@pytest.mark.parametrize("verb", ["volume.clone", "volume.settle-group"])
async def test_a_failed_copy_is_aborted_for_all_of_its_volumes(verb):
    targets = [volume(name, replace(COPY, source=f"{name}.old")) for name in ("data", "wal")]
    outcome = await carry_out(
        *targets,
        volume("data.old"),
        volume("wal.old"),
        fails=lambda sent, arguments: sent == verb and "wal" in str(arguments),
    )
    has_swapped = verb == "volume.settle-group"
    assert bool(outcome.arguments("volume.settle-group")) == has_swapped
    for target in (outcome.view.get(Volume, name) for name in ("data", "wal")):
        assert "no space" in target.trouble and target.generation is None
        assert bool(target.unchecked_nodes) == has_swapped


async def test_a_restore_from_a_lost_node_makes_its_target_keep_a_replica_without_a_generation():
    lost = volume("data", RESTORE, node_id="lost", copies=(VolumeCopy(node_id="n1", at=1.0),))
    outcome = await carry_out(lost)
    assert [verb for verb, _ in outcome.commands[-2:]] == ["volume.keep-replica", "volume.settle-group"]
    assert outcome.view.get(Volume, "data").node_id == "n1"


@pytest.mark.parametrize(("any_stack", "stack"), [(False, "shop"), (True, "")])
async def test_a_restore_reads_other_stacks_backups_only_if_that_was_authorized(any_stack, stack):
    outcome = await carry_out(volume("data", replace(RESTORE, snapshot="db:db-1", any_stack=any_stack)))
    requests = (*outcome.arguments("volume.backups"), *outcome.arguments("volume.restore"))
    assert [request.get("stack", "") for request in requests] == [stack, stack]


@pytest.mark.parametrize(("phase", "waits"), [("copying", True), ("stopping", False)])
async def test_a_restore_waits_for_a_backup_only_while_its_services_run(phase, waits):
    locks, clock = Locks(), asyncio.get_running_loop()
    began = clock.time()
    async with locks.hold([data_location("/b")], Holder("backup")):
        await carry_out(volume("data", replace(RESTORE, phase=phase)), locks=locks)
    assert (clock.time() - began >= REPOSITORY_WAIT) == waits
