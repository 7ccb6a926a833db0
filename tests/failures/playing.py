"""Causes and repairs failures, while a thread keeps reading `status` and the channel."""

import re
import threading
import time
import traceback
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

from tests.e2e.cluster import until
from tests.failures import judge, status
from tests.failures.evidence import Evidence, Reading, Visits
from tests.failures.promises import Promise
from tests.failures.stage import CHANNEL
from tests.failures.trials import Failure, Trial, assign
from tests.routines.lab import DEADLINE, Lab
from tests.routines.shells import Team

_PAUSE = 2.0
"""Seconds between two readings of `status`."""
_CLEARING = 180
"""Seconds after a repair within which all three views must be well."""
_GOOD_NEWS = re.compile(r"revision \d+ is live")


@dataclass(frozen=True)
class Result:
    failure: Failure
    evidence: Evidence | None
    """None if the failure could not be caused or repaired. The lab is then of no use to later ones."""
    verdict: judge.Verdict | None
    problems: Sequence[str]


class Watch:
    """Collects the evidence of the open trials."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._trials: list[Trial] = []
        self._shown: set[str] = set()

    @contextmanager
    def running(self) -> Iterator[None]:
        ended = threading.Event()
        with ThreadPoolExecutor() as pool:
            reader = pool.submit(self._read_until, ended)
            try:
                yield
            finally:
                ended.set()
                reader.result()

    def open(self, failure: Failure) -> Trial:
        self._trials.append(trial := Trial(failure, began_at=time.time()))
        return trial

    def close(self, trial: Trial) -> None:
        self._trials.remove(trial)

    def evidence(self, trial: Trial, caused_at: float, repaired_at: float) -> Evidence:
        visits = {}
        for app in self._lab.apps:
            if trial.failure.is_about(app.name):
                pages, writes = (
                    [visit for visit in visitor.visits if visit.started > trial.began_at]
                    for visitor in app.visitors
                )
                visits[app.name] = Visits(pages, writes)
        return Evidence(caused_at, repaired_at, visits, trial.readings[:], trial.mails[:])

    def _read_until(self, ended: threading.Event) -> None:
        while not ended.wait(_PAUSE):
            output = self._lab.laptop.attempt_silently(status.COMMAND)
            reading = Reading(time.time(), status.parse_findings(output.code, output.text))
            self._print_changes(reading)
            if trials := self._trials[:]:  # otherwise the mails wait for the next trial
                mails = self._lab.mailboxes.take(CHANNEL)
                assign(trials, reading, [mail for mail in mails if not _GOOD_NEWS.search(mail.subject)])

    def _print_changes(self, reading: Reading) -> None:
        shown = {str(finding) for finding in reading.findings}
        if shown != self._shown:
            print(f"status at {time.strftime('%X')}: {'; '.join(sorted(shown)) or 'healthy'}", flush=True)
        self._shown = shown


@dataclass(frozen=True)
class _Repaired:
    trial: Trial
    team: Team
    promise: Promise
    caused_at: float
    repaired_at: float


def play(lab: Lab, failures: Sequence[Failure]) -> list[Result]:
    """Return the results in the order of the failures. They end early if the lab does not recover from one."""
    watch = Watch(lab)
    results: dict[Failure, Future[Result]] = {}
    with watch.running(), ThreadPoolExecutor() as pool:
        for failure in failures:
            for earlier, result in results.items():
                if not failure.may_follow(earlier):
                    result.result()
            try:
                repaired = _cause_and_repair(lab, watch, failure)
            except Exception:
                broken = Result(failure, None, None, [traceback.format_exc()])
                lab.laptop.attempt("pyswarm status; pyswarm why")
                return [*(result.result() for result in results.values()), broken]
            results[failure] = pool.submit(_judge_once_clear, watch, repaired)
        return [result.result() for result in results.values()]


def _cause_and_repair(lab: Lab, watch: Watch, failure: Failure) -> _Repaired:
    """Return once visitors are served again."""
    print(f"\n== {failure.name} at {time.strftime('%X')}", flush=True)
    team, trial = Team(lab), watch.open(failure)
    with failure.cause(team) as promise:
        caused_at = time.time()

        def time_to_repair() -> float | None:
            now = time.time()
            return now if judge.may_repair(promise, watch.evidence(trial, caused_at, now)) else None

        repaired_at = until(time_to_repair, "the failure can be judged", promise.channel_seconds + DEADLINE)
        print(f"== repairing {failure.name} at {time.strftime('%X')}", flush=True)
    until(
        lambda: watch.evidence(trial, caused_at, repaired_at).is_served_again(),
        "visitors are served again",
        _CLEARING,
    )
    return _Repaired(trial, team, promise, caused_at, repaired_at)


def _judge_once_clear(watch: Watch, repaired: _Repaired) -> Result:
    trial, promise, team = repaired.trial, repaired.promise, repaired.team
    while True:
        evidence = watch.evidence(trial, repaired.caused_at, repaired.repaired_at)
        if judge.is_clear(promise, evidence) or time.time() > repaired.repaired_at + _CLEARING:
            break
        time.sleep(0.5)
    watch.close(trial)

    verdict = judge.judge(promise, evidence)
    failed_steps = [step for shell in (team, *team.projects) for step in shell.failed_steps]
    problems = [*failed_steps, *verdict.faults, *(f"false alarm: {text}" for text in trial.strays)]
    print(f"== {trial.failure.name} is judged at {time.strftime('%X')}", flush=True)
    for problem in problems:
        print(f"FAILED {trial.failure.name}: {problem}", flush=True)
    return Result(trial.failure, evidence, verdict, problems)
