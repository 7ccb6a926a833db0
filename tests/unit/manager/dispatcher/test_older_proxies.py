"""A proxy before 0.8.0 reads only `allow` and `route_ports`, and must refuse the same requests as a current one."""

from __future__ import annotations

import pytest

from manager.dispatcher.older_proxies import encode_refusals
from node_agent.proxy import layout, probes
from pyswarm.api import AssignmentsRequest
from pyswarm.objects import ProxyService, ProxyTable, ProxyTarget, Service
from pyswarm.specs import Route, ServiceSpec
from pyswarm.validation.domains import invalid_fields
from tests.unit import rounds
from tests.unit.leader import REQUEST, leading, node, peer

CLOSED = ServiceSpec(name="web", domains=(Route(host="a.test", tls="off", allows_nobody=True),))


@pytest.mark.virtual_time
async def test_a_route_that_allows_nobody_is_sent_with_a_list_that_matches_no_client():
    objects = [node("n1"), rounds.network("ingress", ingress=True), Service(id="web", spec=CLOSED)]
    async with leading(objects=objects) as leader:
        session = leader.dispatcher.session(REQUEST, peer("n1"))
        request = AssignmentsRequest(session_id=(await anext(session)).session_id)
        stream = leader.dispatcher.watch_assignments(request, peer("n1"))
        (route,) = (await anext(stream)).proxy.services[0].routes
        assert (route.allows_nobody, route.allow) == (True, ("0.0.0.0/32",))
        await stream.aclose()


def test_a_spec_cannot_set_allows_nobody_which_an_older_leader_would_drop():
    (problem,) = invalid_fields(CLOSED)
    assert "only by the managers" in str(problem)


def test_only_an_older_proxy_takes_a_closed_route_to_the_discard_port():
    routes = Route(host="a.test"), Route(host="b.test", port=81)
    target = ProxyTarget(task_id="t", address="10.0.0.2", port=80, closed_routes=(1,))
    service = ProxyService(service_id="s", name="web", routes=routes, targets=(target,))
    (sent,) = encode_refusals(ProxyTable(services=(service,))).services
    assert sent.targets[0].route_ports == (80, 9)
    assert layout.task_endpoints([sent]) == {("10.0.0.2", 80)}
    assert {port.endpoint for port in probes.task_ports([sent])} == {("10.0.0.2", 80)}
