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
from pyswarm.rules.tasks.route_ports import published_port
from pyswarm.specs import JOB_KINDS, ServiceMode, ServiceSpec, VolumeSpec, with_container

MAX_HOSTS = 20
"""The most hosts of one preview. Without a wildcard certificate, each takes from the CA's rate limits."""
NAME_LENGTH, LABEL_LENGTH = 24, 45
"""The lengths of the short form of a preview's name, and of `Preview.label`."""


def slug(text: str, length: int) -> str:
    """Convert `Fix/Login` to `fix-login`, for a DNS label. A truncated or empty result gets a hash to stay unique."""
    plain = "-".join(re.findall("[a-z0-9]+", text.lower()))
    if 0 < len(plain) <= length:
        return plain
    digest = hashlib.sha256(text.encode(errors="replace")).hexdigest()[:5]
    return f"{plain[: length - 6].rstrip('-')}-{digest}".lstrip("-")


def owns_host(preview: Preview, host: str) -> bool:
    label, _, domain = host.partition(".")
    return domain == preview.settings.domain and f"{label}-".startswith(f"{preview.label}-")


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
