"""Adds up what all proxies report about a task's last requests, and says what these show."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from pyswarm.objects import ProxyReport
from pyswarm.plumbing.grouping import group_by

NEARLY_ALL = 0.85
"""The share of failed requests at which a task does not serve, as in Envoy's outlier detection."""
MIN_REQUESTS = 5
"""The fewest requests from which a share is concluded."""
MANY, MIN_ERRORS = 0.25, 3
"""The share and the number of errors that confirm a failed check. Static files still work when every page fails."""
SEVERAL_PAGES = 3


@dataclass(frozen=True, slots=True)
class Requests:
    """The last requests for one route. Those that are neither `answered` nor `errors` still wait for a response."""

    total: int = 0
    answered: int = 0
    errors: int = 0
    failing_pages: int = 0
    lost_pages: int = 0

    @property
    def unanswered(self) -> int:
        return self.total - self.answered

    @property
    def are_served(self) -> bool:
        return self.answered > self.unanswered and not self.lose_several_pages

    @property
    def are_suspicious(self) -> bool:
        """Whether they are a reason to check the task."""
        return self.unanswered > self.answered or self.many_fail

    @property
    def many_fail(self) -> bool:
        return self.errors >= max(MIN_ERRORS, MANY * self.total)

    @property
    def lose_several_pages(self) -> bool:
        return self.many_fail and self.lost_pages >= SEVERAL_PAGES

    @property
    def is_more_than_a_broken_page(self) -> bool:
        """Whether the errors are on several pages, or on one that has worked."""
        return self.failing_pages >= SEVERAL_PAGES or self.lost_pages > 0

    @property
    def nearly_all_fail(self) -> bool:
        return self.total >= MIN_REQUESTS and self.errors >= NEARLY_ALL * self.total

    @property
    def nearly_all_fail_or_wait(self) -> bool:
        return self.total > 0 and self.unanswered >= NEARLY_ALL * self.total

    @property
    def percent_unanswered(self) -> int:
        return round(100 * self.unanswered / self.total)


class RecentRequests:
    """The proxies' latest reports, indexed by task and route."""

    def __init__(self, reports: Iterable[ProxyReport]) -> None:
        counts = (count for report in reports for count in report.recent)
        self._counts = group_by(counts, lambda count: (count.task_id, count.address))

    def of(self, task_ids: Collection[str], address: str) -> Requests:
        counts = [count for task_id in task_ids for count in self._counts.get((task_id, address), ())]
        answered, errors = sum(count.answered for count in counts), sum(count.errors for count in counts)
        return Requests(
            # A response may belong to a request from before the counted ones.
            total=max(sum(count.requests for count in counts), answered + errors),
            answered=answered,
            errors=errors,
            failing_pages=max((count.failing_pages for count in counts), default=0),
            lost_pages=max((count.lost_pages for count in counts), default=0),
        )
