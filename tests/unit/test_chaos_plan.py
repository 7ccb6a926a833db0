"""A seed's fault plan is deterministic, fits within the run, and soon covers every kind of fault."""

from typing import get_args

from tests.chaos.plan import LEADER, Kind, plan

MANAGERS, WORKERS = ("m1", "m2", "m3"), ("w1", "w2")


def test_a_seed_determines_the_plan() -> None:
    assert plan(3, 60, MANAGERS, WORKERS, ("m3",)) == plan(3, 60, MANAGERS, WORKERS, ("m3",))
    assert plan(3, 60, MANAGERS, WORKERS, ("m3",)) != plan(4, 60, MANAGERS, WORKERS, ("m3",))


def test_faults_begin_and_end_within_the_run() -> None:
    for seed in range(30):
        faults = plan(seed, 60, MANAGERS, WORKERS, ("m3",))
        assert len(faults) > 8
        assert all(fault.at >= 2 and fault.at + fault.lasts <= 60 for fault in faults)
        assert [fault.at for fault in faults] == sorted(fault.at for fault in faults)


def test_every_kind_of_fault_occurs_and_targets_an_existing_node() -> None:
    faults = plan(1, 3600, MANAGERS, WORKERS, ("m3",))
    assert {fault.kind for fault in faults} == set(get_args(Kind))
    for fault in faults:
        assert fault.machine in (*MANAGERS, *WORKERS, LEADER) or fault.kind.startswith("rotate")
        assert fault.machine not in fault.others
        if fault.part in ("manager", "etcd"):
            assert fault.machine in (*MANAGERS, LEADER)
        assert str(fault).startswith(fault.kind)


def test_no_disk_is_filled_unless_a_node_has_a_small_disk() -> None:
    assert not [f for f in plan(1, 3600, MANAGERS, WORKERS, ()) if f.kind == "full disk"]
