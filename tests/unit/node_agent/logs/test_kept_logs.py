"""The bounds of the logs that a node keeps of deleted tasks."""

import random
import shutil
import time
from types import SimpleNamespace

import pytest

from node_agent.interfaces import Paths
from node_agent.logs import kept_logs
from node_agent.logs.exact_times import with_time
from node_agent.logs.kept_logs import SPARED_SIZE, KeptLogs
from node_agent.task_storage.storage import Storage
from pyswarm.identity.one_off import ONE_OFF_LABEL
from pyswarm.logs.retention import DISK_SHARE, MAX_AGE
from pyswarm.objects import Node, Task

KIB = 1024
DISK = 40 * KIB * KIB


class Disk:
    def __init__(self, directory):
        self.paths = Paths(state=directory, run=directory / "run")
        self.now = time.time()
        self.kept = KeptLogs(self.paths, SimpleNamespace(now=lambda: self.now))
        self._tasks = 0

    def write(self, service, size, **fields):
        self._tasks += 1
        self.now += 1
        task = Task(id=f"t{self._tasks}", service_id=service, slot=1, **fields)
        self.paths.task_state(task.id).mkdir(parents=True)
        self.kept.record_owner(task)
        line = with_time(b"- stdout F " + b"x" * 976 + b"\n", round(self.now * 1e9))
        self.paths.log(task.id).write_bytes(line * (size // KIB))
        return task.id

    def ran(self, service, size, **fields):
        self.kept.keep(id := self.write(service, size, **fields))
        shutil.rmtree(self.paths.task_state(id))
        return id

    def tasks(self, service):
        return [each.task_id for each in sorted(self.kept.of_service(service))]

    def used(self):
        return sum(file.stat().st_size for file in self.paths.state.glob("logs/*/*"))


@pytest.fixture
def disk(tmp_path, monkeypatch):
    monkeypatch.setattr(kept_logs.shutil, "disk_usage", lambda path: SimpleNamespace(used=0, free=DISK))
    return Disk(tmp_path)


@pytest.mark.parametrize("seed", range(3))
def test_a_noisy_service_stays_within_the_share_and_pushes_out_only_its_own_logs(disk, seed):
    rng, quiet, noisy = random.Random(seed), [], []
    for _ in range(100):
        if rng.random() < 0.3:
            quiet.append(disk.ran("quiet", rng.randint(1, 30) * KIB))
        else:
            noisy.append(disk.ran("noisy", rng.randint(100, 900) * KIB))
        assert disk.used() <= DISK * DISK_SHARE
    assert disk.tasks("quiet") == quiet
    assert disk.kept.complete_from("quiet") == 0
    assert 1 < len(left := disk.tasks("noisy")) < len(noisy)
    assert left == noisy[-len(left) :]
    assert 0 < disk.kept.complete_from("noisy") <= min(disk.kept.of_service("noisy")).first


def test_logs_expire_after_more_than_a_week(disk):
    old = disk.ran("web", KIB)
    disk.now += 7 * 86_400
    new = disk.ran("web", KIB)
    disk.kept.sweep()
    assert disk.tasks("web") == [old, new]
    disk.now += MAX_AGE - 60
    disk.kept.sweep()
    assert disk.tasks("web") == [new]


def test_the_clean_up_for_space_spares_the_last_lines_of_each_service(disk):
    small = disk.ran("db", 10 * KIB)
    large = [disk.ran("web", 400 * KIB) for _ in range(8)]
    disk.kept.free(700 * KIB)
    assert disk.tasks("web") == large[2:]
    disk.kept.free(DISK)
    assert disk.tasks("web") == large[-(SPARED_SIZE // (400 * KIB)) :]
    assert disk.tasks("db") == [small]


def test_empty_logs_and_those_of_one_off_commands_are_not_kept(disk):
    disk.ran("web", 0)
    disk.ran("job", KIB, service_labels={ONE_OFF_LABEL: "web"})
    assert disk.kept.services() == []


def test_forgetting_takes_only_listed_services(disk):
    disk.ran("web", KIB)
    disk.ran("db", KIB)
    disk.kept.forget(["web", "..", ""])
    assert disk.kept.services() == ["db"]
    assert disk.kept.size() == kept_logs.MIN_FILE_SIZE


async def test_a_task_that_is_swept_after_a_reboot_leaves_its_log(disk):
    id = disk.write("web", KIB)
    await Storage(disk.paths, Node(id="n1")).forget(id)
    assert not disk.paths.task_state(id).exists()
    assert disk.tasks("web") == [id]
