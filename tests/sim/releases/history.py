"""One history of releases: a seed chooses the team's actions. Then every release must end by itself."""

import asyncio
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from unittest.mock import patch

from deployer import git_job
from manager.core.child_process import Finished
from pyswarm.api import GitJob
from pyswarm.rules.stacks import repositories
from pyswarm.transport.wire import from_bytes, to_bytes
from tests.sim import clock, process
from tests.sim.history import Outcome
from tests.sim.releases import invariants
from tests.sim.releases.model import Request, now
from tests.sim.releases.project import POLL_SECONDS
from tests.sim.releases.team import ACTIONS, Team

STEPS_PER_HISTORY = 8
END_TIMEOUT = 900.0
"""The virtual seconds after the last action within which every release and command must end."""
TIMINGS = {
    "pyswarm.remote.releases.POLL": 3.0,
    "manager.releases.supervisor.PERIOD": 2.0,
    "pyswarm.remote.wait.TICK": 10.0,
    "pyswarm.rules.services.convergence.progress.DEADLINE": 60.0,
    "manager.releases.outcome.PHASE_LIMIT": 70.0,
    "manager.notifications.watcher.PERIOD": 30.0,
}
"""Rarer polls and shorter limits than in production, where waiting would take most of a history's CPU time."""


def play(seed: int, steps: int = STEPS_PER_HISTORY) -> Outcome:
    """Run the history of this seed. The result is deterministic."""
    outcome = Outcome(seed, program="tests.sim.releases")
    try:
        with tempfile.TemporaryDirectory() as directory, process.logged_errors_raised():
            clock.run(_history(outcome, steps, Path(directory)))
    except Exception as error:
        outcome.error = error
        while isinstance(outcome.error, ExceptionGroup):
            outcome.error = outcome.error.exceptions[0]
    return outcome


async def _history(outcome: Outcome, steps: int, directory: Path) -> None:
    with ExitStack() as patches:
        async with asyncio.TaskGroup() as group:
            team = Team(outcome.seed, directory, group, outcome.log)
            fakes = process.fakes(asyncio.get_running_loop(), team.repository, team.cluster.client)
            fakes["manager.core.child_process.run"] = partial(_run_git_job, team)
            for target, value in (TIMINGS | fakes).items():
                patches.enter_context(patch(target, value))
            try:
                await team.cluster.start()
                await _act(team, steps)
                await _until_quiet(team)
                await _check_end(team)
            finally:
                outcome.commits, outcome.seconds = team.cluster.server.revision, now()
                await team.cluster.stop()


async def _act(team: Team, steps: int) -> None:
    stacks, rng = list(team.stacks.values()), team.rng
    for stack in stacks:
        await team.create(stack)
    await asyncio.sleep(12.0)
    for action in rng.choices(list(ACTIONS), list(ACTIONS.values()), k=steps):
        await action(team, stacks[rng.random() < 0.2])  # mostly one stack, so that its releases overlap
        await asyncio.sleep(0.3 + rng.uniform(0.0, rng.choice((2.0, 4.0, 8.0, 24.0))))


async def _until_quiet(team: Team) -> None:
    """Wait until nothing has been in progress for longer than the interval between two polls."""
    busy_at, deadline = now(), now() + END_TIMEOUT
    while now() < busy_at + POLL_SECONDS + 5:
        await asyncio.sleep(2.0)
        for stack in team.stacks.values():
            busy = [request.user for request in stack.requests if request.result == "running"]
            busy += [str(release) for release in stack.releases.values() if not release.record.finished_at]
            if busy:
                invariants.require("truth", now() < deadline, f"no time limit ends {busy}")
                busy_at = now()


async def _check_end(team: Team) -> None:
    client = team.cluster.client()
    tasks, notices = await client.tasks(), team.cluster.server.get("channel", "chat").outbox
    for stack in team.stacks.values():
        invariants.check_end(stack, tasks, notices)
    for source in await client.git_sources():
        status = repositories.commit_status(source, await client.revisions(source.id))
        invariants.check_git_status(team.stacks[source.id], status, team.repository, paused=source.paused)


async def _run_git_job(team: Team, command: Sequence[str], *, input: bytes, **_: object) -> Finished:
    job = from_bytes(GitJob, input)
    commit = job.source.preparing
    request = Request("git", project=team.repository.commits[commit], commit=commit, atomic=True)
    team.announce(team.stacks[job.source.id], request, commit[:7])
    try:
        result = await git_job.run(job)
    finally:
        request.result = "disconnected"
    team.record(f"{request.user} {result.outcome} {' '.join(result.error.split())}")
    return Finished(0, to_bytes(result), "")
