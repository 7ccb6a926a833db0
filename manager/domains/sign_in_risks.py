"""Finds what breaks when the web UI, through which visitors sign in, gets another domain or none."""

from __future__ import annotations

from collections.abc import Iterator

from manager.core.staged import Staged
from manager.domains.routing.previews import read_routed_specs
from pyswarm.objects import Cluster, Reason
from pyswarm.rules.domains.sign_in import CALLBACK_PATH
from pyswarm.status.risks import RiskCode, new_risk


def find_broken_sign_ins(staged: Staged) -> Iterator[Reason]:
    for before, after in staged.updated(Cluster):
        host = after.spec.ui_domain or ""
        if not before.spec.ui_domain or before.spec.ui_domain == host:
            continue
        routes = (route for spec in read_routed_specs(staged.view).values() for route in spec.domains)
        if private := ", ".join(sorted({route.address for route in routes if route.sign_in})):
            effect = "everyone must sign in again at" if host else "nobody will be able to open"
            yield new_risk(RiskCode.SIGN_INS_END, f"{effect} {private}", host=host, addresses=private)
        if after.spec.sso:
            remedy = (
                f"you register https://{host}{CALLBACK_PATH} there"
                if host
                else "the web UI has a domain again"
            )
            text = f"nobody can sign in through the provider until {remedy}"
            yield new_risk(RiskCode.PROVIDER_CALLBACK_CHANGES, text, host=host)
