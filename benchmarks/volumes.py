"""Time a volume move compared with the bare copy tool, and measure the service's downtime.

`python benchmarks/volumes.py [--files N] [--gib N] [--rounds N]`, as root. The nodes are a lab on this machine. The
baseline is tar piped to tar, from one node's disk to the other's. The move and the baseline take turns.
"""

import argparse
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.e2e.cluster import until
from tests.e2e.lab_cluster import WEB, LabCluster, web_context

STACK = f"""
services:
  db:
    image: {WEB}
    command: sh -c "while usleep 20000; do date +%s.%N > /data/now; cat /proc/uptime > /data/alive; done"
    stop_signal: SIGKILL
    volumes: [data:/data]
    deploy: {{placement: {{constraints: [node.role==worker]}}}}
volumes: {{data: {{}}}}
"""
TAR = ("tar", "--xattrs", "--acls", "--numeric-owner")
WRITTEN = 8
"""One MiB out of this many is written to the large file; the rest are holes."""


def fill(data: Path, files: int, gib: int) -> None:
    """Create one large sparse file and many small files."""
    block = b"\1" * (1 << 20)
    with (data / "large").open("wb") as file:
        for number in range(0, gib * 1024, WRITTEN):
            file.seek(number << 20)
            file.write(block)
        file.truncate(gib << 30)
    for first in range(0, files, 1000):
        directory = data / "small" / str(first // 1000)
        directory.mkdir(parents=True)
        for number in range(first, min(first + 1000, files)):
            (directory / str(number)).write_bytes(b"x" * 100)


def measure_tar(source: Path, target: Path) -> float:
    """Return the seconds that plain tar takes."""
    target.mkdir()
    began = time.monotonic()
    with subprocess.Popen(
        (*TAR, "--create", "--sparse", "--directory", str(source), "."), stdout=subprocess.PIPE
    ) as sending:
        subprocess.run(
            (*TAR, "--extract", "--same-owner", "--directory", str(target)), stdin=sending.stdout, check=True
        )
    subprocess.run(("sync", "--file-system", str(target)), check=True)
    took = time.monotonic() - began
    shutil.rmtree(target)
    return took


def measure_move(swarm: LabCluster) -> tuple[float, float]:
    """Return the seconds that a move takes, and the seconds during which the service did not write."""
    home, other = worker_names(swarm)
    file = "agent/volumes/shop_data/_data/alive"
    source_file, target_file = (swarm.lab.machine(name).state / file for name in (home, other))
    began = time.monotonic()
    command = swarm.first.argv(["pyswarm", "volume", "move", "shop_data", other])
    process = subprocess.Popen(command, env=swarm.first.environment)
    last, gap, took, seen = began, 0.0, 0.0, 0.0
    while not took or last < began + took:  # until the service has written after the move
        if not took and process.poll() is not None:
            took = time.monotonic() - began
        for path in (source_file, target_file):
            try:
                now = float(path.read_text().split()[0])
            except OSError, IndexError:  # the file is on the other node, or is being written
                continue
            if now > seen:
                gap, last, seen = max(gap, time.monotonic() - last), time.monotonic(), now
        time.sleep(0.005)
    assert process.returncode == 0
    return took, gap


def worker_names(swarm: LabCluster) -> tuple[str, str]:
    """Return the names of the worker that runs the service and of the other worker."""
    (home,) = swarm.where(swarm.wait_running("shop_db", 1))
    return home, {"w1": "w2", "w2": "w1"}[home]


def main() -> None:
    options = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    options.add_argument("--files", type=int, default=0, help="small files (default 0)")
    options.add_argument("--gib", type=int, default=10, help="size of the large file (default 10)")
    options.add_argument("--rounds", type=int, default=3)
    args = options.parse_args()
    directory = Path(tempfile.mkdtemp(prefix="psvol-", dir="/var/tmp"))
    swarm = LabCluster("o", 1, 2)
    try:
        swarm.init()
        swarm.lab.join_all()
        swarm.build(WEB, web_context(directory))
        (directory / "compose.yml").write_text(STACK)
        swarm.cli("stack", "deploy", "-d", "-c", str(directory / "compose.yml"), "shop")
        home, _ = worker_names(swarm)
        fill(swarm.lab.machine(home).state / "agent/volumes/shop_data/_data", args.files, args.gib)
        ratios: list[float] = []
        gaps: list[float] = []
        for _ in range(args.rounds):
            home, other = worker_names(swarm)
            data = swarm.lab.machine(home).state / "agent/volumes/shop_data/_data"
            baseline = measure_tar(data, swarm.lab.machine(other).state / "bare")
            took, gap = measure_move(swarm)
            until(
                lambda home=home: not (swarm.lab.machine(home).state / "agent/volumes/shop_data").exists(),
                "the volume is removed from its previous node",
            )
            print(f"tar {baseline:.1f} s, move {took:.1f} s, downtime {gap:.2f} s")
            ratios.append(took / baseline)
            gaps.append(gap)
        print(f"ratio {statistics.median(ratios):.2f}, downtime {statistics.median(gaps):.2f} s (medians)")
    finally:
        swarm.leave()
        shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
