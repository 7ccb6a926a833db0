"""A restore of three nodes from S3 is killed at ten seeded points, and the repeated command ends with every row."""

import os
import random
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext

import pytest

from cli.machine.lab import Machine
from tests.e2e.cluster import until
from tests.e2e.lost_cluster import STACKS, LostCluster, checksum, erase, lost_cluster
from tests.suites import parameters

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.needs("weed"), pytest.mark.timeout(900)]

MEGABYTES = 5
VOLUME_BYTES = len(STACKS) * MEGABYTES * 10**6
"""No restore can end before it has downloaded this much, because the data is random."""
STEPS = READING, STARTING, RESTORED, LOADING, WAITING = (
    "Reading the cluster's state",
    "Starting the manager",
    "Swarm restored",
    "Loading images and volumes",
    "Waiting for the services",
)
"""The lines that begin the steps of a restore."""
DOWNLOADS = {READING: (0, 5000), LOADING: (VOLUME_BYTES // 2, VOLUME_BYTES - 1)}
"""These steps are killed when the download has stalled, after a number of bytes in this range."""
DELAYS = {STARTING: 1.5, RESTORED: 1.0, WAITING: 0.9}
"""These steps are killed after at most so many seconds."""


@pytest.fixture(scope="module")
def lost(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LostCluster]:
    with lost_cluster(tmp_path_factory.mktemp("lost"), megabytes=MEGABYTES) as cluster:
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


@contextmanager
def download_limit(lost: LostCluster, size: int) -> Iterator[Callable[[], bool]]:
    """Let the new machine receive only `size` bytes from the backup server. Yields a check that it has got them."""
    machine, table = lost.new, "table inet download_limit"
    rule = f"ip saddr {lost.server_address} quota over {size} bytes counter drop"
    chain = f"chain input {{ type filter hook input priority -10; {rule}; }}"
    subprocess.run(machine.argv(["nft", f"{table} {{ {chain}; }}"]), check=True)
    try:
        yield (
            lambda: (
                "counter packets 0 "
                not in subprocess.check_output(machine.argv(["nft", f"list {table}"]), text=True)
            )
        )
    finally:
        subprocess.run(machine.argv(["nft", f"delete {table}"]), check=True)


def interrupt(
    lost: LostCluster, restore: Sequence[str], step: str, chance: random.Random, *, power: bool
) -> None:
    """Kill a restore once it has reached the step. Until the last step, a download limit keeps it from ending."""
    machine, number = lost.new, chance.choice([signal.SIGHUP, signal.SIGKILL])
    size = chance.randint(*DOWNLOADS.get(step, DOWNLOADS[LOADING]))
    delay = chance.uniform(0, DELAYS.get(step, 0))
    moment = f"at byte {size} of" if step in DOWNLOADS else f"{delay:.2f} s after"
    print(f"{'power cut' if power else number.name} {moment} {step!r}")
    with (
        nullcontext() if step == WAITING else download_limit(lost, size) as stalled,
        subprocess.Popen(
            machine.argv(["pyswarm", *restore]),
            env=machine.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        ) as process,
    ):
        try:
            for line in process.stdout:
                print(line, end="")
                if step in line:
                    break
            else:
                pytest.fail(f"the restore ended before {step!r}")
            if step in DOWNLOADS:
                until(lambda: stalled() or process.poll() is not None, "the download stalls")
            time.sleep(delay)
            # Nothing holds the last step back, so on a busy machine its kill may come after the end.
            assert step == WAITING or process.poll() is None, process.stdout.read()
        except BaseException:
            process.kill()
            raise
        if power:
            machine.kill()
        else:
            os.killpg(process.pid, number)
    if power:
        machine.start()


@pytest.mark.parametrize(
    "power", [pytest.param(False, marks=pytest.mark.extended), True], ids=["signals", "power cuts"]
)
@pytest.mark.parametrize("steps", parameters([(0, 3), (1, 4), (2,)], extended=[(1, 4), (2,)]), ids=str)
def test_the_repeated_command_ends_with_every_row(lost, restore, new, steps, power):
    seed = os.environ.get("SEED", "1")
    print(f"SEED={seed}")
    chance = random.Random(f"{seed} {steps} {power}")
    for step in steps:
        interrupt(lost, restore, STEPS[step], chance, power=power)
    repeated = new.exec("pyswarm", *restore)
    print(repeated.stdout, repeated.stderr)
    assert repeated.returncode == 0
    assert "3 of 3 services are running" in repeated.stdout and "Took over" in repeated.stdout
    assert repeated.stdout.count(": data from 2") == 3 and "Not restored" not in repeated.stderr
    assert {stack: checksum(new, stack) for stack in STACKS} == lost.checksums


@pytest.mark.extended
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


@pytest.mark.extended
def test_the_other_stacks_outlive_a_cluster_that_took_over_with_one(lost, restore, new):
    new.pyswarm(*restore, "--stack", "shop")
    assert "Backed up the cluster's state" in new.exec("pyswarm", "backup", "--now").stdout
    erase(new)
    new.start()
    assert "3 of 3 services are running" in new.pyswarm(*lost.restore)
    assert {stack: checksum(new, stack) for stack in STACKS} == lost.checksums
