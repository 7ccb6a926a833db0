"""The certificates and challenges that the nodes' proxies serve. Does no I/O."""

from __future__ import annotations

from manager.state import View
from pyswarm.objects import Certificate, ProxyCertificate, ProxyChallenge


def proxy_certificates(view: View) -> tuple[ProxyCertificate, ...]:
    """Return the certificates that routes need, with their keys still encrypted."""
    return tuple(
        ProxyCertificate(id=each.id, names=(each.id,), chain=each.chain, key=each.key)
        for each in view.all(Certificate)
        if each.chain and not each.unused
    )


def proxy_challenges(view: View) -> tuple[ProxyChallenge, ...]:
    """Return the HTTP-01 challenges of all open orders."""
    orders = (each.order for each in view.all(Certificate) if each.order is not None)
    return tuple(challenge for order in orders for challenge in order.challenges)
