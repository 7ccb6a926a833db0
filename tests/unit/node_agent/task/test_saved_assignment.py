"""After a downgrade, an agent must not rebuild encrypted paths as plain ones from the saved tables."""

from __future__ import annotations

import pytest
from google.protobuf.message import DecodeError

from node_agent.interfaces import Paths
from node_agent.task.records import Records
from pyswarm.objects import Assignments, EncryptionPolicy, PeerEntry, PeerTable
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
