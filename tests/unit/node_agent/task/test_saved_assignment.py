"""The assignment that an agent saves for its successor."""

import pytest

from node_agent.interfaces import Paths
from node_agent.task.records import Records
from pyswarm.objects import Assignments, PeerEntry, PeerTable


@pytest.mark.parametrize("marks", [b"", b"\0", b"\1", b"\1\0"])
def test_an_assignment_is_read_with_the_marks_of_0_9_0(tmp_path, marks):
    records, file = Records(Paths(run=tmp_path, state=tmp_path)), tmp_path / "agent" / "assignment"
    assignment = Assignments(peers=PeerTable(peers=(PeerEntry(node_id="a"),)))
    records.save_assignment(assignment)
    file.write_bytes(marks + file.read_bytes())
    assert records.load_assignment() == assignment
