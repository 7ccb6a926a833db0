"""Checks a change of the web UI's domain, and creates the credentials for the proxies' connections to the managers."""

from collections.abc import Callable
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.domains.changes import check_ui_domain
from pyswarm.errors import Conflict
from pyswarm.objects import Cluster, UiLink
from pyswarm.transport import pki


def with_ui_link(
    tx: Transaction, cluster: Cluster, host: str | None, seal: Callable[[bytes], bytes]
) -> Cluster:
    """Return the cluster with new credentials if `host` is a new domain. Raises Conflict if it cannot be served."""
    if not host:
        return replace(cluster, ui_link=None)
    if host == cluster.spec.ui_domain and cluster.ui_link is not None:
        return cluster
    _check(tx.view, host)
    return replace(cluster, ui_link=new_link(cluster.id, tx.now, seal))


def new_link(cluster_id: str, now: float, seal: Callable[[bytes], bytes]) -> UiLink:
    root = pki.create_root(now, "pyswarm web UI link")

    def credentials(role: pki.Role) -> bytes:
        pair = pki.issue(root, pki.Subject("web-ui", role, cluster_id, ()), now, pki.ROOT_LIFE)
        return seal(pair.cert + pair.key)

    return UiLink(root=root.cert.decode(), manager=credentials("manager"), proxy=credentials("client"))


def _check(view: View, host: str) -> None:
    for service in view.services():
        if service.pending_delete:
            continue
        check_ui_domain(host, service.spec)
        updating = service.update_status is not None and service.update_status.state == "updating"
        previous = service.previous_spec.domains if updating and service.previous_spec else ()
        if any(route.host == host for route in previous):
            raise Conflict(
                f"service {service.spec.name} gets {host} back if its update is rolled back: wait until it ends"
            )
