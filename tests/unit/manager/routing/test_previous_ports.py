"""The port on which old tasks serve a route that an update adds."""

from dataclasses import replace

import pytest

from manager.routing.targets import _previous_ports
from pyswarm.specs import Route
from tests.unit.certificate_leader import site

OLD, NEW = Route(host="a.test", port=83), Route(host="a.test", port=84)
API, OTHER = replace(NEW, path="/api"), replace(NEW, host="b.test")


@pytest.mark.parametrize(
    ("old", "routes", "expected"),
    [
        (OLD, (NEW, API, OTHER), (83, 83, 83)),
        (OLD, (OLD, API), (83, 83)),
        (OLD, (OTHER,), (83,)),
        (OLD, (OLD, OTHER), None),
        (replace(OLD, basic_auth="users"), (OTHER,), None),
    ],
)
def test_a_new_address_uses_the_port_of_the_route_that_it_follows(old, routes, expected) -> None:
    ports = _previous_ports(replace(site(*routes), previous_spec=site(old).spec), routes)
    assert (ports and ports.route_ports) == expected
