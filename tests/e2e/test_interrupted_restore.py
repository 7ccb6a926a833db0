"""A restore of three nodes from S3 is killed at ten seeded points, and the repeated command ends with every row."""

from __future__ import annotations

import os
import random
import signal
import subprocess
import time
from collections.abc import Iterator, Sequence

import pytest

from cli.machine.lab import Machine
from tests.e2e.lost_cluster import STACKS, LostCluster, checksum, erase, lost_cluster

pytestmark = [
    *(pytest.mark.e2e, pytest.mark.root, pytest.mark.extended),
    *(pytest.mark.needs("weed"), pytest.mark.timeout(900)),
]

STEPS = {
    "Reading the cluster's state": 1.0,
    "Starting the manager": 1.5,
    "Swarm restored": 1.0,
    "Loading images and volumes": 3.0,
    "Waiting for the services": 0.9,
}
"""The lines that begin the steps of a restore, each with the most seconds after which it is killed."""


@pytest.fixture(scope="module")
def lost(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LostCluster]:
    with lost_cluster(tmp_path_factory.mktemp("lost"), megabytes=5) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def restore(lost: LostCluster) -> Sequence[str]:
    """With --at, each test restores the three nodes, and not the cluster of the previous test."""
    return (*lost.restore, "--at", str(int(time.time())))


@pytest.fixture
def new(lost: LostCluster) -> Machine:
    erase(lost.new)
    lost.new.start()
    return lost.new


def interrupt(
    machine: Machine, restore: Sequence[str], step: str, chance: random.Random, *, power: bool
) -> None:
    delay, number = chance.uniform(0, STEPS[step]), chance.choice([signal.SIGHUP, signal.SIGKILL])
    print(f"{'power cut' if power else number.name} {delay:.2f} s after {step!r}")
    with subprocess.Popen(
        machine.argv(["pyswarm", *restore]),
        env=machine.environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    ) as process:
        for line in process.stdout:
            print(line, end="")
            if step in line:
                break
        time.sleep(delay)
        assert process.poll() is None, "the restore ended before it was killed"
        if power:
            machine.kill()
            machine.start()
        else:
            os.killpg(process.pid, number)


@pytest.mark.parametrize("power", [False, True], ids=["signals", "power cuts"])
@pytest.mark.parametrize("steps", [(0, 3), (1, 4), (2,)], ids=str)
def test_the_repeated_command_ends_with_every_row(lost, restore, new, steps, power):
    seed = os.environ.get("SEED", "1")
    print(f"SEED={seed}")
    chance = random.Random(f"{seed} {steps} {power}")
    for step in steps:
        interrupt(new, restore, list(STEPS)[step], chance, power=power)
    repeated = new.exec("pyswarm", *restore)
    print(repeated.stdout, repeated.stderr)
    assert repeated.returncode == 0
    assert "3 of 3 services are running" in repeated.stdout and "Took over" in repeated.stdout
    assert repeated.stdout.count(": data from 2") == 3 and "Not restored" not in repeated.stderr
    assert {stack: checksum(new, stack) for stack in STACKS} == lost.checksums


def test_one_stack_comes_first_and_keeps_its_newer_rows(lost, restore, new):
    output = new.pyswarm(*restore, "--stack", "shop")
    assert "Loaded volumes: shop_rows\n" in output and "Left out: blog, wiki." in output
    assert "1 of 1 services are running" in output and "blog" not in new.pyswarm("image", "ls")
    why = new.exec("pyswarm", "why", "blog").stdout
    assert "--stack" in why and "volume restore" not in why
    new.pyswarm("exec", "shop_db.1", "sh", "-c", "echo 10001 >> /data/rows")
    expected = {**lost.checksums, "shop": checksum(new, "shop")}

    assert "3 of 3 services are running" in new.pyswarm(*restore)
    assert {stack: checksum(new, stack) for stack in STACKS} == expected


def test_the_other_stacks_outlive_a_cluster_that_took_over_with_one(lost, restore, new):
    new.pyswarm(*restore, "--stack", "shop")
    assert "Backed up the cluster's state" in new.exec("pyswarm", "backup", "--now").stdout
    erase(new)
    new.start()
    assert "3 of 3 services are running" in new.pyswarm(*lost.restore)
    assert {stack: checksum(new, stack) for stack in STACKS} == lost.checksums
