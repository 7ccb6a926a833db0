"""Replaces a document's Traefik labels with domains, and reports the routers that are left out."""

import re
from collections.abc import Callable, Mapping
from copy import deepcopy
from functools import partial
from itertools import islice
from operator import or_

from compose.importing.document import Data, Document, as_list, pairs
from compose.importing.traefik.entry_points import ReadFile, entry_points, port_fields, static_settings
from compose.importing.traefik.project import (
    MERGE_ADVICE,
    check_file_provider,
    check_other_files,
    resolve_variable,
)
from compose.importing.traefik.removal import remove_traefik, report_settings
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
from pyswarm.rules.domains.syntax import basic_auth_users
from pyswarm.rules.domains.traefik_labels import is_traefik

MAX_CANDIDATES, MAX_LABELS = 400, 2000
"""Limits on the work, as each candidate is compared with every other."""
_UNDERSTOOD = re.compile(
    r"traefik\.(enable$|constraint|(docker|swarm)\.(network|lbswarm)$|http\.(routers|services|middlewares)\.)"
)


def convert_traefik(document: Document, read_file: ReadFile) -> None:
    """Convert the labels. If no router becomes a domain, the document only gets notes."""
    labels = {name: or_(*_read_both_labels(service)) for name, service in document.services.items()}
    if not any(map(_traefik_labels, labels.values())):
        return
    proxies = [name for name, service in document.services.items() if _runs_traefik(name, service)]
    try:
        if len(proxies) > 1:
            raise Unconvertible(f"both {proxies[0]} and {proxies[1]} run Traefik")
        check_other_files(document, proxies, read_file)
        proxy = next(iter(proxies), None)
        static = static_settings(document, document.services[proxy], read_file) if proxy else {}
        check_file_provider(document, document.services.get(proxy or "", {}), static, read_file)
        candidates = _read_candidates(document, proxy, static, labels, read_file(".env") or "")
    except Unconvertible as error:
        document.not_converted("services", f"no Traefik router is published: {error}")
        return
    published = select(candidates)
    for candidate in published:
        _decide_plain_http(document, candidate, proxy)
        _add_domain(document, candidate)
    redirected = {route.address for route in published if route.tls and "https_redirect" not in route.options}
    for candidate in candidates:
        if candidate.problem and not candidate.upgrades:
            address = candidate.match.host + candidate.address[1] or "any host"
            if candidate.public and not candidate.tls and candidate.address in redirected:
                document.note(candidate.labels_path, f"router {candidate.router} becomes a redirect to HTTPS")
            else:
                _report(document, candidate, f"({address}) is not published: {candidate.problem}")
    if published:
        remove_traefik(document, proxy, labels)
        if proxy:
            report_settings(document, proxy, static)
        else:
            document.not_converted(
                "services",
                "Traefik is not in this file: if its entry points or a firewall restricted access, "
                "add `allow` or `basic_auth` to the domains before you deploy",
            )


def _read_both_labels(service: Data) -> tuple[dict[str, str], dict[str, str]]:
    return read_labels(service.get("labels")), read_labels(pairs(service.get("deploy")).get("labels"))


def _traefik_labels(labels: Settings) -> Settings:
    return {key: value for key, value in labels.items() if key.startswith("traefik.")}


def _runs_traefik(name: str, service: Data) -> bool:
    fragment = service.keys() <= {"labels", "networks", "deploy"}  # for other services to extend
    command = map(str, as_list(service.get("command")))
    return (name == "traefik" and not fragment) or is_traefik(str(service.get("image")), command)


def _read_candidates(
    document: Document, proxy: str | None, static: Settings, labels: Mapping[str, Settings], dotenv: str
) -> list[Candidate]:
    if len(labels) + sum(map(len, labels.values())) > MAX_LABELS:
        raise Unconvertible(f"the file has more than {MAX_LABELS} services and labels")
    services, resolve = document.services, partial(resolve_variable, document, dotenv)
    traefik = dict(services[proxy]) if proxy else None
    if traefik:
        ports = as_list(traefik.get("ports"))
        traefik["ports"] = [resolve(port) if isinstance(port, str) else port for port in ports]
    enabled, problems = _find_enabled(document, static, labels, resolve)
    routers = Routers(enabled, entry_points(static, traefik))
    candidates = list(islice(routers.candidates(), MAX_CANDIDATES + 1))
    if len(candidates) > MAX_CANDIDATES:
        raise Unconvertible(f"the labels have more than {MAX_CANDIDATES} routes")
    for candidate in candidates:
        if candidate.service == proxy:
            candidate.problem = "it belongs to Traefik's own service"
        candidate.problem = candidate.problem or problems[candidate.owner] or problems[candidate.service]
        if not (candidate.problem or candidate.upgrades or candidate.options.keys() & {"port", "redirect"}):
            _infer_port(document, candidate, services[candidate.service])
        if not (proxy or candidate.problem or "traefik.enable" in labels[candidate.owner]):
            document.note(candidate.labels_path, "traefik.enable is not set, and was taken as true")
    return candidates


def _find_enabled(
    document: Document, static: Settings, labels: Mapping[str, Settings], resolve: Callable[[str], str]
) -> tuple[dict[str, Settings], dict[str, str]]:
    """Return the labels and the `_service_problem` of each service that Traefik may read."""
    services, providers = document.services, sections(static, "providers.")
    docker, swarm = providers.get("docker", {}), providers.get("swarm", {})
    if is_on(docker, "swarmmode"):
        docker, swarm = swarm, docker
    # If one service asks an unseen Traefik for routes, the others probably have to ask too.
    opt_in = not static and any(is_on(settings, "traefik.enable") for settings in labels.values())
    enabled: dict[str, Settings] = {}
    problems: dict[str, str] = {}
    for name, written in labels.items():
        on_container, on_service = map(_traefik_labels, _read_both_labels(services[name]))
        if on_container and on_service and on_container != on_service:
            raise Unconvertible(f"`labels` and `deploy.labels` of {name} differ: keep only one of them")
        provider = (docker if on_container else swarm) if on_container != on_service else docker or swarm
        default = "not set" if opt_in else provider.get("exposedbydefault", "true")
        settings = {"traefik.enable": default, **written}
        if is_on(settings, "traefik.enable"):  # also with a variable, so that its restrictions count
            for key in settings:
                if re.fullmatch(r"traefik\.(enable|http\..*\.entrypoints)", key):
                    settings[key] = resolve(settings[key])
            enabled[name], problems[name] = settings, _service_problem(services, name, settings, provider)
            if providers and not provider:
                problems[name] = "Traefik reads only `labels` for Docker, and `deploy.labels` for Swarm"
            _report_other_labels(document, name, written, provider)
        elif routers := ", ".join(sections(written, "traefik.http.routers.")):
            document.not_converted(f"services.{name}.labels", f"router {routers} needs traefik.enable=true")
    return enabled, problems


def _infer_port(document: Document, candidate: Candidate, service: Data) -> None:
    """Write out Traefik's choice, the container's lowest port, as far as the file shows it."""
    ports = [port_fields(port) for key in ("expose", "ports") for port in as_list(service.get(key))]
    shared = {target for host, published, target in ports if not host and not has_variable(published)}
    lowest = min((target for *_, target in ports), key=lambda port: (len(port), port), default=None)
    advice = "set the label loadbalancer.server.port"
    if lowest in shared and re.fullmatch("[0-9]{1,5}", lowest):
        candidate.options["port"] = int(lowest)
        document.note(candidate.labels_path, f"took port {lowest}: if the image has a lower one, {advice}")
    elif ports:  # a port on one address may be a debugger, beside a lower one that only the image names
        candidate.problem = f"it names no port, and those of the service may be private: {advice}"


def _service_problem(services: Mapping[str, Data], name: str, labels: Settings, provider: Settings) -> str:
    """Return the reason why none of a service's routers may be published, or ""."""
    if "network_mode" in services[name]:
        return "a service with a network_mode cannot have domains"
    if "extends" in services[name]:
        return f"the service may have more labels: {MERGE_ADVICE}"
    if any(key.startswith("$") for key in labels):
        return "a variable may give the service more labels: write them out"
    for heir, service in services.items():
        if service.get("extends") in (name, {"service": name}):
            return f"{heir} extends the service, and would inherit its domains: {MERGE_ADVICE}"
    if not is_true(labels["traefik.enable"]):
        return f"it may be switched off, as traefik.enable is {labels['traefik.enable']}: set it to true"
    if constraints := provider.get("constraints"):
        wanted = re.fullmatch(r"Label\(`([^`]*)`, *`([^`]*)`\)", constraints)
        if not wanted or labels.get(canonical(wanted[1])) != wanted[2]:
            return "Traefik's constraints may exclude the service"
    return ""


def _report_other_labels(document: Document, service: str, labels: Settings, provider: Settings) -> None:
    path = f"services.{service}.labels"
    others = {key: value for key, value in labels.items() if not _UNDERSTOOD.match(key)}
    for kind in sections(others, "traefik."):
        reason = "needs Traefik or `ports`" if kind in ("tcp", "udp") else "not a route of Traefik 2 and 3"
        document.not_converted(path, f"traefik.{kind}: {reason}")
    routed = (
        "defaultrule" in provider or is_on(labels, "traefik.enable") or is_on(labels, "traefik.http.services")
    )
    if routed and not any(key.endswith(".rule") for key in labels):
        document.not_converted(path, "any address from Traefik's defaultRule: add a domain if you need it")


def _decide_plain_http(document: Document, candidate: Candidate, proxy: str | None) -> None:
    address = candidate.match.host + candidate.address[1]
    if "https_redirect" in candidate.options and not proxy:  # an unseen entry point usually redirects
        del candidate.options["https_redirect"]
        document.note(candidate.labels_path, f"{address} redirects to HTTPS, unless you set `https_redirect`")
    elif candidate.options.keys() & {"https_redirect", "tls"}:
        document.note(candidate.labels_path, f"{address} is served unencrypted over plain HTTP")


def _report(document: Document, candidate: Candidate, text: str) -> None:
    document.not_converted(candidate.labels_path, f"router {candidate.router} {text}")


def _add_domain(document: Document, candidate: Candidate) -> None:
    path = candidate.address[1]
    domain: Data = {"host": candidate.match.host, **({"path": path} if path else {}), **candidate.options}
    if "basic_auth" in domain:
        domain["basic_auth"] = _add_users(document, domain["basic_auth"], candidate.users)
    if any(map(has_variable, domain.get("allow", ()))):
        document.note(candidate.labels_path, "each variable in `allow` must hold one range")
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
