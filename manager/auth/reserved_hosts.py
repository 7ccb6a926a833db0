"""Finds the hosts that the cluster's own settings trust. Does no I/O.

Such a host is reserved for administrators: a service that answers for the OpenID Connect provider, for example, gets
the client secret and decides who is an administrator."""

import re
from collections.abc import Iterable, Mapping

from manager.auth.reserved_secrets import is_open_to_operators
from manager.core.state import View
from pyswarm.errors import Conflict
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Service
from pyswarm.rules.domains.syntax import canonical_host
from pyswarm.specs import ClusterSpec

_HOST = re.compile(r"(?:(?:\w+:)?[\w+]+://|s3:)(?:[^/]*@)?([^/:?#]+)")
"""Matches the host of a URL, also in restic's forms `rest:https://HOST` and `s3:HOST/BUCKET`."""


def of_settings(settings: ClusterSpec) -> Mapping[str, str]:
    """Return each reserved host with the setting that names it."""
    sso, log_driver = settings.sso, settings.default_log_driver
    urls = {
        "acme.directory": [settings.acme.directory],
        "external_cas": [ca.url for ca in settings.external_cas],
        "backup.to": [settings.backup.to] if settings.backup else [],
        "default_log_driver": log_driver.options.values() if log_driver else [],
        "sso": [sso.provider.issuer, *sso.endpoints] if sso else [],
    }
    return {host: setting for setting, listed in urls.items() for host in _parse_hosts(listed)}


def _parse_hosts(urls: Iterable[str]) -> list[str]:
    return [canonical_host(match[1]) for url in urls if (match := _HOST.match(url))]


def served_by(view: View, service: Service | None) -> set[str]:
    """Return the reserved hosts that the service's domains name.

    A wildcard does not count: it often covers a host whose DNS record leads to another server."""
    hosts = {route.host for route in (service.routes if service else ())}
    return hosts and hosts & of_settings(view.settings).keys()


def setting_of_secret(view: View, secret_id: str) -> str:
    """Return the setting whose host is served with this secret, such as the provider's signing key, or ""."""
    hosts = (
        host for service in view.services_with_secret(secret_id) for host in sorted(served_by(view, service))
    )
    return next((of_settings(view.settings)[host] for host in hosts), "")


def check_new(view: View, before: ClusterSpec, after: ClusterSpec) -> None:
    """Raise Conflict if an operator may have taken a path on another stack's host before it becomes reserved."""
    for host in sorted(of_settings(after).keys() - of_settings(before).keys()):
        services = [
            service
            for service in view.services_at_host(host)
            if any(route.host == host for route in service.routes)
        ]
        is_shared = len({stack_of(service) or service.id for service in services}) > 1
        if is_shared and any(is_open_to_operators(view, service) for service in services):
            names = ", ".join(sorted({service.spec.name for service in services}))
            raise Conflict(
                f"the cluster cannot trust {host}, because the services {names} share it, and an operator may "
                "have added one: leave that host to one stack"
            )
