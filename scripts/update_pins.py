"""Pins the files that nodes are built from: the newest Python of the channel, and the libraries of constraints.txt."""

import asyncio
import hashlib
import subprocess
import sys
import tempfile
from pathlib import Path

from rattler import BuildString, GenericVirtualPackage, PackageName, Version, solve
from uv import find_uv_bin

from pyswarm.bootstrap.pins import CHANNEL, MACHINES, PYTHON, Pin

ROOT = Path(__file__).parents[1]
GLIBC_MINOR = 36
"""Debian 12, the oldest supported system, has glibc 2.36."""
UNUSED = (
    *("ca-certificates", "tzdata"),  # the system's are used, which apt updates
    *("tk", "ncurses", "libedit", "readline"),  # windows and line editing
    *("ld_impl_", "libgomp", "_openmp_mutex", "python_abi"),  # for compiling extensions
)
"""How the names begin of Python's dependencies that nodes do without."""
HEADER = "# The SHA-256 checksums of the files that a node with this CPU is built from. `make pins` updates them.\n"


async def python_pins(machine: str) -> list[Pin]:
    system = {"__glibc": f"2.{GLIBC_MINOR}", "__linux": "6.1", "__unix": "0"}
    records = await solve(
        [CHANNEL],
        [f"python {PYTHON}.* *_cp{PYTHON.replace('.', '')}"],  # not the free-threaded build
        platforms=[MACHINES[machine], "noarch"],
        virtual_packages=[
            GenericVirtualPackage(PackageName(name), Version(version), BuildString("0"))
            for name, version in system.items()
        ],
    )
    used = (record for record in records if not record.file_name.startswith(UNUSED))
    return [Pin(record.sha256.hex(), f"{record.subdir}/{record.file_name}") for record in used]


def wheel_pins(machine: str) -> list[Pin]:
    # pip would evaluate the requirements' markers for this machine, whatever --platform says.
    resolve = [find_uv_bin(), "pip", "compile", "--no-header", "--no-annotate", "--only-binary=:all:"]
    resolve += [f"--python-version={PYTHON}", f"--python-platform={machine}-manylinux_2_{GLIBC_MINOR}"]
    resolve += ["--constraints=constraints.txt", "pyproject.toml"]
    requirements = subprocess.check_output(resolve, cwd=ROOT, text=True, stderr=subprocess.DEVNULL).split()
    tags = [*(f"manylinux_2_{minor}" for minor in range(GLIBC_MINOR, 4, -1)), "manylinux2014"]
    with tempfile.TemporaryDirectory() as directory:
        download = [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--only-binary=:all:"]
        download += [f"--python-version={PYTHON}", *(f"--platform={tag}_{machine}" for tag in tags)]
        # Without this machine's settings, which may add wheels that no server can download.
        isolated = ["env", "-u", "PIP_FIND_LINKS", "PIP_CONFIG_FILE=/dev/null"]
        subprocess.run([*isolated, *download, f"--dest={directory}", *requirements], check=True)
        return [
            Pin(hashlib.sha256(file.read_bytes()).hexdigest(), file.name)
            for file in Path(directory).iterdir()
        ]


def main() -> None:
    for machine in MACHINES:
        pins = [*asyncio.run(python_pins(machine)), *wheel_pins(machine)]
        pins.sort(key=lambda pin: (pin.is_wheel, pin.name.lower()))
        (ROOT / f"pyswarm/bootstrap/{machine}.txt").write_text(HEADER + "".join(f"{pin}\n" for pin in pins))


if __name__ == "__main__":
    main()
