"""No commit to the store admits a stranger's request that was refused before, unless a user asked and was told.

The routing table of each node follows: it opens only what a commit has opened, and soon refuses what one has closed."""

import re
from collections import defaultdict
from collections.abc import Iterable
from ipaddress import ip_address, ip_network
from itertools import product

from pyswarm.objects import ProxyTable
from tests.sim.stacks.model import require

PATHS = ("/", "/admin", "/admin/hooks", "/api")
CLIENTS = ("192.0.2.1", "192.0.2.200", "203.0.113.1")

Answers = dict[tuple[str, str], bool]


def answer_requests(routes) -> Answers:
    """Return whether a stranger is admitted, by address and client. A request without a route is left out."""
    answers = {}
    for route, path, client in product(sorted(routes, key=lambda route: len(route.path)), PATHS, CLIENTS):
        if path.startswith(route.path):
            allowed = not route.allow or any(ip_address(client) in ip_network(net) for net in route.allow)
            is_open = path.startswith(route.open_paths) if route.sign_in else not route.basic_auth
            answers[route.host + path, client] = allowed and is_open and not route.allows_nobody
    return answers


def _select(answers: Answers, *, admitted: bool) -> set[tuple[str, str]]:
    return {request for request, admits in answers.items() if admits == admitted}


class ReachModel:
    def __init__(self, exercised: set[str]) -> None:
        self._exercised = exercised
        self._answers: Answers = {}
        self._served = defaultdict[str, Answers](dict)
        """The answers of each node's routing table."""
        self._closed = defaultdict[str, set](set)
        """For each node, the requests that its table has refused, and that no commit has admitted since."""
        self._leaks: list[str] = []
        self._opened: set[str] = set()
        self._announced: set[str] = set()
        self.commit_changes_domains = False
        """Only then does a notification stand for a request."""

    def note_commit(self, before, after) -> None:
        services = (service for service in after.services.values() if not service.pending_delete)
        answers = answer_requests(route for service in services for route in service.spec.domains)
        self._opened |= {
            key[0] for key, admits in answers.items() if admits and self._answers.get(key) is False
        }
        self._answers = answers
        for closed in self._closed.values():
            closed.difference_update(_select(answers, admitted=True))

    def note_table(self, node_id: str, table: ProxyTable) -> None:
        served = answer_requests(route for service in table.services for route in service.routes)
        if leaked := self._closed[node_id] & _select(served, admitted=True):
            self._leaks.append(f"{node_id} opens {min(leaked)} without a request")
        self._closed[node_id] |= _select(served, admitted=False) - _select(self._answers, admitted=True)
        self._served[node_id] = served

    def check_tables(self, connected_nodes: Iterable[str]) -> None:
        require("routing table", not self._leaks, "; ".join(self._leaks[:3]))
        refused = _select(self._answers, admitted=False)
        for node_id in connected_nodes:
            late = refused & _select(self._served[node_id], admitted=True)
            require("routing table", not late, f"{node_id} still admits {sorted(late)}")
            if self._closed[node_id]:
                self._exercised.add("reach: a routing table refuses a stranger")

    def hear(self, text: str) -> None:
        self._announced.update(
            re.findall(r"this change (?:makes|lets more visitors reach(?: the private)?) ([^\s:,]+)", text)
        )

    def check(self) -> None:
        for address in sorted(self._opened):
            require(
                "reach", address.startswith(tuple(self._announced)), f"{address} opened without a request"
            )
            self._exercised.add("reach: opened on request")
        self._opened, self._announced, self.commit_changes_domains = set(), set(), False
