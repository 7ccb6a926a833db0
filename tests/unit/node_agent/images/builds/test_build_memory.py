"""The explanation of a step's OOM kill, from the records that Linux 6.12 logs with systemd and crun."""

from contextlib import nullcontext

import pytest

from node_agent.images.builds.build_memory import explaining_oom_kills
from node_agent.runtime import kernel_log
from pyswarm.errors import Invalid

SCOPE = "/pyswarm.slice/pyswarm-build-1.scope"


@pytest.mark.parametrize(
    ("exhausted", "subject"), [(SCOPE, "build"), (f"{SCOPE}/container", "build"), ("/pyswarm.slice", "node")]
)
async def test_the_error_says_whose_memory_ran_out_and_names_the_remedy(monkeypatch, exhausted, subject):
    records = [
        f"oom-kill:mems_allowed=0,oom_memcg={exhausted},task_memcg={SCOPE}/container,task=dd,pid=5".encode(),
        b"Memory cgroup out of memory: Killed process 5 (dd) total-vm:207060kB, UID:0 oom_score_adj:1000",
    ]
    monkeypatch.setattr(kernel_log, "new_records", lambda: nullcontext(records))
    with pytest.raises(Invalid, match=f"The {subject} ran out of memory.*Add swap.*another machine"):
        async with explaining_oom_kills(SCOPE):
            raise Invalid("exit status 137")
