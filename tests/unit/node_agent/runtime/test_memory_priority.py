"""Which process is killed when memory runs out, and whose memory it was."""

import pytest

from node_agent.runtime import kernel_log, memory
from node_agent.runtime.cgroups import CgroupLayout
from node_agent.runtime.oci_spec.oom_scale import OomScale


@pytest.mark.parametrize(
    ("minimum", "reserved", "scores"),
    [
        (-1000, 0, (0, 0)),
        (-1000, 400, (-400, 0)),
        (-1000, 700, (-499, 201)),
        (7, 400, (7, 407)),
        (0, 5000, (0, 999)),
    ],
)
def test_scores_with_and_without_a_reservation(minimum, reserved, scores):
    scale = OomScale(memory=1000, minimum=minimum, largest_reservation=reserved)
    assert (scale.score(reserved), scale.score(0)) == scores


@pytest.mark.parametrize(
    ("scope", "node"), [(b"global_oom", True), (b"oom_memcg=/p", True), (b"oom_memcg=/p/t", False)]
)
def test_the_kernel_log_says_whose_memory_ran_out(scope, node):
    (kill,) = kernel_log.oom_kills(
        [
            b"6,1,1,-;oom-kill:nodemask=(null),mems_allowed=0,%s,task_memcg=/p/t/container,task=dd,pid=5,uid=0"
            % scope,
            b"3,2,1,-;Memory cgroup out of memory: Killed process 5 (dd) total-vm:1kB, UID:0 oom_score_adj:-40",
        ]
    )
    assert (kill.pid, kill.score, kill.came_from_above("/p/t")) == (5, -40, node)


def test_limits_on_cgroup_v2(tmp_path):
    layout = CgroupLayout(unified=str(tmp_path))
    (tmp_path / "p").mkdir()
    (tmp_path / "p/memory.max").write_text("max\n")
    (tmp_path / "memory.max").write_text("4000\n")
    assert (memory.node_memory(layout, "/p/t"), memory.build_limit(layout, 4000)) == (4000, 0)
    (tmp_path / "cgroup.subtree_control").write_text("cpu memory\n")
    assert memory.build_limit(layout, 4000) == 3000
