"""Direct and relayed paths with the kernel's WireGuard: one guest runs the lab of `wireguard_lab.py`."""

import base64
import io
import shutil
import tarfile

from tests.machines import images
from tests.machines.debian import CHECKOUT, DEBIAN_13
from tests.machines.guest import DEADLINE


def lab_files() -> str:
    """Return the lab's code and the host's static busybox, as a tar archive in Base64."""
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w", dereference=True) as archive:
        for pattern in ("tests/lane.py", "tests/e2e/*.py", "tests/machines/wireguard_lab.py"):
            for path in CHECKOUT.glob(pattern):
                archive.add(path, path.relative_to(CHECKOUT))
        archive.add(shutil.which("busybox") or "busybox", "bin/busybox")
    return base64.b64encode(content.getvalue()).decode()


def test_nodes_behind_nat_serve_a_stack(boot) -> None:
    (guest,) = boot(images.installed_server(DEBIAN_13))
    guest.run("base64 -d | tar -x", lab_files())
    lab = "PATH=/root/bin:$PATH /usr/lib/pyswarm/bin/python -u -m tests.machines.wireguard_lab"
    print(guest.run(f"set -o pipefail; {lab} 2>&1 | tee /dev/console", seconds=4 * DEADLINE))
