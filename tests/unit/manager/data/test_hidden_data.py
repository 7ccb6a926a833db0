"""A change to a volume's settings is a risk if new tasks would no longer get its data."""

from dataclasses import replace

import pytest

from manager.data.requests.changes import with_new_spec
from pyswarm.objects import Node, Volume, VolumeUse
from pyswarm.specs import Driver, VolumeSpec
from pyswarm.status.risks import RiskCode
from tests.unit.staged_risks import risks_of

LOCAL = VolumeSpec(name="data")
USE = VolumeUse(stack="shop", service="db", slot=1, path="/db", subpath="/", since=0)
PER_NODE = replace(LOCAL, per_node=True)


def with_options(**options):
    return replace(LOCAL, driver=Driver(options=options))


def nfs(address):
    return with_options(type="nfs", o=f"addr={address}", device=":/data")


def directory(path):
    return with_options(type="none", o="bind", device=path)


def find_texts(before, after, *, is_used=True, nodes=("n1", "n2")):
    volume = Volume(id="v", spec=before)
    if is_used:
        home = "" if before.driver.options else "n1"
        volume = replace(volume, node_id=home, stored_on=home, uses=(USE,))
    objects = [volume, *(Node(id=id) for id in nodes)]
    risks = risks_of(objects, lambda tx: tx.put(with_new_spec(tx.view.get(Volume, "v"), after)))
    return [risk.text for risk in risks if risk.code == RiskCode.VOLUME_DATA_HIDDEN]


@pytest.mark.parametrize(
    ("before", "after", "place"),
    [
        (LOCAL, PER_NODE, "on n1"),
        (LOCAL, nfs("nas"), "on n1"),
        (LOCAL, with_options(type="tmpfs", device="tmpfs"), "on n1"),
        (nfs("nas"), LOCAL, "in :/data"),
        (directory("/srv/a"), LOCAL, "in /srv/a"),
        (directory("/srv/a"), directory("/srv/b"), "in /srv/a"),
    ],
)
def test_other_storage_under_a_used_volume_is_a_risk(before, after, place):
    (text,) = find_texts(before, after)
    assert f"stays {place}" in text
    assert find_texts(before, after, is_used=False) == []


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (LOCAL, replace(LOCAL, labels={"a": "b"})),
        (nfs("nas"), nfs("nas.example")),
        (directory("/srv/a"), directory("/srv/a/")),
        (with_options(type="tmpfs", device="tmpfs"), LOCAL),
    ],
)
def test_a_change_that_keeps_the_data_is_no_risk(before, after):
    assert find_texts(before, after) == []


def test_per_node_is_no_risk_on_the_only_node():
    assert find_texts(LOCAL, PER_NODE, nodes=("n1",)) == []
