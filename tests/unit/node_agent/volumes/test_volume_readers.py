"""A read-only mount holds up no swap of a volume's data, and takes no part in its snapshots."""

import pytest

from node_agent.volumes.freeze import FreezeHooks, VolumeFreezer
from node_agent.volumes.readers import VolumeReaders
from pyswarm.errors import Conflict
from pyswarm.specs import Mount
from tests.unit.node_agent.task.worker_bench import Bench, S, full, task
from tests.volume_moves import volume_moves

READ = Mount(source="data", target="/read", read_only=True)
WRITE = Mount(source="data", target="/write")


async def start(bench, worker, **mounts):
    await worker.apply(full(*(task(id, mounts=mounts[id]) for id in mounts)))
    for id in mounts:
        await bench.reaches(id, S.RUNNING)
    bench.machine.journal.clear()
    return VolumeReaders(lambda name: sorted(mounts), worker.controls)


async def load(moves):
    async with moves.receive_locally("data") as arriving:
        (arriving / "ledger").write_text("restored")
    await moves.settle("data", {})


async def test_a_snapshot_involves_only_the_writer(tmp_path):
    bench = Bench(tmp_path)
    async with bench.agent() as worker:
        readers = await start(bench, worker, reader=(READ,), writer=(READ, WRITE))
        freezer = VolumeFreezer(tmp_path / "frozen", readers.writers_of, worker.controls)
        async with freezer.hold({"data": FreezeHooks(before=("dump",))}):
            assert "pause writer" in bench.machine.journal
        assert not [entry for entry in bench.machine.journal if "reader" in entry]


async def test_a_reader_starts_again_on_replaced_data(tmp_path):
    bench = Bench(tmp_path)
    async with bench.agent() as worker:
        moves = volume_moves(tmp_path / "volumes", readers=await start(bench, worker, reader=(READ,)))
        await load(moves)
        assert (moves.data("data") / "ledger").read_text() == "restored"
        async with moves.readers.stopped(["data"]):  # the next replacement finds it still restarting
            journal = list(bench.machine.journal)
        steps = ["kill reader SIGTERM", "rebind reader", "start reader", "kill reader SIGTERM"]
        assert [entry for entry in journal if entry in steps] == steps


async def test_a_writer_prevents_the_swap_and_the_reader_runs_on(tmp_path):
    bench = Bench(tmp_path)
    async with bench.agent() as worker:
        readers = await start(bench, worker, reader=(READ,), writer=(WRITE,))
        with pytest.raises(Conflict, match="by writer, so"):
            await load(volume_moves(tmp_path / "volumes", readers=readers))
        assert "kill reader SIGTERM" not in bench.machine.journal
