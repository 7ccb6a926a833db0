"""Warnings about the nodes that cannot be asked for a bind mount's path."""

from deployer.binds.nodes import _ask
from pyswarm.objects import Node


async def test_a_node_that_has_not_registered_is_named_by_its_id():
    notices = []
    assert await _ask(None, [Node(id="n1")], ["/srv"], notices.append) == {}
    assert [notice.text for notice in notices] == ["cannot check whether node n1 has /srv: it is not ready"]
