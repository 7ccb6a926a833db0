"""A change that replaces no task can end a failed replica's restart delay."""

from dataclasses import replace

import pytest

from manager.core.planner import Transaction
from manager.services import desired
from manager.services.reconciler import ServiceOrchestrator
from pyswarm.objects import TaskState
from pyswarm.rules.tasks.states import live
from pyswarm.specs import EndpointSpec, PortConfig
from tests.unit.rounds import Rounds, node, service, tasks_of


def publishing(spec, port):
    return replace(spec, endpoint=EndpointSpec(ports=(PortConfig(target_port=53, published_port=port),)))


@pytest.mark.parametrize(("port", "waits"), [(53, True), (5353, False)])
def test_changed_ports_end_the_restart_delay(port, waits):
    rounds, plain = Rounds(ServiceOrchestrator()), service("dns")
    dns = replace(plain, spec=publishing(plain.spec, 53))
    (task,) = tasks_of(dns, 1, state=TaskState.READY, node_id="n1")
    task = replace(task, endpoint=dns.spec.endpoint, backoff=5, not_before=rounds.now + 60)
    rounds.put(node("n1"), dns, replace(task, desired_state=TaskState.READY))

    spec = replace(publishing(dns.spec, port), labels={"changed": "yes"})
    desired.update_service(Transaction(rounds.state, rounds.now), rounds.get(dns), spec)

    (current,) = filter(live, rounds.tasks(dns))
    assert (current.not_before > rounds.now, current.backoff > 0) == (waits, waits)
