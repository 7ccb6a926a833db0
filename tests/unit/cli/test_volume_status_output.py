"""A volume's state changes are reported everywhere that users see them."""

from dataclasses import replace

import pytest

from cli.commands.events import event_attributes
from engine_api.metrics import Scrape, exposition
from pyswarm.api import EventMessage, InfoResponse, ObjectBox
from pyswarm.objects import Node, NodeState, NodeStatus, Volume, VolumeBackups, VolumeCopy, VolumeMove
from pyswarm.operations.volumes.copies import Copy
from pyswarm.specs import BackupSpec, VolumeSpec
from tests.unit.engine_api.metric_samples import samples, value
from web.views.event_text import EventFormatter

SPEC = VolumeSpec(name="data", copies=2, backup=BackupSpec(to="/b", secret="s"))
DATA = Volume(id="v", spec=SPEC, node_id="n1", copies=(VolumeCopy(node_id="n2", at=5.0),))
FAILED = replace(DATA, backups=VolumeBackups(trouble="full"))


def test_metrics():
    found = samples(exposition(Scrape(info=InfoResponse(), volumes=[FAILED])).decode())
    assert [value(found, "pyswarm_volume_failing", kind=kind) for kind in ("backup", "copy")] == [1, 0]
    assert value(found, "pyswarm_volume_saved_time_seconds", kind="copy") == 5.0


def test_events():
    steps = (DATA, FAILED, replace(DATA, move=VolumeMove(to="n2", group="v")), replace(DATA, node_id="n2"))
    events = [EventMessage(action="update", kind="volume", object=ObjectBox(volume=each)) for each in steps]
    texts = [each["said"] for each in map(EventFormatter().format, events)]
    assert texts[1:] == ["backup failed: full", "is moving", "was moved"]
    assert (event_attributes(events[1])["error"], event_attributes(events[2])["moving"]) == (
        "full",
        "copying",
    )


@pytest.mark.parametrize(
    ("node", "at", "use"),
    [("n1", 0, ""), ("n2", 5, "copy"), ("n3", 4, "former copy"), ("n3", 0, "not in use")],
)
def test_the_label_for_a_nodes_copy_of_a_volume(node, at, use):
    there = Node(id=node, status=NodeStatus(state=NodeState.READY))
    assert Copy(volume="data", node=there, copied_at=at).use(DATA) == use
