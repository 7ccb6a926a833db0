"""What a preview is called, and what it may run. Does no I/O.

The deploy library applies `keep_listed` and the `restricted_*` functions. The leader refuses what they would change."""

import hashlib
import re
from collections.abc import Callable, Sequence
from dataclasses import replace

from pyswarm.docker.labels import BACKUP_LABEL
from pyswarm.objects import Preview
from pyswarm.rules.secrets.values import without_values
from pyswarm.rules.stacks.generated_values import list_texts
from pyswarm.rules.stacks.preview_fields import keep_listed
from pyswarm.rules.tasks import rehearsals
from pyswarm.rules.tasks.route_ports import published_port
from pyswarm.specs import EVERYONE, JOB_KINDS, Route, ServiceMode, ServiceSpec, VolumeSpec, with_container

MAX_HOSTS = 20
"""The most hosts of one preview. Without a wildcard certificate, each takes from the CA's rate limits."""
NAME_LENGTH, LABEL_LENGTH = 24, 45
"""The lengths of the short form of a preview's name, and of `Preview.label`."""
_MAX_LABEL = 63


def slug(text: str, length: int) -> str:
    """Convert `Fix/Login` to `fix-login`, for a DNS label. A truncated or empty result gets a hash to stay unique."""
    plain = "-".join(re.findall("[a-z0-9]+", text.lower()))
    if 0 < len(plain) <= length:
        return plain
    digest = hashlib.sha256(text.encode(errors="replace")).hexdigest()[:5]
    return f"{plain[: length - 6].rstrip('-')}-{digest}".lstrip("-")


def owns_host(preview: Preview, host: str) -> bool:
    if preview.is_rehearsal:
        return host == rehearsals.add_suffix(rehearsals.remove_suffix(host), preview)
    label, _, domain = host.partition(".")
    return domain == preview.settings.domain and f"{label}-".startswith(f"{preview.label}-")


def side_host(preview: Preview, text: str) -> str:
    suffix = slug(text, _MAX_LABEL - len(preview.label) - 1)
    return f"{preview.label}-{suffix}.{preview.settings.domain}"


def map_hosts(written: list[str], preview: Preview) -> dict[str, str]:
    """Map each written host to one of the preview's. The first with the fewest labels becomes its main host."""
    if preview.is_rehearsal:
        return {host: rehearsals.add_suffix(host, preview) for host in written}
    hosts = {host: host for host in written if owns_host(preview, host)}
    room = _MAX_LABEL - len(preview.label) - 1
    for host in sorted(written, key=lambda host: ("*" in host, host.count("."))):
        texts = (host.partition(".")[0].replace("*", "any"), host, host * room)
        candidates = (preview.host, *(side_host(preview, text) for text in texts))
        if host not in hosts:
            hosts[host] = next(candidate for candidate in candidates if candidate not in hosts.values())
    return hosts


def own_route(route: Route, host: str, preview: Preview) -> Route:
    """Return the route with the preview's host and `sign_in`."""
    if preview.settings.sign_in:
        route = replace(route, basic_auth="", open_paths=()).with_sign_in(route.sign_in or (EVERYONE,))
    elif "sign_in" in preview.settings.ended:  # otherwise the route would keep the one that it got above
        route = replace(route, ended=tuple(sorted({*route.ended, "sign_in"})))
    return replace(route, host=host)


def image_prefix(stack: str) -> str:
    """Return how the names of a preview's images begin. No other preview's begin so, because a slug has no `_`."""
    return f"{stack.lower()}_"


def sandbox_of(stack: str, *, is_preview: bool = False) -> str:
    """Return the name of the build sandbox for a stack's repository, or for a preview's stack."""
    return ("branch" if is_preview else "git") + hashlib.sha256(stack.encode()).hexdigest()[:24]


def restricted_service(spec: ServiceSpec, preview: Preview, is_own: Callable[[str], bool]) -> ServiceSpec:
    """Return the service as a preview runs it. `is_own` says whether an attachment's target is the preview's."""
    kept: ServiceSpec = keep_listed(spec)
    # On a network that it shares, a name would add the preview's address to the DNS answers for production.
    networks = tuple(n if is_own(n.target) else replace(n, aliases=()) for n in kept.task.networks)
    routes = (replace(r, port=r.port or published_port(spec), tls=preview.settings.tls) for r in kept.domains)
    task = replace(kept.task, networks=networks)
    restricted = replace(kept, task=task, mode=_single(kept.mode), domains=tuple(routes))
    is_apart = all(is_own(network.target) for network in networks)
    return restricted if is_apart else with_container(restricted, hostname="")


def join_values(services: Sequence[ServiceSpec], *more: object) -> bytes:
    """Return the text of the services' fields that hold values, and all text in `more`, separated by NUL."""
    values = set(list_texts(services)) - set(list_texts([without_values(spec) for spec in services]))
    texts = (*values, *list_texts(more))
    return b"\0".join(text if isinstance(text, bytes) else text.encode(errors="replace") for text in texts)


def _single(mode: ServiceMode) -> ServiceMode:
    if mode.kind in JOB_KINDS:
        return replace(mode, kind="replicated-job", max_concurrent=min(mode.max_concurrent, 1))
    return replace(mode, kind="replicated", replicas=min(mode.replicas, 1))


def restricted_volume(spec: VolumeSpec) -> VolumeSpec:
    return keep_listed(replace(spec, labels={**spec.labels, BACKUP_LABEL: "false"}))
