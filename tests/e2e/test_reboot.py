"""After a power failure, the next start restores the desired state and leaves nothing over."""

import os
import shutil
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from pyswarm.host import daemons
from pyswarm.objects import TaskState
from pyswarm.specs import (
    ContainerSpec,
    Mount,
    NetworkAttachmentSpec,
    NetworkSpec,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
)
from tests.e2e.cluster import Cluster, until
from tests.e2e.machine import processes

pytestmark = [pytest.mark.e2e, pytest.mark.root]

COUNT = "echo started >> /data/starts; trap 'exit 0' TERM; while :; do sleep 1000 & wait $!; done"


def crash(cluster: Cluster) -> None:
    """Simulate a power failure: kill every process, remove every mount and link, and empty the tmpfs."""
    containers = cluster.containers().values()

    def signal_all(number: signal.Signals) -> set[int]:
        found = set(processes(str(cluster.directory))) - {os.getpid()}
        for pid in (*found, *containers):
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        return found

    # The daemons restart each other, so none may see another die.
    signal_all(signal.SIGSTOP)
    until(lambda: not signal_all(signal.SIGKILL), "all processes are gone")
    lines = Path("/proc/self/mounts").read_text().splitlines()
    mounts = [line.split(" ")[1] for line in lines if f" {cluster.directory}/" in line]
    for mount in sorted(mounts, reverse=True):
        subprocess.run(["umount", "-l", mount], check=True)
    shutil.rmtree(cluster.run)
    for link in Path("/sys/class/net").glob(f"{cluster.options.link_prefix}*"):
        # The kernel may have removed it already: a veth is deleted with the namespace of its other end.
        subprocess.run(["ip", "link", "delete", link.name], check=False)
        until(lambda link=link: not link.exists(), f"{link.name} is gone")
    subprocess.run(["nft", "delete", "table", "ip", f"pyswarm_{cluster.options.link_prefix}"], check=True)


def test_everything_comes_back(own: Cluster) -> None:
    own.ask(lambda client: client.create(NetworkSpec(name="net")))
    container = ContainerSpec(
        image="busybox", args=("sh", "-c", COUNT), mounts=(Mount(source="data", target="/data"),)
    )
    task = TaskSpec(
        container=container, networks=(NetworkAttachmentSpec(target="net"),), restart=RestartPolicy(delay=0.2)
    )
    own.ask(lambda client: client.create(ServiceSpec(name="web", task=task, mode=ServiceMode(replicas=3))))
    before = {t.id for t in own.wait_running("web", 3)}
    crash(own)
    daemons.start(own.config)
    until(lambda: own.pid("agent") and (own.run / "pyswarm.sock").exists(), "the daemons are up")
    # Until the agent has registered, the managers still have the state from before the crash.
    until(
        lambda: not before & {t.id for t in own.running("web")},
        "the lost tasks are no longer recorded as running",
    )
    after = own.wait_running("web", 3)
    assert not before & {t.id for t in after}, "a container cannot have survived"
    lost = [t for t in own.tasks("web") if t.id in before]
    assert lost, "the task history lacks the tasks lost in the crash"
    assert all(t.status.state > TaskState.RUNNING for t in lost)
    starts = (own.state / "agent" / "volumes" / "data" / "_data" / "starts").read_text()
    assert starts.count("started") == 6
    assert set(own.containers()) == {t.id for t in after}
    known = {path.name for path in (own.run / "agent" / "netns").iterdir()}
    assert known == {t.id for t in after}
