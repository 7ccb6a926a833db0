"""Describes what a first deploy of a stack sets up: its start order, ports, domains, builds and files."""

from collections.abc import Iterator, Mapping, Sequence

from cli.output.wrap import paragraph
from compose.builds import in_order
from compose.convert import StackSpecs
from compose.files import shown_path
from compose.plan import start_order
from compose.project import Project
from pyswarm.identity.stack_names import member_key
from pyswarm.plumbing import hostport
from pyswarm.rules.secrets.values import hide_url
from pyswarm.specs import PortConfig, Route, ServiceSpec

Row = tuple[str, str]
_CONDITIONS = {
    "service_started": "has started",
    "service_healthy": "is healthy",
    "service_completed_successfully": "has completed",
}


def outline(project: Project, specs: StackSpecs, binds: Mapping[str, str]) -> str:
    """Return the sections that have content. `binds` says what becomes of each relative bind mount, by its path."""
    names = {spec.name: member_key(specs.stack, spec.name) for spec in specs.services}
    sections: Mapping[str, Sequence[Row]] = {
        "Start order": [
            (f"{step}. {names[spec.name]}", ", ".join(_start(spec, names)))
            for step, services in enumerate(start_order(specs), 1)
            for spec in services
        ],
        "Ports": [_port(port, names[spec.name]) for spec in specs.services for port in spec.endpoint.ports],
        "Domains": [_domain(route, names[spec.name]) for spec in specs.services for route in spec.domains],
        "Builds": [(build.image, f"from {_location(build.context)}") for build in in_order(specs.builds)],
        "Files": [*binds.items(), *_secrets_and_configs(project)],
    }
    return "\n\n".join(_section(title, rows) for title, rows in sections.items() if rows)


def _section(title: str, rows: Sequence[Row]) -> str:
    width = max(len(subject) for subject, _ in rows)
    lines = (paragraph(text, f"  {subject:{width}}  ", " " * (width + 4)) for subject, text in rows)
    return "\n".join((title, *lines))


def _start(spec: ServiceSpec, names: Mapping[str, str]) -> Iterator[str]:
    if spec.cron is not None:
        yield f"job on the schedule {spec.cron.schedule}"
    elif spec.autoscale is not None:
        yield f"{spec.autoscale.min} to {spec.autoscale.max} replicas"
    elif spec.mode.kind == "replicated":
        yield f"{spec.mode.replicas} replica{'s' * (spec.mode.replicas != 1)}"
    else:
        yield {"global": "one on each node", "global-job": "job on each node"}.get(spec.mode.kind, "job")
    if awaited := [f"{names.get(d.service, d.service)} {_CONDITIONS[d.condition]}" for d in spec.depends_on]:
        yield f"once {' and '.join(awaited)}"
    if spec.pre_deploy:
        yield "after its pre_deploy command"


def _port(port: PortConfig, service: str) -> Row:
    published = str(port.published_port or "automatic")
    if port.host_ip:
        published = hostport.join(port.host_ip, published)
    nodes = "the nodes that run it" if port.publish_mode == "host" else "every node"
    return f"{published}/{port.protocol}", f"to {service}:{port.target_port}, on {nodes}"


def _domain(route: Route, service: str) -> Row:
    url = route.url.rstrip("/")
    if route.redirect:
        return url, f"redirects to {hide_url(route.redirect)}"
    return url, f"to {service}:{route.port}" if route.port else f"to {service}"


def _secrets_and_configs(project: Project) -> Iterator[Row]:
    for kind, entries in (("secret", project.secrets), ("config", project.configs)):
        for key, entry in entries.items():
            if entry.file and not entry.external and not project.contents[kind, key].missing:
                yield _location(entry.file), f"stored as {kind} {key}"


def _location(location: str) -> str:
    if not location.startswith("/"):
        return hide_url(location)
    path = shown_path(location)
    return path if path == "." or path.startswith("/") else f"./{path}"
