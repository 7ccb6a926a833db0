"""The stage for tests of replicas."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyswarm.specs import STACK_LABEL
from pyswarm.workloads import DEFAULTS_LABEL
from tests.golden import stage as stages


@pytest.fixture
def stage(monkeypatch):
    """Services are those of a Compose-style stack, unless they are called `swarm`."""
    changed = stages.changed

    def in_stack(spec, options):
        labels = {} if spec.name == "swarm" else {DEFAULTS_LABEL: "compose", STACK_LABEL: "shop"}
        return replace(changed(spec, options), labels=labels)

    monkeypatch.setattr(stages, "changed", in_stack)
    stage = stages.Stage()
    stage.do("node n1 n2 n3")
    return stage
