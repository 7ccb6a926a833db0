"""The certificates and challenges that the nodes' proxies serve. Does no I/O."""

from manager.core.state import View
from manager.domains.certificates.pem import is_valid_for
from pyswarm.objects import Certificate, ProxyCertificate, ProxyChallenge
from pyswarm.rules.domains.syntax import wildcard_for
from pyswarm.transport import pki


def proxy_certificates(view: View) -> tuple[ProxyCertificate, ...]:
    """Return the certificates that routes need, with their keys still encrypted."""
    served = [record for record in view.all(Certificate) if record.chain and not record.unused]
    names = {record.id: [record.id] for record in served}
    for record in served:
        # HAProxy prefers an ECDSA wildcard to a host's RSA certificate, unless the wildcard excludes the host.
        may_be_rsa = record.issued_by is not None and record.issued_by.kind == "secret"
        if may_be_rsa and (wildcard := wildcard_for(record.id)) in names and wildcard != record.id:
            names[wildcard].append(f"!{record.id}")
    return tuple(
        ProxyCertificate(
            id=record.id,
            names=tuple(names[record.id]),
            chain=record.chain,
            key=record.key,
            managers_only=record.source.managers_only,
            covers_ui=covers_ui(view, record),
        )
        for record in served
    )


def covers_ui(view: View, record: Certificate) -> bool:
    """Return whether workers have this certificate of another host, and it is valid for the web UI's domain too."""
    host = view.settings.ui_domain
    if not host or record.id == host or record.unused or record.issued_by is None:
        return False
    if record.issued_by.kind != "secret":  # the cluster orders one name per certificate
        return record.id == wildcard_for(host)
    return is_valid_for(pki.load_certificates(record.chain.encode())[0], host)


def proxy_challenges(view: View) -> tuple[ProxyChallenge, ...]:
    """Return the HTTP-01 challenges of all open orders."""
    orders = (each.order for each in view.all(Certificate) if each.order is not None)
    return tuple(challenge for order in orders for challenge in order.challenges)
