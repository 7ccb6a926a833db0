"""Converts a service's `x-pyswarm.domains` to routes, and back."""

from collections.abc import Callable, Iterator
from dataclasses import fields
from typing import Literal, cast

from compose import model
from pyswarm.rules.domains.syntax import open_path, redirect_url, split_address
from pyswarm.rules.tasks.route_ports import first_http
from pyswarm.specs import EVERYONE, NO_CHECK, Route, TlsMode


def secrets_of(service: model.Service) -> Iterator[tuple[int, str, str]]:
    """Yield each secret that the service's `x-pyswarm.domains` refer to.

    Each item is (index of the domain, attribute, name of the secret in the Compose file). The attribute is
    `certificate`, `key` or `basic_auth`.
    """
    for index, domain in enumerate(service.pyswarm.domains if service.pyswarm is not None else ()):
        named = {"certificate": domain.certificate, "key": domain.key, "basic_auth": domain.basic_auth}
        yield from (
            (index, attribute, key) for attribute, key in named.items() if key and isinstance(key, str)
        )


def route(domain: model.Domain, service: model.Service, secret_name: Callable[[str], str]) -> Route:
    """Convert one entry of `x-pyswarm.domains` to a route.

    `secret_name` maps a secret's key in the Compose file to its name in the cluster.
    """
    host, path = split_address(domain.host, domain.path)
    return (
        Route(
            host=host,
            path=path,
            port=domain.port or exposed_port(service),
            # Validated against the schema's enum.
            protocol=cast(Literal["http", "https", "h2c"], domain.protocol or "http"),
            strip_prefix=domain.strip_prefix,
            redirect=redirect_url(domain.redirect),
            # Validated against the schema's enum.
            tls=cast(TlsMode, domain.tls or ("secret" if domain.certificate else "auto")),
            https_redirect=domain.https_redirect,
            certificate=domain.certificate,
            key=domain.key,
            max_body_size=domain.max_body_size,
            timeout=domain.timeout,
            request_headers=domain.request_headers,
            response_headers=domain.response_headers,
            take_from=domain.take_from,
            sticky=domain.sticky,
            basic_auth=domain.basic_auth if isinstance(domain.basic_auth, str) else "",
            allow=tuple(domain.allow or ()),
            ended=list_ended_guards(domain),
            compress=domain.compress,
            rate_limit=domain.rate_limit,
            check=domain.check,
            reuse_connections=domain.reuse_connections,
            open_paths=tuple(map(open_path, domain.open_paths)),
        )
        .with_secrets(secret_name)
        .with_sign_in(domain.sign_in or ())
    )


def list_ended_guards(written: model.Domain | model.Previews) -> tuple[str, ...]:
    """Return the guards that the files turn off explicitly. The loader has read `sign_in: false` as `[]`."""
    is_ended = {
        "allow": written.allow == [],
        "basic_auth": written.basic_auth is False,
        "sign_in": written.sign_in == [],
    }
    return tuple(guard for guard, ended in is_ended.items() if ended)


def exposed_port(service: model.Service) -> int:
    """Return the first single TCP port under `expose` that may serve HTTP, or 0."""
    ports = (entry.removesuffix("/tcp") for entry in service.expose)
    return first_http(int(port) for port in ports if port.isdecimal())


def entry_of(route: Route) -> dict[str, object]:
    """Return the route's options that differ from the defaults. Compose names them as `Route` does."""
    written = {
        "timeout": f"{route.timeout}s",
        "sign_in": route.sign_in == (EVERYONE,) or list(route.sign_in),
        "basic_auth": route.passwords,
        "check": False if route.check == NO_CHECK else route.check,
        **{name: list(getattr(route, name)) for name in ("allow", "open_paths")},
        **{name: dict(getattr(route, name)) for name in ("request_headers", "response_headers")},
    }
    default, names = Route(host=""), (field.name for field in fields(route))
    changed = (name for name in names if name != "ended" and getattr(route, name) != getattr(default, name))
    entry: dict[str, object] = {
        name: value for name in changed if (value := written.get(name, getattr(route, name))) != ""
    }
    return entry | {guard: [] if guard == "allow" else False for guard in route.ended if guard not in entry}
