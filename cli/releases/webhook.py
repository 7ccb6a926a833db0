"""Chooses the address that a git server sends its webhooks to. Does no I/O."""

from collections.abc import Sequence

from pyswarm.api import Domain
from pyswarm.plumbing import hostport
from pyswarm.rules.domains import descriptions
from pyswarm.specs import ClusterSpec

_FIX = "give the web UI a public domain with `pyswarm swarm update --ui-domain HOST`"
_UNTRUSTED = "will refuse the certificate from the cluster's own CA"


def webhook_origin(spec: ClusterSpec, node_address: str, domains: Sequence[Domain]) -> tuple[str, str]:
    """Return the start of the webhook's URL, and why a public git server could not use it, or ""."""
    if spec.ui_domain:
        warnings = (_domain_warning(domain) for domain in domains if domain.host == spec.ui_domain)
        return f"https://{spec.ui_domain}", next(warnings, "")
    host, _, port = (spec.ui_addr or ":PORT").rpartition(":")
    host = node_address if host in ("", "0.0.0.0", "[::]") else host.strip("[]")
    warning = "GitHub " + (
        f"will refuse the certificate unless it is for {host}" if spec.ui_cert else _UNTRUSTED
    )
    if _is_private(host):
        warning += f", and cannot reach the private address {host}"
    if not spec.ui_addr:
        warning = f"webhooks need the web UI, which is not served. With `--ui-addr :PORT`, {warning}"
    return f"https://{hostport.join(host, port)}", f"{warning}: {_FIX}"


def _domain_warning(domain: Domain) -> str:
    if domain.tls == "cluster":
        return f"GitHub {_UNTRUSTED}: {_FIX}"
    return "" if domain.state == "ready" else f"{domain.host}: {descriptions.problem(domain)}"


def _is_private(host: str) -> bool:
    address = hostport.parse_ip(host.strip("[]"))
    return address is not None and not address.is_global
