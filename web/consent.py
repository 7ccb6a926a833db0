"""Gives the browser the leader's plan for a request's writes, and has it ask about their risks. See `static/api.js`."""

from collections.abc import Sequence
from contextlib import suppress

from aiohttp import web

from pyswarm.api import RisksResponse
from pyswarm.client import Client
from pyswarm.errors import PyswarmError, Unconfirmed
from pyswarm.objects import Reason
from pyswarm.status.risks import is_refusing, risk_id, risk_name
from pyswarm.status.wording import text_before_change
from pyswarm.transport.consent import Consent


class Question(Unconfirmed):
    """The browser must show these risks, and may then repeat its request with `accepted=ID` for each."""

    def __init__(self, risks: Sequence[Reason]) -> None:
        super().__init__("\n".join(risk.text for risk in risks))
        self.risks = describe_risks(risks)


def describe_risks(risks: Sequence[Reason]) -> list[dict[str, object]]:
    return [
        {
            "id": risk_id(risk),
            "name": risk_name(risk.code),
            "text": text_before_change(risk),
            "refuses": is_refusing(risk),
        }
        for risk in risks
    ]


def describe_plan(plan: RisksResponse) -> dict[str, object]:
    effects = [{"kind": effect.kind, "text": effect.text} for effect in plan.effects]
    return {"effects": effects, "risks": describe_risks(plan.risks)}


async def describe_question(client: Client, question: Question) -> dict[str, object]:
    """Return the risks that the request has not accepted, with the effects of the writes that have them."""
    plan = RisksResponse()
    with suppress(PyswarmError):  # the risks alone make the question
        plan = await client.plan(client.consent.reviewed if client.consent else ())
    return describe_plan(plan) | {"risks": question.risks}


def asks_for_plan(request: web.Request) -> bool:
    return "plan" in request.query  # whatever its value: a mistyped one must not make the change


def with_consent(client: Client, request: web.Request) -> Client:
    """Return a client whose writes raise Question for the risks that the request has not accepted.

    If the request asks for a plan, the client cannot write, and raises Planned instead."""

    def ask(risks: Sequence[Reason]) -> None:
        raise Question(risks)

    accepted = tuple(request.query.getall("accepted", []))
    # The risks that are left after the question need no consent, and a plan shows them.
    asking = client.with_consent(Consent(lambda _: None, ask, accepted, checks_first=True))
    return asking.planning() if asks_for_plan(request) else asking
