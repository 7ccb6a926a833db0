"""Times a row of `everyday.py` beside its baseline, and formats the results."""

import contextlib
import resource
import statistics
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from benchmarks.everyday_cluster import Site
from benchmarks.rounds import in_turn
from benchmarks.task import cpu_seconds

SAMPLE_SECONDS = 0.1
"""A quicker call is repeated for this long, because the kernel reports other processes' CPU time in ticks."""
ROW_SECONDS = 5.0
"""A row starts no further round once its calls have taken this long."""
NOISE = 1.2
"""The factor by which a row may outgrow its work before it is marked."""


@dataclass(frozen=True, slots=True)
class Call:
    """Something to time. Only `run` is on the clock."""

    title: str
    run: Callable[[Site], Any]
    check: Callable[[Site, Any], object] = lambda _site, _answer: None
    """Raises if the answer of `run` is incomplete or wrong."""
    prepare: Callable[[Site], object] | None = None
    """Precedes each `run`."""
    on_peer: bool = False
    times: Callable[[Site], float] = lambda _: 1
    """The factor for the cost of a `run` that does only a sample of the work."""


class Row(NamedTuple):
    call: Call
    baseline: Call
    grows: bool = True
    """Whether the work grows with the cluster."""


class Cost(NamedTuple):
    wall: float
    cpu: float

    def over(self, other: Cost) -> Cost:
        return Cost(self.wall / other.wall, self.cpu / other.cpu)


class Result(NamedTuple):
    seconds: Cost
    ratio: Cost


def measure(site: Site, row: Row, rounds: int) -> Result:
    """Return the medians of alternating rounds. The first round only warms up, unless it is the only one."""
    calls = {"ours": row.call, "baseline": row.baseline}
    pids = {side: site.processes(of_peer=call.on_peer) for side, call in calls.items()}
    results: list[Result] = []
    spent = 0.0
    while len(results) <= rounds and spent < ROW_SECONDS:
        costs = {side: _sample(site, calls[side], pids[side]) for side in in_turn(calls, len(results))}
        results.append(Result(costs["ours"], costs["ours"].over(costs["baseline"])))
        spent += sum(cost.wall for cost in costs.values())
    return Result(*(_median(column) for column in zip(*(results[1:] or results), strict=True)))


def _median(costs: Sequence[Cost]) -> Cost:
    return Cost(*map(statistics.median, zip(*costs, strict=True)))


def _sample(site: Site, call: Call, pids: Sequence[int]) -> Cost:
    if call.prepare:
        call.prepare(site)
    daemons, clients, start = dict(_cpu_of(pids)), _own_cpu(), time.perf_counter()
    answer, count = call.run(site), 1
    while not call.prepare and time.perf_counter() - start < SAMPLE_SECONDS:
        answer, count = call.run(site), count + 1
    wall, cpu = time.perf_counter() - start, _own_cpu() - clients
    cpu += sum(seconds - daemons[pid] for pid, seconds in _cpu_of(list(daemons)))
    call.check(site, answer)
    factor = call.times(site) / count
    return Cost(wall * factor, cpu * factor)


def _own_cpu() -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def _cpu_of(pids: Sequence[int]) -> Iterator[tuple[int, float]]:
    for pid in pids:
        with contextlib.suppress(OSError):  # it has exited
            yield pid, cpu_seconds([pid], children=True)


def table(rows: Sequence[Row], results: Mapping[float, Mapping[Row, Result]]) -> str:
    """Format each size's results as Markdown. A row without a result has failed."""
    sizes = list(results)
    header = [
        "Row",
        "Baseline",
        *(f"{title} at {size:g}x" for size in sizes for title in ("Seconds", "Ratio")),
    ]
    lines = [header + ["Growth", "Of the work"] * (len(sizes) > 1)]
    lines.append(["---"] * len(lines[0]))
    for row in rows:
        found = [results[size].get(row) for size in sizes]
        cells = [row.call.title, row.baseline.title]
        for result in found:
            cells += [_number(result.seconds.wall), _both(result.ratio)] if result else ["failed", ""]
        if len(sizes) > 1:
            work = sizes[-1] / sizes[0] if row.grows else 1
            cells += [_growth(found[0], found[-1], work), f"{work:g}"]
        lines.append(cells)
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)


def _growth(small: Result | None, large: Result | None, work: float) -> str:
    if not (small and large):
        return ""
    growth = large.seconds.over(small.seconds)
    return f"**{_both(growth)}**" if min(growth) > work * NOISE else _both(growth)


def _both(cost: Cost) -> str:
    return f"{_number(cost.wall)} ({_number(cost.cpu)})"


def _number(value: float) -> str:
    return f"{value:.0f}" if value >= 9.95 else f"{value:#.2g}"
