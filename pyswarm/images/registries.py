"""Registries: how docker's files and headers name them and their logins, and whether one knows a user."""

from __future__ import annotations

import base64
import json
import urllib.error
from collections.abc import Mapping

from pyswarm.errors import PermissionDenied, Unavailable
from pyswarm.images.references import HUB_DOMAIN, HUB_HOST, HUB_INDEX, insecure, normal_domain, serving_host
from pyswarm.images.registry_http import Credentials, RegistryHost

HUB = f"https://{HUB_INDEX}/v1/"
"""The key under which docker keeps Docker Hub's credentials."""
HUB_DOMAINS = (HUB_DOMAIN, HUB_INDEX, HUB_HOST, "registry.hub.docker.com")
TIMEOUT = 20.0


def key(server: str) -> str:
    """How docker's file names a registry that a person typed."""
    host = domain(server)
    return HUB if not host or host in HUB_DOMAINS else host


def domain(server: str) -> str:
    """How references to images name a registry that docker's file has a key for."""
    return normal_domain(server.removeprefix("https://").removeprefix("http://").partition("/")[0])


def header(login: Mapping[str, object]) -> str:
    """The value of X-Registry-Auth with these fields."""
    return base64.urlsafe_b64encode(json.dumps(login).encode()).decode()


def check(server: str, username: str, password: str) -> None:
    """Ask the registry whether it knows the user. Raises PermissionDenied, Unavailable."""
    host = serving_host(domain(key(server)))
    local = insecure(host, ())
    login = Credentials(username, password)
    registry = RegistryHost(host, login, unverified=local, local=local, timeout=TIMEOUT)
    try:
        registry.ask("GET", "/v2/", "", {})
    except urllib.error.HTTPError as error:
        with error:
            if error.code in (401, 403):
                raise PermissionDenied("unauthorized: incorrect username or password") from None
            raise Unavailable(f"{error.url} answered with status {error.code}: is it a registry?") from None
