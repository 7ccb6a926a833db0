"""Prints the results of a run."""

from collections.abc import Sequence

from tests.failures.playing import Result
from tests.routines.report import table

_HEADER = ("FAILURE", "VISITORS", "STATUS", "CHANNEL", "CAUSE NAMED", "CLEAR", "RESULT")


def show(results: Sequence[Result], not_run: int, seconds: float) -> None:
    print(f"\n{table([_HEADER, *map(_row, results)])}\n")
    for result in results:
        for problem in result.problems:
            print(f"FAILED {result.failure.name}: {problem}")
    failed = sum(1 for result in results if result.problems)
    counts = f"{len(results) - failed} passed, {failed} failed, {not_run} not run"
    print(f"Failures: {counts}, in {seconds / 60:.1f} minutes", flush=True)


def _row(result: Result) -> tuple[str, ...]:
    verdict, evidence = result.verdict, result.evidence
    if verdict is None or evidence is None:
        return (result.failure.name, *["-"] * 5, "FAILED")
    requests = sum(len(visits.pages) + len(visits.writes) for visits in evidence.visits.values())
    return (
        result.failure.name,
        f"{verdict.effect}, {len(evidence.failed_visits())} of {requests} failed",
        _seconds(verdict.until_status),
        _seconds(verdict.until_channel),
        verdict.cause or "-",
        _seconds(verdict.until_clear),
        "FAILED" if result.problems else "ok",
    )


def _seconds(seconds: float | None) -> str:
    return "-" if seconds is None else f"{seconds:.0f} s"
