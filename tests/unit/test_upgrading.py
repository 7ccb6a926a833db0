"""Which node is upgraded when, with what, and what speaks against going on."""

from __future__ import annotations

import dataclasses

import pytest

from cli.machine.packages import chosen, version_of
from cli.machine.upgrading import in_order, name_of, unwell
from node_agent.self_update.packing import Installed, Unpackable, fitting
from pyswarm.errors import Invalid, NotFound
from pyswarm.objects import ManagerStatus, Node, NodeDescription, NodeState, NodeStatus


def node(name: str, manager: str = "", state: NodeState = NodeState.READY) -> Node:
    """`manager`: "" for a worker, `leader`, `reachable` or `unreachable`."""
    status = ManagerStatus(
        leader=manager == "leader",
        reachability="unreachable" if manager == "unreachable" else "reachable",
    )
    return Node(
        id=name,
        description=NodeDescription(hostname=name),
        status=NodeStatus(state=state),
        manager_status=status if manager else None,
    )


def test_managers_come_first_and_the_leader_last() -> None:
    nodes = [node("w2"), node("m1", "leader"), node("w1"), node("m3", "reachable"), node("m2", "reachable")]
    assert [name_of(each) for each in in_order(nodes)] == ["m2", "m3", "w1", "w2", "m1"]


def test_no_node_is_upgraded_beside_one_that_is_not_well() -> None:
    well = [node("m1", "leader"), node("w1")]
    assert unwell(well[1], well) == ""
    assert "m2" in unwell(well[1], [*well, node("m2", "unreachable")])
    assert "down" in unwell(node("w1", state=NodeState.DOWN), well)


@pytest.mark.parametrize(
    ("kind", "system", "files", "found"),
    [
        ("wheel", "debian12_amd64", ["a/pyswarm-1.2-py3-none-any.whl"], ["a/pyswarm-1.2-py3-none-any.whl"]),
        ("wheel", "", ["pyswarm-1.2-py3-none-any.whl", "h2-1-py3-none-any.whl"], None),
        (
            "deb",
            "debian12_amd64",
            ["p_1+debian13_amd64.deb", "p_1+debian12_amd64.deb"],
            ["p_1+debian12_amd64.deb"],
        ),
        ("checkout", "debian12_amd64", ["p_1+debian12_amd64.deb"], ["p_1+debian12_amd64.deb"]),
        ("deb", "debian12_amd64", ["p_1+debian12_arm64.deb"], "none of the packages is for its system"),
        ("deb", "debian12_amd64", ["p.whl"], "a wheel cannot replace that"),
        ("checkout", "debian12_amd64", ["p.whl"], "update /src with git"),
    ],
)
def test_a_node_takes_what_fits_it(
    kind: str, system: str, files: list[str], found: list[str] | str | None
) -> None:
    here = Installed(kind, "1.0", "/src", system)  # type: ignore[arg-type]  # a Literal, from the table
    if isinstance(found, str):
        with pytest.raises(Unpackable, match=found):
            fitting(files, here)
    else:
        assert fitting(files, here) == (found or files)


def test_packages_tell_their_version() -> None:
    assert version_of("pyswarm_0.3.0+debian12_amd64.deb") == "0.3.0"
    assert version_of("pyswarm-0.3.0rc1-py3-none-any.whl") == "0.3.0rc1"
    assert version_of("other-0.3.0-py3-none-any.whl") == ""


def test_what_is_no_package_is_refused(tmp_path: object) -> None:
    from pathlib import Path

    place = Path(str(tmp_path))
    for name in ("pyswarm-1.0-py3-none-any.whl", "pyswarm-2.0-py3-none-any.whl", "notes.txt"):
        (place / name).touch()
    files = [str(place / name) for name in sorted(each.name for each in place.iterdir())]
    with pytest.raises(NotFound, match="no such file"):
        chosen(["missing.deb"], place)
    with pytest.raises(Invalid, match=r"versions 1\.0, 2\.0"):
        chosen(files[1:], place)
    with pytest.raises(Invalid, match="none of pyswarm's"):
        chosen(files[:1], place)
    assert dataclasses.asdict(chosen(files[1:2], place))["version"] == "1.0"
