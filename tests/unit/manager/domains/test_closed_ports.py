"""A domain or a published port does not lead to a port that the running program is known to keep closed."""

from dataclasses import replace

import pytest

from pyswarm.objects import NetworkAttachment, Service, Task, TaskState, TaskStatus
from pyswarm.specs import (
    PROJECT_LABEL,
    ContainerSpec,
    EndpointSpec,
    PortConfig,
    Route,
    ServiceSpec,
    TaskSpec,
    with_container,
)
from pyswarm.status.risks import RiskCode
from tests.unit.staged_risks import risks_of

SITE = Route(host="a.test", port=8000)
SPEC = ServiceSpec(name="web", task=TaskSpec(container=ContainerSpec(image="app:1")), domains=(SITE,))
MOVED = replace(SPEC, domains=(replace(SITE, port=80),))


def closed_ports(spec, listening=(8000, 9000), state=TaskState.RUNNING, before=SPEC):
    service = Service(id="s", spec=before)
    task = Task(
        id="t",
        service_id="s",
        spec=before.task,
        networks=(NetworkAttachment(network_id="n"),),
        desired_state=TaskState.RUNNING,
        status=TaskStatus(state=state, listening_ports=listening),
    )
    risks = risks_of([service, task], lambda tx: tx.put(replace(service, spec=spec)))
    return [risk.argument("port") for risk in risks if risk.code == RiskCode.PORT_CLOSED]


@pytest.mark.parametrize(
    ("spec", "ports"),
    [
        (MOVED, ["80"]),
        (with_container(MOVED, labels={"commit": "2"}), ["80"]),
        (replace(SPEC, domains=(SITE, Route(host="b.test"))), ["80"]),
        (replace(SPEC, domains=(SITE, Route(host="b.test", port=9000))), []),
        (replace(SPEC, domains=(SITE, Route(host="b.test", redirect="a.test"))), []),
        (with_container(MOVED, image="app:2"), []),
        (with_container(MOVED, args=("--port", "80")), []),
        (with_container(MOVED, env=("PORT=80",)), []),
    ],
)
def test_only_an_unchanged_program_must_have_the_port_open(spec, ports):
    assert closed_ports(spec) == ports


def test_only_a_running_task_that_has_reported_its_ports_is_evidence():
    assert closed_ports(MOVED, listening=()) == ["80"]
    assert closed_ports(MOVED, listening=None) == []
    assert closed_ports(MOVED, state=TaskState.FAILED) == []


def test_a_port_that_was_closed_before_is_no_new_risk():
    assert closed_ports(replace(SPEC, labels={"a": "b"}), listening=(9000,)) == []


def publishing(*pairs, **fields):
    ports = tuple(PortConfig(published_port=outer, target_port=inner, **fields) for outer, inner in pairs)
    return replace(SPEC, domains=(), endpoint=EndpointSpec(ports=ports))


@pytest.mark.parametrize(
    ("before", "after", "ports"),
    [
        (publishing((1, 8000)), publishing((1, 80)), ["80"]),
        (publishing((1, 8000)), publishing((1, 80), publish_mode="host"), ["80"]),
        (publishing((1, 8000)), publishing((1, 80), (2, 8000)), ["80"]),
        (publishing((1, 8000)), publishing((1, 9000)), []),
        (publishing((1, 8000)), publishing((1, 8000), (2, 80)), []),
        (publishing((0, 8000)), publishing((0, 8000), (0, 80)), []),
        (publishing((1, 8000)), publishing((1, 80), protocol="udp"), []),
        (publishing((1, 81)), publishing((1, 80)), []),
        (publishing((1, 8000)), with_container(publishing((1, 80)), image="app:2"), []),
    ],
)
def test_a_published_port_that_works_must_stay_open(before, after, ports):
    assert closed_ports(after, before=before) == ports


def test_compose_up_may_publish_a_closed_port():
    before, after = (
        with_container(publishing((1, port)), labels={PROJECT_LABEL: "p"}) for port in (8000, 80)
    )
    assert closed_ports(after, before=before) == []
