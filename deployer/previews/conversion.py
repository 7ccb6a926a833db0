"""Turns a project's specs into those of a preview, with hosts and image names of its own."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from ipaddress import ip_address

from compose.builds import Build, in_order
from compose.convert import StackSpecs
from deployer.builds.parallel import base_images
from deployer.events import Notice
from deployer.loading import Stack
from deployer.notes import lasting_notice
from pyswarm.identity.stack_names import member_key, member_name, preview_stack_name, stack_labels
from pyswarm.images.references import tagged
from pyswarm.objects import Preview
from pyswarm.rules.stacks import previews
from pyswarm.rules.stacks.preview_fields import OPT_OUT_LABELS, keep_listed
from pyswarm.rules.tasks.route_ports import first_http
from pyswarm.rules.users.label_registry import LABELS
from pyswarm.specs import (
    IMAGE_LABEL,
    NetworkAttachmentSpec,
    NetworkSpec,
    Route,
    ServiceSpec,
    overlapping_updates,
    with_container,
    with_images,
)
from pyswarm.status.note_codes import NoteCode

NAME_VARIABLE, URL_VARIABLE = "PYSWARM_PREVIEW", "PYSWARM_PREVIEW_URL"
_IMAGE_CONTEXT = "docker-image://"


def convert(stack: Stack, preview: Preview) -> StackSpecs:
    """Return the stack's specs as the preview's. Reads the Dockerfiles."""
    specs = _add_own_names(_with_own_images(with_own_domains(stack, preview), preview), preview)
    services = (_mark_service(spec, preview) for spec in specs.services)
    return restricted(replace(specs, services=tuple(services)), preview)


def restricted(specs: StackSpecs, preview: Preview) -> StackSpecs:
    own_networks = {network.name for network in specs.networks}
    return replace(
        specs,
        services=tuple(
            previews.restricted_service(s, preview, own_networks.__contains__) for s in specs.services
        ),
        networks=keep_listed(specs.networks),
        secrets=keep_listed(specs.secrets),
        configs=keep_listed(specs.configs),
        volumes=tuple(map(previews.restricted_volume, specs.volumes)),
    )


def notices(written: StackSpecs, converted: StackSpecs, preview: Preview) -> Iterator[Notice]:
    usual = preview_stack_name(preview.of, previews.slug(preview.name, previews.NAME_LENGTH))
    if preview.stack != usual:
        text = f"the name {usual} was in use, so its variables do not apply to {preview.stack}"
        yield lasting_notice(NoteCode.PREVIEW_RENAMED, text)
    labels = {key for spec in written.services for key in (*spec.labels, *spec.task.container.labels)}
    if dropped := {key.partition(".")[0] for key in labels - LABELS.keys()}:
        prefixes = ", ".join(sorted(dropped))
        text = f"a preview leaves out the labels that begin with {prefixes}"
        yield lasting_notice(NoteCode.PREVIEW_WITHOUT_LABELS, text, "note", prefixes=prefixes)
    hosts = {r.host for s in written.services for r in s.domains if not previews.owns_host(preview, r.host)}
    values = " ".join(entry for spec in converted.services for entry in spec.task.container.env)
    for host in sorted(hosts.intersection(re.findall(r"(?://[^\s/]*@)?([\w.@-]+)", values))):
        yield Notice(f"the preview's environment names production's host {host}: use ${{{URL_VARIABLE}}}")
    if jobs := [member_key(written.stack, spec.name) for spec in written.services if spec.cron]:
        names = ", ".join(jobs)
        text = f"a preview has no scheduled jobs, so it leaves out {names}"
        yield lasting_notice(NoteCode.PREVIEW_WITHOUT_JOBS, text, "note", jobs=names)
    if not any(spec.domains for spec in converted.services):
        yield lasting_notice(
            NoteCode.PREVIEW_WITHOUT_URL,
            "the preview has no URL: give a service `x-pyswarm: {domains: [...]}`, or publish its HTTP port",
        )


def origin(preview: Preview, host: str) -> str:
    return Route(host=host, tls=preview.settings.tls).url


def with_own_domains(stack: Stack, preview: Preview) -> StackSpecs:
    """Return the specs without scheduled jobs and redirects, and with one of the preview's hosts for each of the
    project's. If the project has no domain, each service that publishes an HTTP port gets one."""
    assert stack.project is not None
    positions = {
        member_name(stack.name, name): position for position, name in enumerate(stack.project.services)
    }
    kept = {spec.name: spec for spec in stack.specs.services if spec.cron is None}
    routes = {
        name: [r for r in kept[name].domains if not r.redirect]
        for name in sorted(kept, key=positions.__getitem__)
    }
    if not any(routes.values()):
        routes = {name: _port_routes(kept[name], stack.name) for name in routes}
    hosts = previews.map_hosts([route.host for listed in routes.values() for route in listed], preview)

    def converted(spec: ServiceSpec) -> ServiceSpec:
        spec = replace(
            spec,
            domains=tuple(
                previews.own_route(route, hosts[route.host], preview) for route in routes[spec.name]
            ),
            depends_on=tuple(dependency for dependency in spec.depends_on if dependency.service in kept),
        )
        return overlapping_updates(spec, update=spec.update is None, rollback=spec.rollback is None)

    return replace(stack.specs, services=tuple(map(converted, kept.values())))


def _port_routes(spec: ServiceSpec, stack: str) -> list[Route]:
    """A port that only its node can reach is not meant for visitors."""
    public = (p for p in spec.endpoint.ports if not (p.host_ip and ip_address(p.host_ip).is_loopback))
    port = first_http(each.target_port for each in public if each.protocol == "tcp")
    is_served = port and not spec.mode.kind.endswith("-job")
    protocol = "https" if port == 443 else "http"
    return [Route(host=member_key(stack, spec.name), port=port, protocol=protocol)] if is_served else []


def _mark_service(spec: ServiceSpec, preview: Preview) -> ServiceSpec:
    """Add the preview's variables, and the labels that keep tools away."""
    url = origin(preview, spec.domains[0].host if spec.domains else preview.host)
    env = spec.task.container.env
    given = {entry.partition("=")[0] for entry in env}
    added = (
        f"{name}={value}"
        for name, value in ((NAME_VARIABLE, preview.name), (URL_VARIABLE, url))
        if name not in given
    )
    spec = replace(spec, labels={**spec.labels, **OPT_OUT_LABELS})
    return with_container(spec, env=(*env, *added), labels={**spec.task.container.labels, **OPT_OUT_LABELS})


def _add_own_names(specs: StackSpecs, preview: Preview) -> StackSpecs:
    """Make production's names for the services lead to the preview's. It can have no names on a network that it
    shares, so the services there also join one of its own, whose names take precedence."""
    own = {network.name for network in specs.networks}
    extra = NetworkSpec(
        name=member_name(specs.stack, "own-names"), labels=stack_labels(specs.stack), internal=True
    )

    def add_names(spec: ServiceSpec) -> ServiceSpec:
        key, networks = member_key(specs.stack, spec.name), spec.task.networks
        names = [member_name(preview.of, key), f"{preview.of}-{key}-1"]
        if aliases := tuple(alias for n in networks if n.target not in own for alias in n.aliases):
            networks = (*networks, NetworkAttachmentSpec(target=extra.name, aliases=aliases))
            if (hostname := spec.task.container.hostname) and "{{" not in hostname:
                names.append(hostname)
        networks = tuple(replace(n, aliases=tuple(dict.fromkeys((*n.aliases, *names)))) for n in networks)
        return replace(spec, task=replace(spec.task, networks=networks))

    services = tuple(map(add_names, specs.services))
    added = [extra] if any(n.target == extra.name for s in services for n in s.task.networks) else []
    return replace(specs, services=services, networks=(*specs.networks, *added))


def _with_own_images(specs: StackSpecs, preview: Preview) -> StackSpecs:
    """Rename the images that the project builds, wherever it uses them, even by their names in production."""
    names = {
        _shorten_image(name): f"{previews.image_prefix(specs.stack)}{build.service.lower()}:latest"
        for build in in_order(specs.builds)
        for tag in (build.image, *build.tags)
        for name in (tag, tag.replace(specs.stack.lower(), preview.of.lower()))
    }

    def renamed(spec: ServiceSpec) -> ServiceSpec:
        if image := names.get(_shorten_image(spec.task.container.image)):
            spec = replace(spec, labels={**spec.labels, IMAGE_LABEL: image})
        return with_images(spec, lambda image: _renamed(image, names))

    builds = tuple(_renamed_build(build, names) for build in specs.builds)
    return replace(specs, services=tuple(map(renamed, specs.services)), builds=builds)


def _shorten_image(image: str) -> str:
    return re.sub(r"^(localhost/|(index\.)?docker\.io/)?(library/)?", "", tagged(image))


def _renamed(image: str, names: Mapping[str, str]) -> str:
    return names.get(_shorten_image(image), image)


def _renamed_build(build: Build, names: Mapping[str, str]) -> Build:
    """A named context takes the place of a `FROM` line's image, so the Dockerfile need not change."""
    image = _renamed(build.image, names)
    contexts = {
        base: _IMAGE_CONTEXT + base
        for base in base_images(build) or ()
        if names.get(_shorten_image(base), image) != image
    }
    contexts |= build.additional_contexts
    for key, location in contexts.items():
        if location.startswith(_IMAGE_CONTEXT):
            contexts[key] = _IMAGE_CONTEXT + _renamed(location.removeprefix(_IMAGE_CONTEXT), names)
    bases = tuple(_renamed_build(base, names) for base in build.bases)
    return replace(build, image=image, tags=(), additional_contexts=contexts, bases=bases)
