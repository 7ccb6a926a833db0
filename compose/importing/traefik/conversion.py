"""Replaces a document's Traefik labels with domains, and reports the routers that are left out."""

from __future__ import annotations

import re
from collections.abc import Mapping
from copy import deepcopy
from itertools import islice

from compose.importing.document import Data, Document, as_list, pairs
from compose.importing.traefik.entry_points import ReadFile, entry_points, static_settings
from compose.importing.traefik.removal import remove_traefik
from compose.importing.traefik.routers import Candidate, Routers
from compose.importing.traefik.selection import select
from compose.importing.traefik.settings import (
    Settings,
    Unconvertible,
    canonical,
    has_variable,
    is_on,
    is_true,
    read_labels,
    sections,
)
from pyswarm.errors import Invalid
from pyswarm.risks.traefik_labels import is_traefik
from pyswarm.validation.domains import basic_auth_users

MAX_CANDIDATES, MAX_LABELS = 400, 2000
"""Limits on the work, as each candidate is compared with every other."""
_UNDERSTOOD = re.compile(
    r"traefik\.(enable$|constraint|docker\.|swarm\.|http\.(routers|services|middlewares)\.)"
)


def convert_traefik(document: Document, read_file: ReadFile) -> None:
    """Convert the labels. If no router becomes a domain, the document only gets notes."""
    labels = {
        name: read_labels(service.get("labels")) | read_labels(pairs(service.get("deploy")).get("labels"))
        for name, service in document.services.items()
    }
    if not any(key.startswith("traefik.") for settings in labels.values() for key in settings):
        return
    proxies = [name for name, service in document.services.items() if _runs_traefik(name, service)]
    try:
        candidates = _read_candidates(document, proxies, labels, read_file)
    except Unconvertible as error:
        document.not_converted(
            "services", f"no Traefik router is published, as its restrictions are unknown: {error}"
        )
        return
    published = select(candidates)
    for candidate in candidates:
        if candidate.problem and not candidate.upgrades:
            address = candidate.match.host + candidate.address[1] or "any host"
            _report(document, candidate, f"({address}) is not published: {candidate.problem}")
    for candidate in published:
        _add_domain(document, candidate)
    if published:
        remove_traefik(document, next(iter(proxies), None), labels)
        if not proxies:
            document.note(
                "services",
                "Traefik is not in this file: if its entry points or a firewall restricted access, "
                "add `allow` or `basic_auth` to the domains before you deploy",
            )


def _runs_traefik(name: str, service: Data) -> bool:
    return name == "traefik" or is_traefik(
        str(service.get("image")), map(str, as_list(service.get("command")))
    )


def _read_candidates(
    document: Document, proxies: list[str], labels: Mapping[str, Settings], read_file: ReadFile
) -> list[Candidate]:
    if sum(map(len, labels.values())) > MAX_LABELS:
        raise Unconvertible(f"the file has more than {MAX_LABELS} labels")
    if len(proxies) > 1:
        raise Unconvertible(f"both {proxies[0]} and {proxies[1]} run Traefik")
    services = document.services
    traefik = services[proxies[0]] if proxies else None
    static = {} if traefik is None else static_settings(document, traefik, read_file)
    if is_on(static, "providers.file"):
        document.not_converted(
            f"services.{proxies[0]}",
            "the file provider's routers and TLS options: check them for restrictions before you deploy",
        )
    providers = sections(static, "providers.")
    provider = providers.get("docker", {}) | providers.get("swarm", {})
    default = {"traefik.enable": provider.get("exposedbydefault", "true")}
    enabled = {
        name: settings
        for name, settings in labels.items()
        if is_on(default | dict(settings), "traefik.enable")
    }
    for name, settings in enabled.items():
        _report_other_labels(document, name, settings)
    candidates = list(
        islice(Routers(enabled, entry_points(static, traefik)).candidates(), MAX_CANDIDATES + 1)
    )
    if len(candidates) > MAX_CANDIDATES:
        raise Unconvertible(f"the labels have more than {MAX_CANDIDATES} routes")
    for candidate in candidates:
        name = candidate.service
        if name in proxies:
            candidate.problem = "it belongs to Traefik's own service"
        candidate.problem = candidate.problem or _service_problem(services[name], labels[name], provider)
    return candidates


def _service_problem(service: Data, labels: Settings, provider: Settings) -> str:
    """Return the reason why none of a service's routers may be published, or ""."""
    if "network_mode" in service:
        return "a service with a network_mode cannot have domains"
    if "extends" in service or "label_file" in service or any(key.startswith("$") for key in labels):
        return "the service may have more labels: import the output of `pyswarm compose config`"
    if not is_true(labels.get("traefik.enable", provider.get("exposedbydefault", "true"))):
        return "it may be switched off: write traefik.enable=true"
    if constraints := provider.get("constraints"):
        wanted = re.fullmatch(r"Label\(`([^`]*)`, *`([^`]*)`\)", constraints)
        if not wanted or labels.get(canonical(wanted[1])) != wanted[2]:
            return "Traefik's constraints may exclude the service"
    return ""


def _report_other_labels(document: Document, service: str, labels: Settings) -> None:
    path = f"services.{service}.labels"
    others = {key: value for key, value in labels.items() if not _UNDERSTOOD.match(key)}
    for kind in sections(others, "traefik."):
        if kind in ("tcp", "udp"):
            document.not_converted(
                path, f"traefik.{kind}: domains serve only HTTP; publish the port with `ports`"
            )
        else:
            document.not_converted(
                path, f"traefik.{kind}: only the HTTP routers of Traefik 2 and 3 are converted"
            )
    if is_true(labels.get("traefik.enable")) and not any(key.endswith(".rule") for key in labels):
        document.note(path, "no router has a rule: add a domain if the service needs an address")


def _report(document: Document, candidate: Candidate, text: str) -> None:
    document.not_converted(f"services.{candidate.service}.labels", f"router {candidate.router} {text}")


def _add_domain(document: Document, candidate: Candidate) -> None:
    path = candidate.address[1]
    domain: Data = {"host": candidate.match.host, **({"path": path} if path else {}), **candidate.options}
    if "basic_auth" in domain:
        domain["basic_auth"] = _add_users(document, domain["basic_auth"], candidate.users)
    if any(map(has_variable, domain.get("allow", ()))):
        document.note(
            f"services.{candidate.service}.x-pyswarm", "each variable in `allow` must hold one range"
        )
    if candidate.dropped:
        _report(document, candidate, f"is published without {', '.join(candidate.dropped)}")
    if candidate.needs_wildcard:
        if "strip_prefix" in domain:  # a wildcard path cannot be stripped, so it takes only the other paths
            document.add_domain(candidate.service, deepcopy(domain))
            del domain["strip_prefix"]
        domain["path"] += "*"
    document.add_domain(candidate.service, domain)


def _add_users(document: Document, name: str, users: str) -> str:
    """Add a secret for `basic_auth`, and return its name. Without valid users, the stack does not deploy."""
    secret, advice = {"content": users}, ""
    if has_variable(users):
        advice = "its variables must give lines from `htpasswd -nB USER`: MD5 and SHA-1 hashes are refused"
    else:
        try:
            basic_auth_users(users.replace("$$", "$").encode(errors="replace"))
        except Invalid:
            secret = {"file": f"./{name}.htpasswd"}
            cause = "a password hash is not supported" if users else "the users are not in the labels"
            advice = f"{cause}: before you deploy, run `htpasswd -cB {name}.htpasswd USER`"
    secrets = document.mapping(document.data, "secrets")
    while secrets.setdefault(name, secret) != secret:
        name += "-2"
    if advice:
        document.note(f"secrets.{name}", advice)
    return name
