"""Registry logins: normalizes the registry names that Docker's clients use, and checks credentials."""

import base64
import json
from collections.abc import Mapping

from pyswarm.errors import PermissionDenied, Unavailable
from pyswarm.images.references import HUB_DOMAIN, HUB_HOST, HUB_INDEX, insecure, normal_domain, serving_host
lazy from pyswarm.images.registry_http import Credentials, ErrorStatus, RegistryHost

HUB = f"https://{HUB_INDEX}/v1/"
"""The key of Docker Hub's credentials in Docker's configuration."""
HUB_DOMAINS = (HUB_DOMAIN, HUB_INDEX, HUB_HOST, "registry.hub.docker.com")
TIMEOUT = 20.0


def key(server: str) -> str:
    """Return the key in Docker's configuration for a registry as a user typed it."""
    host = domain(server)
    return HUB if not host or host in HUB_DOMAINS else host


def domain(server: str) -> str:
    """Return a registry's domain as it appears in image references. `server` is the registry's key in Docker's
    config.json.

    For example, `https://registry.example.com/v1/` becomes `registry.example.com`.
    """
    return normal_domain(server.removeprefix("https://").removeprefix("http://").partition("/")[0])


def header(login: Mapping[str, object]) -> str:
    """Return the X-Registry-Auth header with these fields."""
    return base64.urlsafe_b64encode(json.dumps(login).encode()).decode()


def check(server: str, username: str, password: str) -> None:
    """Check a login at the registry. Raises PermissionDenied or Unavailable."""
    host = serving_host(domain(key(server)))
    local = insecure(host, ())
    login = Credentials(username, password)
    registry = RegistryHost(host, login, unverified=local, local=local, timeout=TIMEOUT)
    try:
        registry.ask("GET", "/v2/", "", {})
    except ErrorStatus as error:
        response = error.response
        if response.status in (401, 403):
            raise PermissionDenied("unauthorized: incorrect username or password") from None
        raise Unavailable(
            f"{response.url} answered with status {response.status}: check that the address is that of a registry"
        ) from None
