"""Prints the results of a run."""

from collections.abc import Iterator, Sequence

from tests.routines.playing import SERVERS, Result

_HEADER = (
    "ROUTINE",
    "TOOK",
    "APP",
    "FAILED PAGES",
    "FAILED WRITES",
    "LONGEST OUTAGE",
    "LOST WRITES",
    "NEEDLESS RESTARTS",
    "WARNINGS",
)


def show(results: Sequence[Result], not_run: int) -> None:
    rows = [_HEADER, *(row for result in results for row in _rows(result))]
    print(f"\n{table(rows)}\n")
    for result in results:
        for line in _details(result):
            print(line)
    print(_summary(results, not_run), flush=True)


def table(rows: Sequence[Sequence[str]]) -> str:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("  ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in rows)


def _rows(result: Result) -> Iterator[tuple[str, ...]]:
    routine = (result.routine.name, f"{result.seconds:.0f} s")
    for app, cost in result.costs.items():
        if cost.traffic:
            failed = [f"{len(traffic.errors)} of {len(traffic.visits)}" for traffic in cost.traffic]
            visitors = [*failed, f"{cost.outage:.1f} s", str(len(cost.lost_writes))]
        elif cost.warnings or app != SERVERS:
            visitors = ["-"] * 4
        else:
            continue
        yield (*routine, app, *visitors, str(cost.needless_restarts.total()), str(len(cost.warnings)))
        routine = ("", "")


def _details(result: Result) -> Iterator[str]:
    """Yield the warnings that the routine printed, and its faults."""
    name = result.routine.name
    for app, cost in result.costs.items():
        for warning in cost.warnings:
            yield f"{name}, {app}: {warning}"
    for problem in result.problems:
        yield f"FAILED {name}: {problem}"


def _summary(results: Sequence[Result], not_run: int) -> str:
    failed = sum(1 for result in results if result.problems)
    minutes = sum(result.seconds for result in results) / 60
    return f"Routines: {len(results) - failed} passed, {failed} failed, {not_run} not run, in {minutes:.1f} minutes"
