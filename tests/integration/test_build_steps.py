"""RUN steps in real containers: their confinement, their mounts, and what they leave behind."""

import asyncio
import json
import os
import shutil
import sys
import tempfile
from contextlib import nullcontext
from pathlib import Path

import pytest

from node_agent.images.builds.build_log import StepOutput
from node_agent.images.builds.build_node import BuildNode
from node_agent.images.builds.copy.source_tree import SourceTree
from node_agent.images.builds.layers.cache import LayerCache
from node_agent.images.builds.layers.snapshot import Snapshot
from node_agent.images.builds.plan.steps import (
    BindMount,
    CacheMount,
    FromContext,
    InlineFile,
    Run,
    SecretMount,
    SshMount,
    TmpfsMount,
)
from node_agent.images.builds.run.oci_config import StepConfigs
from node_agent.images.builds.run.options import read_options
from node_agent.images.builds.run.runner import StepRunner
from node_agent.images.builds.run.ssh import forwarding_agent
from node_agent.images.store.platforms import node_platform
from node_agent.images.store.program import Buildah
from node_agent.interfaces import Paths
from node_agent.runtime import cgroups
from node_agent.storage import mounts
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.host.subprocesses import spawn
from pyswarm.images.access import RegistryAccess
from pyswarm.plumbing.clock import RandomIds, SystemClock
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.root

USES_CRUN = os.environ.get("PYSWARM_TEST_RUNTIME") == "crun"
SECRETS = ({"id": "token", "value": "hidden"},)


def shell(command: str, **fields) -> Run:
    return Run(argv=("/bin/sh", "-c", command), platform=node_platform(), **fields)


class Steps:
    """Runs steps on a file system that has only busybox."""

    def __init__(self, directory: Path, cgroup: str) -> None:
        self.directory, self.cgroup = directory, cgroup
        self.base, self.context = directory / "base", directory / "context"
        self.context.mkdir(exist_ok=True)
        (self.base / "bin").mkdir(parents=True, exist_ok=True)
        shutil.copy("/bin/busybox", self.base / "bin/sh")
        self.node = BuildNode(memory_limit=0, apparmor_profile="", cgroup_parent=cgroup, uses_crun=USES_CRUN)
        buildah = Buildah(Paths(state=directory / "state", run=directory / "run"), RegistryAccess())
        self.runner = StepRunner(
            self.node, buildah, LayerCache(directory / "cache", buildah.tmp, SystemClock())
        )

    async def run(self, step: Run, progress=None, drain=lambda: asyncio.sleep(0), **request) -> list[str]:
        self.upper = Path(tempfile.mkdtemp(dir=self.directory))
        self.upper.chmod(0o755)
        options, lines = read_options(BuildImage(context=".", **request), self.node, RegistryAccess()), []
        sources = {FromContext(): SourceTree(self.context)}
        write = progress or (lambda text: lines.extend(text.split("\n")))
        output = StepOutput(write, lambda text: write(f"stderr: {text}"), drain)
        await self.runner.run(step, Snapshot(base=(self.base,)), self.upper, options, sources, output)
        return lines

    def changes(self) -> set[str]:
        return {str(path.relative_to(self.upper)) for path in self.upper.rglob("*")} - {"dev", "proc", "sys"}

    def containers(self) -> list[Path]:
        """Return the cgroups and bundles of steps."""
        parents = [*map(Path, cgroups.detect().directories(self.cgroup)), self.directory / "run/build-steps"]
        return [path for parent in parents for path in parent.glob("build-*")]


@pytest.fixture
def steps(tmp_path):
    steps = Steps(tmp_path, f"/steps-{RandomIds().new_id()}")
    yield steps
    leftovers = [*steps.containers(), *mounts.mounts_below(tmp_path)]
    cgroups.kill(cgroups.detect(), steps.cgroup)
    cgroups.remove(cgroups.detect(), steps.cgroup)
    mounts.unmount_below(tmp_path)
    assert leftovers == []


async def test_a_step_is_confined(steps):
    script = "grep -E '^(CapEff|Seccomp):' /proc/1/status; cat /proc/1/oom_score_adj; ulimit -n"
    script += "; grep -c : /proc/net/dev"
    output = await steps.run(shell(script, network="none"), ulimits=("nofile=99:100",))
    assert output == ["CapEff:\t00000000a80425fb", "Seccomp:\t2", "1000", "99", "1"]


def test_a_step_has_the_nodes_apparmor_profile_unless_it_is_privileged(tmp_path):
    node = BuildNode(memory_limit=0, apparmor_profile="default")
    for privileged, profile in ((False, "default"), (True, None)):
        options = read_options(BuildImage(context=".", privileged=privileged), node, RegistryAccess())
        StepConfigs(node).write(tmp_path, shell("true"), options, tmp_path, ())
        process = json.loads((tmp_path / "config.json").read_text())["process"]
        assert process.get("apparmorProfile") == profile
        assert ("CAP_SYS_ADMIN" in process["capabilities"]["bounding"]) == privileged


async def test_mounts_leave_nothing_in_the_layer_or_their_source(steps):
    (steps.context / "file").write_text("original\n")
    (steps.base / "etc").mkdir()
    (steps.base / "etc/resolv.conf").symlink_to("../run/resolver/conf")
    step = shell(
        "set -e; echo changed | tee /a/tree/file /a/tree/cache/x /file /tmp/x /a/kept; cat /ro/file /same/x; "
        "touch /ro/new 2>/dev/null || echo refused; stat -c '%a %u' /run/secrets/token; /dev/pipes/script",
        mounts=(
            CacheMount(target="/a/tree/cache", id="cache", sharing="locked"),
            CacheMount(target="/same", id="cache", sharing="locked"),
            BindMount(target="/a/tree", read_only=False),
            BindMount(target="/file", source="file", read_only=False),
            BindMount(target="/ro"),
            TmpfsMount(target="/tmp"),
            SecretMount(id="token", target="/run/secrets/token", env="TOKEN", uid=5),
        ),
        script=InlineFile("script", "#!/bin/sh\necho $TOKEN"),
    )
    assert await steps.run(step, secrets=SECRETS) == [
        "changed",
        "original",
        "changed",
        "refused",
        "400 5",
        "hidden",
    ]
    assert steps.changes() == {"a", "a/kept"}
    assert {path.name: path.read_text() for path in steps.context.iterdir()} == {"file": "original\n"}


async def test_a_mount_inside_a_read_only_mount_leaves_the_context_unchanged(steps):
    step = shell("! touch /src/new", mounts=(BindMount(target="/src"), TmpfsMount(target="/src/out")))
    with nullcontext() if USES_CRUN else pytest.raises(Invalid, match="read-only file system"):
        await steps.run(step)
    assert list(steps.context.iterdir()) == []


async def test_a_program_that_the_node_cannot_execute_gets_a_hint(steps):
    (steps.base / "foreign").write_bytes(b"\x7fELF")
    (steps.base / "foreign").chmod(0o755)
    with pytest.raises(Invalid, match="install an emulator"):
        await steps.run(Run(argv=("/foreign",), platform="linux/s390x"))


async def test_a_step_waits_for_its_reader_and_can_be_stopped_meanwhile(steps, monkeypatch):
    monkeypatch.setattr("node_agent.images.builds.run.container._STOP_TIMEOUT", 10 * DEADLINE)
    written, waiting = [], asyncio.Event()

    async def drain():
        waiting.set()
        await asyncio.Event().wait()

    running = asyncio.create_task(steps.run(shell("yes"), written.append, drain))
    await asyncio.wait_for(waiting.wait(), DEADLINE)
    running.cancel()
    await asyncio.wait({running}, timeout=DEADLINE)
    assert running.cancelled() and len(written) == 1


async def test_a_user_can_write_long_lines_and_errors(steps):
    step = shell("printf %0300000d 0 > /dev/stdout; echo bad > /dev/stderr", user="7")
    output = await steps.run(step, mark_errors=True)
    output.remove("stderr: bad")
    assert "".join(output) == "0" * 300_000 and len(output) > 2


@pytest.mark.parametrize(
    ("step", "reason"),
    [
        (shell("exit 7"), "^exit status 7$"),
        (Run(argv=("missing",), platform=node_platform()), "missing.*not found"),
        (shell("true", user="nobody"), "unable to find user nobody"),
        (shell("true", mounts=(SecretMount(id="a", target="/a", required=True),)), "secret a is required"),
        (shell("true", mounts=(SshMount(target="/a", required=True),)), "SSH key default is required"),
    ],
)
async def test_a_failure_has_a_reason(steps, step, reason):
    with pytest.raises(Invalid, match=reason):
        await steps.run(step)


async def test_a_step_that_exceeds_its_memory_says_so(steps):
    with pytest.raises(Invalid, match="The build ran out of memory"):
        await steps.run(
            shell("dd if=/dev/zero of=/dev/null bs=99M count=1"),
            limits={"memory": "32m", "memory-swap": "32m"},
        )


async def test_repeated_cancelling_still_removes_the_container(steps):
    started = asyncio.Event()
    running = asyncio.create_task(steps.run(shell("echo started; sleep 99"), lambda line: started.set()))
    async with asyncio.timeout(DEADLINE):
        await started.wait()
        assert steps.containers()
        while running.cancel():  # noqa: ASYNC110
            await asyncio.sleep(0.001)
    assert steps.containers() == []


def test_a_cancelled_step_is_removed_although_the_event_loop_ends(steps):
    async def cancel_and_exit() -> None:
        started = asyncio.Event()
        running = asyncio.create_task(steps.run(shell("echo started; sleep 99"), lambda line: started.set()))
        await asyncio.wait_for(started.wait(), DEADLINE)
        running.cancel()
        await asyncio.sleep(0)

    asyncio.run(cancel_and_exit())  # cancels all remaining tasks, as when the agent stops
    assert steps.containers() == []


@pytest.mark.extended
async def test_a_step_dies_with_the_agent(steps):
    command = (sys.executable, "-u", "-m", __name__, str(steps.directory), steps.cgroup)
    async with spawn(*command, stderr=None) as agent:
        assert await agent.stdout.readline() == b"started\n"
        assert steps.containers()
    async with asyncio.timeout(DEADLINE):
        while steps.containers():  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    mounts.unmount_below(steps.directory)  # as the next agent does


async def test_a_step_can_sign_with_a_key_but_not_remove_it(tmp_path):
    async def succeeds(*command, cwd=tmp_path) -> bool:
        async with spawn(*map(str, command), cwd=cwd, env={"SSH_AUTH_SOCK": "step"}) as process:
            return await process.wait() == 0

    key = tmp_path / "key"
    assert await succeeds("ssh-keygen", "-t", "ed25519", "-N", "", "-f", key)
    key.chmod(0o644)
    async with forwarding_agent([key], tmp_path / ("long" * 30)) as socket:
        assert not await succeeds("ssh-add", "-D", cwd=socket.parent)
        assert await succeeds("ssh-add", "-T", f"{key}.pub", cwd=socket.parent)


if __name__ == "__main__":  # the agent that is killed
    asyncio.run(Steps(Path(sys.argv[1]), sys.argv[2]).run(shell("echo started; sleep 99"), print))
