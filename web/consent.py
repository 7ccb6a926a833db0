"""Has the browser ask about the risks that the leader finds in a request's writes. See `static/api.js`."""

from __future__ import annotations

from collections.abc import Sequence

from aiohttp import web

from pyswarm.client import Client
from pyswarm.errors import Unconfirmed
from pyswarm.objects import Reason
from pyswarm.status.risks import risk_id
from pyswarm.transport.consent import Consent


class Question(Unconfirmed):
    """The browser must show these risks, and may then repeat its request with `accepted=ID` for each."""

    def __init__(self, risks: Sequence[Reason]) -> None:
        super().__init__("\n".join(risk.text for risk in risks))
        self.risks = describe_risks(risks)


def describe_risks(risks: Sequence[Reason]) -> list[dict[str, str]]:
    return [{"id": risk_id(risk), "text": risk.text} for risk in risks]


def with_consent(client: Client, request: web.Request) -> Client:
    """Return a client whose writes raise Question for the risks that the request has not accepted."""

    def ask(risks: Sequence[Reason]) -> None:
        raise Question(risks)

    accepted = tuple(request.query.getall("accepted", []))
    # The risks that are left after the question need no consent, and a plan shows them.
    return client.with_consent(Consent(lambda _: None, ask, accepted, checks_first=True))
