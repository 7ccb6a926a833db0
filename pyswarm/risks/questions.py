"""Chooses the risks of a change that a terminal and the web UI ask about."""

from __future__ import annotations

from collections.abc import Iterable

from pyswarm.objects import Reason
from pyswarm.status.codes import Code

_ASKED = Code.SECOND_WRITER, Code.DOMAIN_OPENED, Code.GUARD_LOWERED, Code.GUARD_BYPASSED


def list_questions(risks: Iterable[Reason]) -> list[str]:
    return [risk.text for risk in risks if risk.code in _ASKED]
