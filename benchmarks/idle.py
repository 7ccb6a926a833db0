"""Measure the CPU time of an idle node's daemons with 50 servers that have no health check: `make bench NAME=idle`.

Each server listens on an overlay network and writes to a volume, so the agent watches its ports, memory kills and disk.
The measurement covers one whole cycle of those checks. As root.
"""

import shutil
import tempfile
import time
from pathlib import Path

from benchmarks.task import cpu_seconds
from tests.e2e.cluster import Cluster, busybox_context

TASKS = 50
SETTLE_SECONDS, MEASURED_SECONDS = 120.0, 300.0
DAEMONS = ("agent", "manager", "etcd")


def measure(cluster: Cluster) -> dict[str, float]:
    """Return each daemon's share of a core."""
    cluster.build("busybox", busybox_context(cluster.directory))
    cluster.cli("network", "create", "--driver", "overlay", "bench")
    flags = ("--name=bench", f"--replicas={TASKS}", "--network=bench", "--mount=source=data,target=/data")
    cluster.cli("service", "create", "--detach", "--init", *flags, "busybox", "httpd", "-f")
    cluster.wait_running("bench", TASKS, seconds=300)
    time.sleep(SETTLE_SECONDS)
    before = {name: cpu_seconds([cluster.pid(name)]) for name in DAEMONS}
    time.sleep(MEASURED_SECONDS)
    return {name: (cpu_seconds([cluster.pid(name)]) - before[name]) / MEASURED_SECONDS for name in DAEMONS}


def main() -> None:
    directory = Path(tempfile.mkdtemp(prefix="pyswarm-bench-"))
    cluster = Cluster(directory)
    cluster.init()
    try:
        shares = measure(cluster)
    finally:
        cluster.leave()
        shutil.rmtree(directory, ignore_errors=True)
    for name, share in {**shares, "all": sum(shares.values())}.items():
        print(f"{name:8} {share:6.2%} of a core")


if __name__ == "__main__":
    main()
