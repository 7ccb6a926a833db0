"""Computing CPU percentages from periodic usage reports."""

from cli.output.stats import CpuShares
from pyswarm.objects import ContainerStats


def report(at: float, seconds: float) -> ContainerStats:
    return ContainerStats(task_id="t", timestamp=at, cpu_nanos=int(seconds * 1e9))


def test_one_report_is_an_average_since_the_start() -> None:
    assert CpuShares().share(report(110.0, 5.0), 100.0) == 0.5


def test_later_reports_use_the_difference_and_a_repeated_report_changes_nothing() -> None:
    shares = CpuShares()
    shares.share(report(110.0, 5.0), 100.0)
    assert shares.share(report(115.0, 10.0), 100.0) == 1.0
    assert shares.share(report(115.0, 10.0), 100.0) == 1.0
    assert shares.share(report(116.0, 9.0), 100.0) == 0.0, (
        "the counter was reset because the container was replaced"
    )


def test_a_report_from_before_the_start_gives_zero() -> None:
    assert CpuShares().share(report(99.0, 5.0), 100.0) == 0.0
