"""No commit to the store admits a stranger's request that was refused before, unless a user asked and was told."""

from __future__ import annotations

import re
from ipaddress import ip_address, ip_network
from itertools import product

from tests.sim.stacks.model import require

PATHS = ("/", "/admin", "/admin/hooks", "/api")
CLIENTS = ("192.0.2.1", "192.0.2.200", "203.0.113.1")


def answer_requests(routes) -> dict[tuple[str, str], bool]:
    """Return whether a stranger is admitted, by address and client. A request without a route is left out."""
    answers = {}
    for route, path, client in product(sorted(routes, key=lambda route: len(route.path)), PATHS, CLIENTS):
        if path.startswith(route.path):
            allowed = not route.allow or any(ip_address(client) in ip_network(net) for net in route.allow)
            is_open = path.startswith(route.open_paths) if route.sign_in else not route.basic_auth
            answers[route.host + path, client] = allowed and is_open
    return answers


class ReachModel:
    def __init__(self, exercised: set[str]) -> None:
        self._exercised = exercised
        self._answers: dict[tuple[str, str], bool] = {}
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

    def hear(self, text: str) -> None:
        self._announced.update(
            re.findall(r"this change (?:makes|lets more visitors reach the private) ([^\s:]+)", text)
        )

    def check(self) -> None:
        for address in sorted(self._opened):
            require(
                "reach", address.startswith(tuple(self._announced)), f"{address} opened without a request"
            )
            self._exercised.add("reach: opened on request")
        self._opened, self._announced, self.commit_changes_domains = set(), set(), False
