"""Applies `--renew-anon-volumes` to a stack's specs. Does no I/O."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace

from compose.convert import StackSpecs
from pyswarm.anonymous_volumes import RENEWED_LABEL
from pyswarm.specs import ServiceSpec, with_container


def with_renewal(specs: StackSpecs, running: Sequence[ServiceSpec], renew_at: float | None) -> StackSpecs:
    """Mark each service with the time of its last renewal: `renew_at`, or else that of the deployed service."""
    previous = {spec.name: spec.task.container.labels.get(RENEWED_LABEL, "") for spec in running}

    def marked(spec: ServiceSpec) -> ServiceSpec:
        mark = previous.get(spec.name, "")
        if renew_at is not None:
            # The mark must grow even if the last renewal came from a client whose clock is ahead.
            mark = max(time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(renew_at)), f"{mark}+")
        return (
            with_container(spec, labels={**spec.task.container.labels, RENEWED_LABEL: mark}) if mark else spec
        )

    return replace(specs, services=tuple(map(marked, specs.services)))
