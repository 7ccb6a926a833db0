"""One simulation: a seed generates user actions and faults. Then some faults persist, and everything that is still
possible must happen. Finally all faults end, and the cluster must converge."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace

from pyswarm.objects import Node
from tests.sim import clock, drains, uploads
from tests.sim.cluster import SimCluster
from tests.sim.faults import STEPS
from tests.sim.invariants import Violated, check_converged
from tests.sim.liveness import check_progress, run_with_lasting_faults

STEPS_PER_HISTORY = 25
CONVERGENCE_TIMEOUT = 900.0
"""The virtual seconds within which a cluster without faults must converge."""
CHECK_INTERVAL = 17.0
"""The virtual seconds between two checks. It does not divide a minute, or every check could coincide with the start of
a cron job."""


@dataclass(slots=True)
class Outcome:
    """The result of a history."""

    seed: int
    commits: int = 0
    seconds: float = 0.0
    """The duration in virtual seconds."""
    error: BaseException | None = None
    log: list[str] = field(default_factory=list[str])
    program: str = "tests.sim"
    """The module that replays it."""
    exercised: set[str] = field(default_factory=set[str])
    """The situations that came up, in a simulation that counts them."""

    def failure_report(self) -> str:
        """Return the log and the violation, for a developer to read."""
        lines = [f"seed {self.seed}: replay with `python -m {self.program} --seed {self.seed}`", *self.log]
        return "\n".join([*lines, f"{type(self.error).__name__}: {self.error}"])


Play = Callable[[int, int], Outcome]
"""Runs the history of a seed, with this many steps."""


def play(seed: int, steps: int = STEPS_PER_HISTORY) -> Outcome:
    """Run the history of this seed. The result is deterministic."""
    outcome, sim = Outcome(seed), SimCluster(seed)

    async def history() -> None:
        try:
            await sim.start()
            choices = STEPS
            if seed in drains.SEEDS:
                await asyncio.sleep(2.0)
                await drains.deploy_slow_service(sim)
                choices = drains.STEPS
            elif seed in uploads.SEEDS:
                await asyncio.sleep(2.0)
                await uploads.deploy_apps(sim)
                choices = uploads.STEPS
            await take_steps(sim, choices, steps)
            await run_with_lasting_faults(sim)
            await converge(sim)
        finally:
            outcome.commits = sim.server.commits
            outcome.seconds = asyncio.get_running_loop().time()
            await sim.stop()

    outcome.log = sim.log
    logger = logging.getLogger("manager")
    level = logger.level
    logger.setLevel(logging.CRITICAL)
    try:
        clock.run(history())
    except (AssertionError, Exception) as error:
        outcome.error = error
    finally:
        logger.setLevel(level)
    return outcome


async def take_steps[Sim: SimCluster](
    sim: Sim, choices: Sequence[tuple[int, Callable[[Sim], Awaitable[None]]]], count: int
) -> None:
    """Take random steps from the weighted `choices`, without waiting for their effects."""
    await asyncio.sleep(2.0)
    weights = [weight for weight, _ in choices]
    for _ in range(count):
        (_, step), *_ = sim.rng.choices(choices, weights)
        await step(sim)
        sim.raise_errors()
        await asyncio.sleep(sim.rng.choice((0.0, 0.3, 2.0, 10.0, 30.0)))
        sim.raise_errors()


async def converge(sim: SimCluster) -> None:
    """End the faults, reactivate all nodes, and check that the cluster converges and stays converged."""
    await asyncio.sleep(1.0)
    sim.end_faults()
    sim.record("the faults end")
    for node_id in sorted(sim.agents):
        await sim.submit(lambda tx, id=node_id: _activate(tx, id))
    deadline = asyncio.get_running_loop().time() + CONVERGENCE_TIMEOUT
    while True:
        await asyncio.sleep(CHECK_INTERVAL)
        sim.raise_errors()
        try:
            check_converged(sim.server.world)
            check_progress(sim.server.world)
            sim.check_steady_state()
            return
        except Violated:
            if asyncio.get_running_loop().time() > deadline:
                raise


def _activate(tx: object, node_id: str) -> None:
    node = tx.view.get(Node, node_id)  # type: ignore[attr-defined]
    if node is not None and node.spec.availability != "active":
        tx.put(replace(node, spec=replace(node.spec, availability="active")))  # type: ignore[attr-defined]
