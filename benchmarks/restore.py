"""Time `pyswarm restore` of a three-node cluster from S3, compared with bare restic.

`make bench NAME=restore ARGS="--megabytes N"`, as root. The baseline is one `restic restore` after another, for the
state, three volumes and three images. The restore's time ends when the command has seen all services running.
"""

import argparse
import os
import tempfile
import time
from pathlib import Path

from tests.e2e.lost_cluster import STACKS, bare_restore, checksum, lost_cluster


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=100, help="the size of each volume")
    megabytes = parser.parse_args().megabytes
    with (
        tempfile.TemporaryDirectory(dir="/var/tmp") as scratch,
        lost_cluster(Path(scratch), megabytes) as lost,
    ):
        size, bare = bare_restore(lost.destination, Path(scratch, "bare"), STACKS, snapshots=7)
        started = time.monotonic()
        restored = lost.new.exec("pyswarm", *lost.restore, timeout=None)
        seconds = time.monotonic() - started
        print(restored.stderr + restored.stdout)
        assert {stack: checksum(lost.new, stack) for stack in STACKS} == lost.checksums
        print(f"{size / 1e6:.0f} MB, load average {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")
        print(f"bare restic      {bare:6.1f} s\npyswarm restore  {seconds:6.1f} s")


if __name__ == "__main__":
    main()
