"""After a downgrade, an agent must not use saved tables whose protections it cannot keep."""

from __future__ import annotations

import pytest
from google.protobuf.message import DecodeError

from node_agent.interfaces import Paths
from node_agent.task.records import Records
from pyswarm.objects import Assignments, EncryptionPolicy, PeerEntry, PeerTable, ProxyService, ProxyTable
from pyswarm.specs import Route
from pyswarm.transport import wire


def test_older_agents_can_read_the_assignment_only_if_no_path_is_encrypted(tmp_path):
    records = Records(Paths(run=tmp_path, state=tmp_path))

    def saved(*, private):
        peers = (PeerEntry(node_id="a", private=private),)
        assignment = Assignments(peers=PeerTable(policy=EncryptionPolicy(send="auto"), peers=peers))
        records.save_assignment(assignment)
        assert records.load_assignment() == assignment
        return (tmp_path / "agent" / "assignment").read_bytes()

    assert wire.from_bytes(Assignments, saved(private=True)).peers
    with pytest.raises(DecodeError):
        wire.from_bytes(Assignments, saved(private=False))


def test_older_agents_cannot_read_an_assignment_with_a_wildcard_path(tmp_path):
    records = Records(Paths(run=tmp_path, state=tmp_path))
    service = ProxyService(service_id="s", name="web", routes=(Route(host="a.test", path="/admin*"),))
    assignment = Assignments(proxy=ProxyTable(services=(service,)))
    records.save_assignment(assignment)
    assert records.load_assignment() == assignment
    with pytest.raises(DecodeError):
        wire.from_bytes(Assignments, (tmp_path / "agent" / "assignment").read_bytes().removeprefix(b"\0"))
