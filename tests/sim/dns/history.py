"""One history: a seed chooses faults and users' actions. Then the records must converge, and pass one final trial."""

import asyncio
import logging
import random
from collections.abc import Callable, Generator
from contextlib import ExitStack, contextmanager
from itertools import count
from unittest.mock import patch

from manager.domains.dns_records.zone import Record
from pyswarm.rules.backups.series import copy_of, taken_over
from tests.sim import clock
from tests.sim.dns import invariants
from tests.sim.dns.cluster import HOSTS, TOKEN, Machine, SimCluster, now
from tests.sim.dns.invariants import require
from tests.sim.dns.provider import MemoryProvider, by_hand
from tests.sim.history import Outcome

STEPS_PER_HISTORY = 24
CHECK_PERIOD, MAX_STABLE = 100.0, 120.0
TIMINGS = {
    "manager.domains.dns_records.pacing.CHECK_PERIOD": CHECK_PERIOD,
    "manager.domains.dns_records.pacing.MAX_RETRY": 40.0,
    "manager.domains.dns_records.dns_addresses.MAX_STABLE": MAX_STABLE,
    "manager.domains.dns_records.reconciler.PERIOD": 3.0,
}
"""Shorter waits and rarer polls than in production, where waiting would take most of a history's CPU time."""
SETTLE = 260.0
"""The seconds after the last fault within which the records must converge."""


def play(seed: int, steps: int = STEPS_PER_HISTORY) -> Outcome:
    """Run the history of this seed. The result is deterministic."""
    outcome = Outcome(seed, program="tests.sim.dns")
    try:
        with ExitStack() as patches, _log_checked():
            for target, value in TIMINGS.items():
                patches.enter_context(patch(target, value))
            clock.run(_history(outcome, steps))
    except Exception as error:
        outcome.error = error
        while isinstance(outcome.error, ExceptionGroup):
            outcome.error = outcome.error.exceptions[0]
    return outcome


async def _history(outcome: Outcome, steps: int) -> None:
    async with asyncio.TaskGroup() as group:
        world = World(outcome, group)
        try:
            await world.act(steps)
            await world.settle()
            await world.rng.choice(TRIALS)(world, world.clusters[0])
        finally:
            outcome.commits, outcome.seconds = sum(each.server.revision for each in world.clusters), now()
            for term in (term for cluster in world.clusters for term in cluster.terms):
                term.kill()


class World:
    """The clusters and the person who share a zone."""

    def __init__(self, outcome: Outcome, group: asyncio.TaskGroup) -> None:
        self.rng, self._group, self._exercised = random.Random(outcome.seed), group, outcome.exercised
        self.provider = MemoryProvider(self.rng, group, outcome.log, outcome.exercised)
        self.provider.parallelism = 1 if outcome.seed % 8 < 4 else 3
        self.clusters: list[SimCluster] = []
        self._numbers = count(1)
        self.provider.fault_rate = self.rng.choice((0.0, 0.05, 0.3))
        for host in HOSTS:
            by_hand(self.provider, Record(host, "MX", "10 mail.example.net"))
        for _ in range(self.rng.randrange(3)):
            self.edit_by_hand(None)
        for name in self.rng.choice(("a", "a", "ab")):
            self._add_cluster(name, name, set(self.rng.sample(HOSTS, 2))).start()

    async def act(self, steps: int) -> None:
        for action in self.rng.choices(list(ACTIONS), list(ACTIONS.values()), k=steps):
            await asyncio.sleep(self.rng.uniform(0.0, self.rng.choice((1.0, 5.0, 30.0))))
            cluster = self.rng.choice(self.clusters)
            action(self, cluster)
            machines = " ".join(
                f"{m.addresses[0]}:{m.state}{'/drained' * m.drained}" for m in cluster.machines
            )
            self.provider.record(f"-- {action.__name__} {cluster.series}: {sorted(cluster.hosts)} {machines}")
            self._check_stores()

    async def settle(self) -> None:
        """End the provider's faults. Machines stay as they are, except that each cluster has two good ones."""
        self.provider.down, self.provider.fault_rate = False, 0.0
        for cluster in self.clusters:
            cluster.terms[-1].on_confirmed = lambda: None
            for machine in cluster.machines[:2]:
                machine.state, machine.drained = "up", False
        self.provider.record("-- the faults end")
        await asyncio.sleep(SETTLE)
        self._check_converged()

    def _check_converged(self) -> None:
        self._check_stores()
        for cluster in self.clusters:
            if "/" not in cluster.series:
                invariants.check_converged(cluster, self.provider.records)

    def _check_stores(self) -> None:
        for cluster in self.clusters:
            stored = repr(cluster.server.read(None).objects)
            require("credentials", TOKEN.decode() not in stored, f"{cluster.name} has stored the token")
            for lost in cluster.reported_lost:
                self._exercised.add("a person's record vanished during a write")
                by_a_person = any(line.endswith(f"person: create {lost}") for line in self.provider.log)
                deleted = any(f": delete {lost}" in line for line in self.provider.log)
                require("convergence", by_a_person and deleted, f"{cluster.name} has stopped for {lost}")

    def _add_cluster(self, name: str, series: str, hosts: set[str]) -> SimCluster:
        cluster = SimCluster(name, series, self.rng, self._group, self.provider.connect, hosts=hosts)
        for _ in range(self.rng.choice((2, 3))):
            self.join(cluster)
        self.clusters.append(cluster)
        return cluster

    def _addresses(self, families: int) -> tuple[str, ...]:
        number = next(self._numbers)
        return (f"203.0.113.{number}", f"2001:db8::{number}")[:families]

    # Actions

    def join(self, cluster: SimCluster) -> None:
        if len(cluster.machines) < 4:
            addresses = self._addresses(self.rng.choice((1, 2)))
            cluster.machines.append(Machine(f"n{addresses[0]}", addresses, labelled=self.rng.random() < 0.4))

    def leave(self, cluster: SimCluster) -> None:
        if len(cluster.machines) > 2:
            cluster.machines.remove(self.rng.choice(cluster.machines))

    def fail(self, cluster: SimCluster) -> None:
        self.rng.choice(cluster.machines).state = self.rng.choice(("dead", "proxy failed", "firewalled"))

    def fail_all(self, cluster: SimCluster) -> None:
        for machine in cluster.machines:
            machine.state = self.rng.choice(("dead", "firewalled"))

    def repair(self, cluster: SimCluster) -> None:
        for machine in self.rng.sample(cluster.machines, 2):
            machine.state = "up"

    def drain_or_activate(self, cluster: SimCluster) -> None:
        self.rng.choice(cluster.machines).drained ^= True

    def swap_drained(self, cluster: SimCluster) -> None:
        """Drain all nodes but one, so that one address replaces all others."""
        active = self.rng.choice(cluster.machines)
        for machine in cluster.machines:
            machine.drained = machine is not active

    def change_address(self, cluster: SimCluster) -> None:
        machine = self.rng.choice(cluster.machines)
        machine.addresses = self._addresses(1) + machine.addresses[1:]

    def deploy_or_remove(self, cluster: SimCluster) -> None:
        cluster.hosts ^= {self.rng.choice(HOSTS)}

    def request_take_over(self, cluster: SimCluster) -> None:
        cluster.take_overs.add(self.rng.choice(HOSTS))

    def kill_leader(self, cluster: SimCluster) -> None:
        cluster.terms[-1].kill()
        cluster.elect()

    def depose_leader(self, cluster: SimCluster) -> None:
        cluster.elect()

    def pause_leader(self, cluster: SimCluster) -> None:
        """Pause the leader at the worst moment: when it is about to make a change."""
        term = cluster.terms[-1]

        def pause() -> None:
            term.on_confirmed = lambda: None
            if term is cluster.terms[-1]:
                self.provider.record(f"-- {term} is paused")
                self._exercised.add("a deposed leader resumed a change")
                term.running.clear()
                asyncio.get_running_loop().call_later(self.rng.uniform(2.0, 60.0), term.running.set)
                cluster.elect()

        term.on_confirmed = pause

    def restore_or_take_over(self, cluster: SimCluster) -> None:
        original, copy = self.clusters[0], self.clusters[-1]
        if copy.name != "r":
            copy = self._add_cluster("r", copy_of(original.series, "r"), set(original.hosts))
            copy.start(tuple(original.server.read(None).objects))
        elif "/" in copy.series:
            copy.series = taken_over(copy.series)
            self._exercised.add("a restored cluster took over")

    def edit_by_hand(self, cluster: SimCluster | None) -> None:
        host = self.rng.choice(HOSTS)
        record = self.rng.choice(
            [Record(host, "A", "192.0.2.1")] * 2 + [Record(host, "AAAA", "2001:db8:f::1")]
        )
        if (
            host == HOSTS[2]
            and not invariants.addresses(self.provider.records, host)
            and self.rng.random() < 0.3
        ):
            record = Record(host, "CNAME", "elsewhere.example.net")
        by_hand(self.provider, record)

    def toggle_outage(self, cluster: SimCluster) -> None:
        self.provider.down = not self.provider.down and self.rng.random() < 0.6

    # Trials

    async def idle(self, cluster: SimCluster) -> None:
        before = self.provider.calls.copy()
        await asyncio.sleep(CHECK_PERIOD)
        for (name, kind), calls in (self.provider.calls - before).items():
            require("calls", kind == "list" and calls <= 2, f"{name} is idle, and made {calls} {kind} calls")

    async def flap(self, cluster: SimCluster) -> None:
        machine, before = cluster.machines[0], self.provider.calls[cluster.name, "write"]
        for state in ("dead", "up") * 6:
            machine.state = state
            await asyncio.sleep(12.0)
        writes = self.provider.calls[cluster.name, "write"] - before
        limit = len(cluster.hosts) * len(machine.addresses)
        require("calls", writes <= limit, f"a flapping node caused {writes} writes, not {limit}")

    async def outage(self, cluster: SimCluster) -> None:
        self.provider.down, before = True, self.provider.calls[cluster.name, "list"]
        cluster.machines[0].state = "dead"
        await asyncio.sleep(120.0)
        calls = self.provider.calls[cluster.name, "list"] - before
        require("calls", calls <= 12, f"a failing provider got {calls} calls in two minutes")

    async def late_removal(self, cluster: SimCluster) -> None:
        """Let an address replace all others while its own removal is still on the way."""
        self.provider.delay_next_write = True
        for active in (cluster.machines[1], cluster.machines[0]):
            for machine in cluster.machines:
                machine.drained = machine is not active
            await asyncio.sleep(10.0)
        await asyncio.sleep(100.0)
        self._check_converged()

    async def failover(self, cluster: SimCluster) -> None:
        cluster.machines[0].state = "dead"
        if self.rng.random() < 0.5:
            self.kill_leader(cluster)
        await asyncio.sleep(20.0)
        self._check_converged()


ACTIONS: dict[Callable[[World, SimCluster], None], int] = {
    World.join: 1,
    World.leave: 1,
    World.fail: 4,
    World.fail_all: 1,
    World.repair: 4,
    World.drain_or_activate: 2,
    World.swap_drained: 3,
    World.change_address: 2,
    World.deploy_or_remove: 4,
    World.request_take_over: 2,
    World.kill_leader: 1,
    World.depose_leader: 1,
    World.pause_leader: 1,
    World.restore_or_take_over: 1,
    World.edit_by_hand: 3,
    World.toggle_outage: 2,
}
TRIALS = (World.idle, World.flap, World.outage, World.late_removal, World.failover)


@contextmanager
def _log_checked() -> Generator[None]:
    """Silence the leaders' log, and check each of its lines."""

    class Checker(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            require("credentials", TOKEN.decode() not in self.format(record), "the token was logged")

    logger = logging.getLogger("manager")
    level = logger.level
    logger.setLevel(logging.DEBUG)
    try:
        with patch.multiple(logger, handlers=[Checker()], propagate=False):
            yield
    finally:
        logger.setLevel(level)
