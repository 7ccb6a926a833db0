"""Containers behave as under Docker, whatever the machine's runc and init system do."""

import os
import shutil
import struct
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.interfaces import BindMount
from node_agent.runtime import cgroups, oci
from node_agent.runtime.container import Container
from node_agent.runtime.oci import Conmon
from node_agent.runtime.programs import OciRuntimes
from pyswarm.errors import Invalid
from pyswarm.specs import ResourceRequirements, Resources
from tests.integration.containers import Make, ended, output, run, shell

pytestmark = pytest.mark.root


async def test_oom_kill_is_reported_after_the_cgroup_was_removed(
    runtime: Conmon, make: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    """systemd removes an empty scope immediately, and conmon then misses the kill."""
    end = Container._set_exit

    def too_late(container: Container, code: int, finished: float) -> None:
        assert cgroups.remove(container.layout, container.record.cgroup)
        (container.bundle / "oom").unlink(missing_ok=True)
        end(container, code, finished)

    monkeypatch.setattr(Container, "_set_exit", too_late)
    limit = ResourceRequirements(limits=Resources(memory=16 << 20), swap=0)
    greedy = make("/bin/dd", "if=/dev/zero", "of=/dev/null", "bs=64M", "count=1", resources=limit)
    assert (await ended(runtime, await run(runtime, greedy))).oom_killed
    other = make("/bin/sh", "-c", "exit 137", resources=limit)
    assert not (await ended(runtime, await run(runtime, other))).oom_killed


async def test_a_memory_limit_too_small_for_the_runtime_is_named(runtime: Conmon, make: Make) -> None:
    """Which limit is too small depends on the runtime, so the parent cgroup gets one that it cannot start with."""
    parent = Path(runtime.layout.directory(make.paths.cgroup_parent, "memory"))
    parent.mkdir()
    tiny = str((16 if runtime.uses_crun else 256) << 10)
    for name in ("memory.max", "memory.swap.max", "memory.limit_in_bytes", "memory.memsw.limit_in_bytes"):
        if (parent / name).exists():
            (parent / name).write_text(tiny)
    with pytest.raises(Invalid, match=r"too small to start a container"):
        await runtime.create(make(resources=ResourceRequirements(limits=Resources(memory=6 << 20), swap=0)))


async def test_warnings_of_runc_stay_out_of_the_containers_log(
    runtime: Conmon, make: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    build = oci.build

    def with_warning(*arguments, **named):
        bundle = build(*arguments, **named)
        bundle.config["linux"]["resources"]["memory"] = {"kernel": 1 << 30}  # runc warns that it ignores this
        return bundle

    monkeypatch.setattr(oci, "build", with_warning)
    assert await shell(runtime, make, "echo hello") == "hello\n"


async def test_tmpfs_has_the_requested_mode_or_else_the_images(runtime: Conmon, make: Make) -> None:
    for name in ("asked", "kept"):
        (make.rootfs / name).mkdir()
        (make.rootfs / name).chmod(0o750)
    mounts = (
        BindMount(source="tmpfs", target="/asked", type="tmpfs", options=("mode=1777",)),
        BindMount(source="tmpfs", target="/kept", type="tmpfs", options=()),
        BindMount(source="tmpfs", target="/new", type="tmpfs", options=()),
    )
    modes = await shell(runtime, make, "stat -c %a /asked /kept /new", launch={"mounts": mounts})
    assert modes.split() == ["1777", "750", "1777"]


async def test_a_container_that_was_created_ahead_is_reused_without_the_runtime(
    runtime: Conmon, make: Make, monkeypatch
) -> None:
    launch = make()
    pid = await runtime.create(launch)
    with monkeypatch.context() as patch:
        patch.delattr(OciRuntimes, "run")
        assert await runtime.create(launch) == pid


async def test_a_file_can_be_bound_recursively_read_only(runtime: Conmon, make: Make, tmp_path: Path) -> None:
    (tmp_path / "file").write_text("kept\n")
    bind = BindMount(source=str(tmp_path / "file"), target="/file", options=("rbind", "rro"))
    script = "(echo changed > /file) 2> /dev/null; cat /file"
    assert await shell(runtime, make, script, launch={"mounts": (bind,)}) == "kept\n"


async def test_limits_change_without_a_process_limit(runtime: Conmon, make: Make) -> None:
    launch = make(resources=ResourceRequirements(limits=Resources(pids=-1)))
    task_id = await run(runtime, launch)
    spec = replace(launch.task.spec, resources=ResourceRequirements(limits=Resources(memory=64 << 20)))
    await runtime.limit(replace(launch.task, spec=spec))
    assert (await runtime.stats(task_id)).memory_limit == 64 << 20


async def test_file_capabilities_work_for_a_user_under_no_new_privileges(runtime: Conmon, make: Make) -> None:
    program: Path = make.rootfs / "sbin/grep"
    shutil.copy(make.rootfs / "bin/busybox", program)
    net_raw = 1 << 13
    os.setxattr(program, "security.capability", struct.pack("<5I", 0x02000001, net_raw, 0, 0, 0))
    for grep, expected in (("/sbin/grep", net_raw), ("/bin/grep", 0)):
        user = {"user": (1000, 1000, ())}
        launch = make(grep, "CapEff", "/proc/self/status", no_new_privileges=True, launch=user)
        assert int((await output(runtime, make.paths, launch)).split()[1], 16) == expected


async def test_a_tmpfs_in_a_read_only_root_is_usable_by_its_owner(runtime: Conmon, make: Make) -> None:
    options = ("noexec", "nosuid", "nodev", "exec", "mode=0700", "uid=12", "gid=34")
    tmpfs = BindMount(source="tmpfs", target="/own", type="tmpfs", options=options)
    script = (
        "exec 2>&1; cp /bin/busybox /own && /own/busybox stat -c '%a %u:%g' /own || grep own /proc/mounts"
    )
    launch = {"mounts": (tmpfs,), "user": (12, 34, ())}
    assert await shell(runtime, make, script, read_only=True, launch=launch) == "700 12:34\n"
