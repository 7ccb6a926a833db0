"""One history with all features: a seed chooses which are on and what happens. A failing history can be shrunk."""

import asyncio
import itertools
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, patch

from deployer import git_job
from manager.core.child_process import Finished
from pyswarm.api import GitJob
from pyswarm.objects import DatabaseFiles
from pyswarm.transport.wire import from_bytes, to_bytes
from tests.sim import process
from tests.sim.clock import VirtualLoop
from tests.sim.history import Outcome
from tests.sim.invariants import Violated, World
from tests.sim.stacks import actions, guards, previews, recovery_actions, risky_actions, volume_actions
from tests.sim.stacks.advice import bring_back_rows
from tests.sim.stacks.cluster import StackCluster
from tests.sim.stacks.coverage import pair
from tests.sim.stacks.node import LARGE_COPY
from tests.sim.stacks.project import FILE_FEATURES, FIXED_FEATURES, RARE_FEATURES, VARIABLE_FEATURES
from tests.sim.stacks.refusals import Command, running
from tests.sim.stacks.team import Answer, Team
from tests.sim.stacks.terminal import Terminal

STEPS_PER_HISTORY = 8
FIRST_DATA_SEED = 1_000_000
"""From this seed on, histories are half as long, and biased to the features and steps that put data at risk."""
FIRST_GUARD_SEED = 2_000_000
"""From this seed on, histories change the paths and guards of a domain instead."""
FIRST_RISK_SEED = 3_000_000
"""From this seed on, histories lead each kind of writer to refusing risks."""
FIRST_RECOVERY_SEED = 4_000_000
"""From this seed on, histories take checkpoints and restore the whole stack."""
RECOVERY_SHARES = (
    {"known database": 1.0, "uploads": 0.8, "named volume": 0.7, "cluster backups": 0.7, "pre_deploy": 0.6}
    | dict.fromkeys(("second volume", "depends_on", "operator", "failover"), 0.25)
    | dict.fromkeys(("large volumes", "schedule", "per-slot volumes", "volumes_from", "global"), 0.1)
)
REFRESH_SHARE = 0.1
"""Of those histories, which refresh another stack instead."""
PREVIEW_SHARE = 0.25
"""Of the histories."""
OLDER_FILE_SHARE = 0.2
"""Of the histories for data, which then deploy the files from before the volumes had their settings."""
LATE_DISK_SHARE = 0.25
"""Of the histories for data, which then end with a disk that is mounted late."""
ANSWERS = {Answer.ACCEPT: 3, Answer.ACCEPT_OTHERS: 1, Answer.GIVE_UP: 1}
TIMINGS = {
    "pyswarm.remote.releases.POLL": 3.0,
    "manager.releases.supervisor.PERIOD": 2.0,
    "pyswarm.remote.wait.TICK": 5.0,
    "manager.notifications.watcher.PERIOD": 10.0,
    "manager.releases.preview_cleanup.PERIOD": 2.0,
    "cli.removal._POLL": 2.0,
    "web.views.watch.TEXT_REFRESH": 40.0,
    "web.views.watch.PATHS_REFRESH": 600.0,
    "web.views.watch.RELEASES_REFRESH": 30.0,
}
"""Rarer polls than in production, where waiting would take most of a history's CPU time."""

Action = Callable[[Team, Random], bool | None]
COMMANDS = (
    actions.COMMANDS
    | volume_actions.COMMANDS
    | guards.COMMANDS
    | risky_actions.COMMANDS
    | recovery_actions.COMMANDS
)
ACTIONS = actions.ACTIONS | volume_actions.ACTIONS
OVERLAPPING = {
    volume_actions.prune_volumes: 1,
    volume_actions.move_volume: 1,
    volume_actions.remove_volume: 0.5,
    volume_actions.restore: 0.5,
    volume_actions.back_up: 0.5,
    actions.scale: 0.5,
    actions.restart: 0.5,
}
"""The commands that a colleague runs during another command."""
DISTURBANCES = actions.FAULTS | OVERLAPPING | {actions.interrupt: 3}
EVENTS = (
    ACTIONS
    | DISTURBANCES
    | previews.ACTIONS
    | guards.COMMANDS
    | risky_actions.OWN_ACTIONS
    | recovery_actions.ACTIONS
    | recovery_actions.FAULTS
    | {recovery_actions.recover_fully: 0}
    | {actions.mount_disk_late: 0, actions.deploy_older_file: 0}
)
DATA_FEATURES = ("named volume", "cluster backups", "copies", "failover", "pre_deploy", "canary")
DATA_ACTIONS = (
    volume_actions.ACTIONS
    | recovery_actions.UNDOS
    | {
        recovery_actions.let_data_expire: 1,
        actions.cut_power: 4,
        actions.partition: 4,
        actions.repair: 2,
        actions.name_volume: 2,
        actions.rename: 3,
        actions.deploy_slow_migration: 2,
        actions.deploy_bad_canary: 1,
        actions.roll_back: 1,
        actions.drain: 1,
    }
)
_LOSSES = actions.cut_power, actions.partition
SEQUELS = {
    actions.rename: (volume_actions.copy_left_data,),
    actions.deploy_slow_migration: (volume_actions.restore,),
    volume_actions.restore: _LOSSES,
    volume_actions.copy_left_data: _LOSSES,
    volume_actions.pin_database: _LOSSES,
    **dict.fromkeys(_LOSSES, (volume_actions.reassign_volumes, volume_actions.restore)),
}
"""The steps that most often follow an action in a history for data, because they test what it has left."""


@dataclass(frozen=True, slots=True)
class Step:
    action: Action
    seed: int = 0
    """Each step has its own, so that it makes the same choices when other steps are taken out."""
    fault: Action | None = None
    """A fault, Ctrl-C or another command, which strikes while the action runs."""
    answer: Answer = Answer.ACCEPT
    phase: str = ""
    """The fault strikes in this one of `recovery_actions.PHASES`, instead of at a time."""

    def __repr__(self) -> str:
        fault = f", {self.fault.__name__}" if self.fault else ""
        answer = "" if self.answer is Answer.ACCEPT else f", answer={self.answer}"
        phase = f", phase={self.phase!r}" if self.phase and self.fault else ""
        return f"Step({self.action.__name__}, {self.seed}{fault}{answer}{phase})"


@dataclass(frozen=True, slots=True)
class History:
    features: tuple[str, ...]
    steps: tuple[Step, ...]
    seed: int = 0
    """Decides the cluster's timing and ids."""

    @staticmethod
    def generate(seed: int, length: int = STEPS_PER_HISTORY) -> History:
        if seed >= FIRST_RECOVERY_SEED:
            return History._generate_for_recovery(seed, length // 2)
        if seed >= FIRST_RISK_SEED:
            return History._generate_for_risks(seed, length // 2)
        if seed >= FIRST_GUARD_SEED:
            return History._generate_for_guards(seed, length * 3 // 4)
        if seed >= FIRST_DATA_SEED:
            return History._generate_for_data(seed, length // 2)
        rng = Random(seed)
        share = rng.choice((0.3, 0.5, 0.8))
        features = tuple(feature for feature in (*FIXED_FEATURES, *FILE_FEATURES) if rng.random() < share)
        features += tuple(
            feature for feature in VARIABLE_FEATURES if Random(f"{seed} {feature}").random() < share
        )
        history = History(features, tuple(_choose_step(rng, ACTIONS, 0.35) for _ in range(length)), seed)
        own = Random(f"{seed} previews")
        return history.with_previews(own) if own.random() < PREVIEW_SHARE else history

    @staticmethod
    def _generate_for_data(seed: int, length: int) -> History:
        rng = Random(seed)
        shares = (
            dict.fromkeys((*FIXED_FEATURES, *FILE_FEATURES, *RARE_FEATURES), 0.08)
            | dict.fromkeys((*VARIABLE_FEATURES, "second volume", "per-slot volumes"), 0.4)
            | dict.fromkeys(DATA_FEATURES, 0.6)
        )
        features = tuple(feature for feature, share in shares.items() if rng.random() < share)
        steps: list[Step] = []
        while len(steps) < length:
            sequels = SEQUELS.get(steps[-1].action) if steps and rng.random() < 0.6 else None
            steps.append(_choose_step(rng, dict.fromkeys(sequels, 1) if sequels else DATA_ACTIONS, 0.5))
        if Random(f"{seed} older file").random() < OLDER_FILE_SHARE:
            steps.append(Step(actions.deploy_older_file))
        own = Random(f"{seed} disk")
        if own.random() < LATE_DISK_SHARE:
            steps.append(Step(actions.mount_disk_late, own.randrange(100)))
        return History(features, tuple(steps), seed)

    @staticmethod
    def _generate_for_guards(seed: int, length: int) -> History:
        rng = Random(seed)
        features = ((), ("git",), ("canary",), ("git", "canary", "pre_deploy"))[seed % 4]
        steps = (_choose_step(rng, guards.ACTIONS, 0.5) for _ in range(length))
        return History(features, (Step(guards.prepare), *steps), seed)

    @staticmethod
    def _generate_for_risks(seed: int, length: int) -> History:
        rng = Random(seed)
        features = tuple(feature for feature in risky_actions.FEATURES if rng.random() < 0.5)
        steps = (_choose_step(rng, risky_actions.ACTIONS, 0.3) for _ in range(length))
        return History(features, tuple(steps), seed)

    @staticmethod
    def _generate_for_recovery(seed: int, length: int) -> History:
        rng = Random(seed)
        features = tuple(feature for feature, share in RECOVERY_SHARES.items() if rng.random() < share)

        def choose(weights: dict[Action, float]) -> Step:
            step = _choose_step(rng, weights, 0.6, recovery_actions.FAULTS)
            if step.action in recovery_actions.RELEASES:
                return replace(step, phase=rng.choice(("", "checkpoint")))
            is_restore = step.action in (*recovery_actions.RESTORES, recovery_actions.refresh_staging)
            return replace(step, phase=rng.choice(recovery_actions.PHASES) if is_restore else "")

        if Random(f"{seed} refresh").random() < REFRESH_SHARE:
            steps = choose({recovery_actions.refresh_staging: 1}), Step(recovery_actions.recover_fully)
            return History(("named volume",), steps, seed)
        steps = choose(recovery_actions.RELEASES), *(choose(recovery_actions.ACTIONS) for _ in range(length))
        return History(features, (*steps, Step(recovery_actions.recover_fully)), seed)

    def with_previews(self, rng: Random) -> History:
        """Turn the feature on, and give it the first step and a third of the others."""
        without = () if "git" in self.features else (previews.push_branch, previews.delete_branch)

        def choose(weights: dict[Action, float]) -> Action:
            possible = [action for action in weights if action not in without]
            return rng.choices(possible, [weights[action] for action in possible])[0]

        def step(weights: dict[Action, float]) -> Step:
            fault = choose(actions.FAULTS) if rng.random() < 0.3 else None
            return Step(choose(weights), rng.randrange(100), fault)

        later = (step(previews.ACTIONS) if rng.random() < 1 / 3 else each for each in self.steps[1:])
        return replace(self, features=(*self.features, "previews"), steps=(step(previews.OPENING), *later))

    def play(self) -> Outcome:
        """The result is deterministic."""
        outcome = Outcome(self.seed, program="tests.sim.stacks")
        try:
            with tempfile.TemporaryDirectory() as directory, process.logged_errors_raised():
                self._play(outcome, StackCluster(self.seed, Path(directory)))
        except Exception as error:
            outcome.error = error
        return outcome

    def _play(self, outcome: Outcome, cluster: StackCluster) -> None:
        outcome.log, outcome.exercised = cluster.log, cluster.rules.exercised
        with ExitStack() as patches, asyncio.Runner(loop_factory=VirtualLoop) as runner:
            loop = runner.get_loop()
            team = Team(Terminal(cluster, loop), frozenset(self.features))
            for target, value in (TIMINGS | _fakes(team)).items():
                patches.enter_context(patch(target, value))
            cluster.server.checks += (
                team.read_notifications,
                team.previews.check_commit,
                team.data.check_commit,
                team.reach.note_commit,
                team.omissions.note_commit,
                team.recovery.check_commit,
            )
            cluster.outside.on_start += team.data.note_start, team.recovery.note_start
            if "known database" in self.features:
                cluster.outside.database_files = DatabaseFiles(engine="postgresql", version="17")
            if "quiet site" in self.features:
                cluster.outside.request_rate = 0.05  # a bad canary then lasts until its time is up
            if "large volumes" in self.features:
                cluster.outside.copy_seconds = LARGE_COPY
            patches.enter_context(patch.dict("os.environ", HOME=str(cluster.directory), COLUMNS="400"))
            team.record(f"features {sorted(self.features)}")
            loop.run_until_complete(cluster.start())
            for agent in cluster.agents.values():
                agent.on_table = team.reach.note_table
            browser = loop.create_task(team.views.browse())
            try:
                team.terminal.wait(2.0)
                actions.set_up(team)
                team.check()
                for step in self.steps:
                    _take(step, team, outcome.exercised)
                bring_back_rows(team, Random(self.seed))
            finally:
                outcome.commits, outcome.seconds = cluster.server.commits, loop.time()
                browser.cancel()
                loop.run_until_complete(cluster.stop())

    def shrink(self) -> History:
        """Return a history that violates the same rule, and no longer would without any one of its parts."""
        smallest, rule = self, _violated_rule(self)
        while smaller := next((h for h in smallest._reductions() if _violated_rule(h) == rule), None):
            smallest = smaller
        return smallest

    def _reductions(self) -> Iterator[History]:
        for part in ("steps", "features"):
            items = getattr(self, part)
            for size in sorted({len(items), len(items) // 2, len(items) // 4, 1} - {0}, reverse=True):
                for start in reversed(range(0, len(items), size)):
                    yield replace(self, **{part: items[:start] + items[start + size :]})
        for struck in filter(lambda step: step.fault, self.steps):
            yield replace(self, steps=tuple(replace(s, fault=None) if s is struck else s for s in self.steps))


def _choose_step(
    rng: Random, weights: dict[Action, float], struck_share: float, faults: dict[Action, float] = DISTURBANCES
) -> Step:
    action, fault = (rng.choices(list(table), list(table.values()))[0] for table in (weights, faults))
    seed, is_struck = rng.randrange(100), action in COMMANDS and rng.random() < struck_share
    answer = Random(f"{seed} {action.__name__}").choices(list(ANSWERS), list(ANSWERS.values()))[0]
    return Step(action, seed, fault if is_struck else None, answer)


def _violated_rule(history: History) -> str:
    return str(history.play().error).partition(":")[0]


def _take(step: Step, team: Team, exercised: set[str]) -> None:
    def act(action: Action) -> None:
        features = team.project.features if team.reports else ()
        if action(team, Random(step.seed)) is not False:
            exercised.update(pair(feature, action.__name__) for feature in features)

    def strike_in_phase(_: World, world: World) -> None:
        nonlocal is_armed
        if is_armed and recovery_actions.is_in_phase(world, step.phase):
            is_armed = False
            team.terminal.loop.call_later((0.0, 0.0, 0.3, 1.0, 3.05)[step.seed % 5], act, step.fault)

    team.answer, is_armed = step.answer, True
    team.disturbed, team.overlapped = step.fault is not None, step.fault in OVERLAPPING
    strikes_at = team.terminal.loop.time() + (0.02, 0.5, 1.5, 4.0, 12.0)[step.seed % 5]
    if team.overlapped:
        team.terminal.loop.call_at(strikes_at, team.terminal.overlap, partial(act, step.fault))
    elif step.fault is not None and step.phase:
        team.cluster.server.checks.append(strike_in_phase)
    elif step.fault is not None:
        team.terminal.loop.call_at(strikes_at, act, step.fault)
    act(step.action)
    is_armed = False
    if team.overlapped:
        team.terminal.wait(strikes_at + 0.1 - team.terminal.loop.time())
    team.check()
    team.disturbed = team.overlapped = False
    team.answer = Answer.ACCEPT


def _fakes(team: Team) -> dict[str, object]:
    random, numbers = Random(0), itertools.count()
    return process.fakes(team.terminal.loop, team.repository, team.cluster.client) | {
        "manager.bundles.storage.COLLECT_PERIOD": 30.0,  # within the time that a step settles
        "manager.releases.git.remote.opened": team.repository.opened,
        "manager.core.child_process.run": partial(_run_git_job, team),
        "manager.cluster.backup_handlers.prepare_destination": AsyncMock(return_value=True),
        "manager.notifications.delivery.identify": AsyncMock(return_value="JSON"),
        "manager.stacks.variables.SystemRandom": lambda: random,
        "cli.releases.run.has_input": lambda: False,
        "cli.releases.run.terminals": lambda: False,
        "cli.releases.run.RandomIds": lambda: team.cluster.ids,
        "node_agent.volumes.kept.RandomIds": lambda: SimpleNamespace(new_id=lambda: f"{next(numbers):04}"),
        "node_agent.volumes.kept.log": Mock(),
        "cli.compose.run.time": SimpleNamespace(monotonic=team.terminal.loop.time),
        "manager.users.passwords.digest": str.encode,
    }


async def _run_git_job(team: Team, command: list[str], *, input: bytes, **_: object) -> Finished:
    with running(own := Command()):
        result = await git_job.run(from_bytes(GitJob, input))
    if result.refused_risks and own.changed:
        team.cluster.fail(Violated(f"refusal: a held-back commit changes {sorted(own.changed)}"))
    return Finished(0, to_bytes(result), "")


def play(seed: int, steps: int = STEPS_PER_HISTORY) -> Outcome:
    return History.generate(seed, steps).play()
