"""The example stacks, their base image's build context, and free ports for them."""

import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]
STACKS = ROOT / "examples" / "stacks"
CACHE = ROOT / "build" / "examples" / "base"


def base_context() -> Path:
    """The build context of debian-base; its root file system is made once and kept under build/."""
    script = ROOT / "examples" / "base" / "rootfs.sh"
    # The lock makes a second worker wait for the first one's result.
    made = subprocess.run(
        ["flock", "--close", script, script, CACHE], capture_output=True, text=True, check=False
    )
    assert made.returncode == 0, made.stderr
    shutil.copy(ROOT / "examples" / "base" / "Dockerfile", CACHE)
    return CACHE
