"""Which nodes fetch the layers of a running build."""

from dataclasses import replace

import pytest

from deployer.builds.prefetch import likely_nodes
from pyswarm.specs import Placement, ServiceMode
from tests.unit.rounds import node, service


@pytest.mark.parametrize(
    ("mode", "constraints", "current", "expected"),
    [
        (ServiceMode(kind="global"), (), "", "abc"),
        (ServiceMode(replicas=3), (), "", "abc"),
        (ServiceMode(replicas=2), (), "", ""),
        (ServiceMode(replicas=2), (), "bd", "b"),
        (ServiceMode(replicas=1), ("node.id==c",), "a", "c"),
        (ServiceMode(replicas=0), ("node.id==c",), "", ""),
    ],
)
def test_only_nodes_that_will_run_the_service(mode, constraints, current, expected):
    *active, drained = map(node, "abcd")
    nodes = [*active, replace(drained, spec=replace(drained.spec, availability="drain"))]
    spec = service("web").spec
    spec = replace(spec, mode=mode, task=replace(spec.task, placement=Placement(constraints=constraints)))
    assert likely_nodes(spec, nodes, set(current)) == list(expected)
