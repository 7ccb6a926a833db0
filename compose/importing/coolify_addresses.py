"""Converts the SERVICE_URL_* and SERVICE_FQDN_* variables of a Coolify template to domains.

Each host name is one variable, DOMAIN_NAME, from which every deploy derives both the domain and the app's URLs."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from compose.importing.coolify_variables import ADDRESS, uses, variable_name
from compose.importing.document import Data, Document, pairs
from pyswarm.errors import Invalid
from pyswarm.rules.domains.syntax import canonical_host, is_plain_host

_HEADER_PORT = re.compile(r"^# port: *(\d{1,5})\b", re.MULTILINE)
_MIDDLEWARE = re.compile(r"^(coolify\.)?traefik\..*middlewares|^caddy.*auth", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class _Address:
    name: str
    port: int
    service: str = ""
    path: str = ""


def declares_address(key: str, value: object) -> bool:
    """Return whether an entry of `environment` asks Coolify for an address, instead of setting a value."""
    return bool(ADDRESS.fullmatch(key)) and (
        not value or bool(re.match(r"/|\$\{?SERVICE_(URL|FQDN)_", str(value)))
    )


def _parse(variable: str) -> _Address | None:
    match = ADDRESS.fullmatch(variable)
    return _Address(variable_name(match["name"]), int(match["port"] or 0)) if match else None


def _declared(document: Document) -> Iterator[_Address]:
    for name, service in document.services.items():
        for key, value in pairs(service.get("environment")).items():
            if declares_address(key, value) and (address := _parse(key)):
                path = value.rstrip("/") if str(value).startswith("/") else ""
                yield replace(address, service=name, path=path)


def _routes(document: Document, used: Sequence[_Address]) -> list[_Address]:
    """Return the addresses that lead to a service. A name's second port gets a name of its own, NAME_PORT."""
    addresses = list(_declared(document))
    names, routed = {address.name for address in addresses}, {address.service for address in addresses}
    for name, service in document.services.items():
        if name not in routed and (own := variable_name(name)) not in names:
            mentioned = (_parse(use.name) for use in uses(service.get("environment")))
            addresses += [
                replace(address, service=name) for address in mentioned if address and address.name == own
            ]
    ports = {
        (address.name, address.service): address.port
        for address in reversed([*addresses, *used])
        if address.port
    }
    routes: dict[tuple[str, str], _Address] = {}
    for address in addresses:
        port = address.port or ports.get((address.name, address.service)) or ports.get((address.name, ""), 0)
        first = routes.setdefault((address.name, address.path), replace(address, port=port))
        if address.port not in (0, first.port):
            name = f"{address.name}_{port}" if first.port else address.name
            routes[name, address.path] = replace(address, name=name)
    return list(routes.values())


class Addresses:
    """A template's addresses, with the host names from `--domain`. Raises Invalid for a wrong `--domain`."""

    def __init__(self, document: Document, domains: Sequence[str]) -> None:
        self._document = document
        used = [address for use in uses(document.data) if (address := _parse(use.name))]
        header = _HEADER_PORT.search(document.source.text)
        port = int(header[1]) if header else 0
        # The app's main address comes first: the one with the header's port, or else one that can take that port.
        self._routes = _routes(document, used)
        if port and self._routes:
            self._routes.sort(key=lambda route: (route.port != port, route.port != 0))
            self._routes[0] = replace(self._routes[0], port=self._routes[0].port or port)
        self._by_name: dict[str, _Address] = {}
        for name, address in (
            *((route.name, route) for route in sorted(self._routes, key=lambda route: len(route.path))),
            *((variable_name(route.service), route) for route in self._routes),
            *((address.name, address) for address in used),
        ):
            self._by_name.setdefault(name, address)
        self._hosts = _hosts(list(dict.fromkeys(address.name for address in self._by_name.values())), domains)

    def value(self, variable: str) -> str | None:
        """Return the text that replaces an address variable. It has no port, because the proxy listens on 443."""
        if not (wanted := _parse(variable)):
            return None
        address = self._by_name.get(f"{wanted.name}_{wanted.port}") or self._by_name.get(wanted.name)
        scheme = "https://" if variable.startswith("SERVICE_URL_") else ""
        return scheme + self._host(address.name) + address.path if address else None

    def add_domains(self) -> None:
        """Give each service its domains, and tell the user about every address."""
        for route in self._routes:
            self._add_domain(route)
        for address in self._by_name.values():
            if not address.service:
                self._document.not_converted(
                    f"SERVICE_URL_{address.name}",
                    f"no service declares this address: add {self._host(address.name)} to a service's domains",
                )

    def _add_domain(self, route: _Address) -> None:
        document, path = self._document, f"services.{route.service}"
        service = document.data["services"][route.service]
        labels = pairs(service.get("labels")) | pairs(pairs(service.get("deploy")).get("labels"))
        disabled = "traefik.enable" if str(labels.get("traefik.enable", True)).lower() != "true" else None
        if label := next(filter(_MIDDLEWARE.search, labels), disabled):
            document.not_converted(
                path,
                f"address {route.name} is not published, because {label} may restrict it: add the domain yourself",
            )
            return
        if service.get("network_mode") == "host":
            document.not_converted(
                path, f"address {route.name} is not published: the proxy cannot reach the host network"
            )
            return
        # Coolify removes the prefix for every app but Appwrite.
        strips = route.path != "" and "appwrite/" not in str(service.get("image"))
        domain: Data = {
            "host": self._host(route.name),
            "path": route.path,
            "port": route.port,
            "strip_prefix": strips,
        }
        document.add_domain(route.service, {key: value for key, value in domain.items() if value})
        if host := self._hosts.get(route.name):
            document.note(path, f"address {route.name} is https://{host}{route.path}")
        else:
            document.note(
                path, f"address {route.name} needs a host name: use --domain, or set DOMAIN_{route.name}"
            )

    def _host(self, name: str) -> str:
        fallback = f"-{self._hosts[name]}" if name in self._hosts else "?a host name such as app.example.com"
        return f"${{DOMAIN_{name}:{fallback}}}"


def _hosts(names: Sequence[str], domains: Sequence[str]) -> dict[str, str]:
    """Return the host of each address. A host without NAME= goes to the first, and its subdomains to the others."""
    hosts: dict[str, str] = {}
    for domain in domains if names else ():
        given, _, text = domain.rpartition("=")
        name, host = variable_name(given), canonical_host(text.removeprefix("https://").removesuffix("/"))
        if not is_plain_host(host):
            raise Invalid(f'domain "{domain}" is not a host name such as app.example.com')
        if name and name not in names:
            raise Invalid(f'the template has no address "{given}": it has {", ".join(names)}')
        if name in hosts:
            raise Invalid(
                f'domain "{domain}" is the second for its address: write NAME=HOST for {", ".join(names)}'
            )
        hosts[name] = host
    if main := hosts.pop("", None):
        return {name: f"{name.lower().replace('_', '-')}.{main}" for name in names} | {names[0]: main} | hosts
    return hosts
