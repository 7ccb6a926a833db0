"""Two engines that serve Docker's API: a real dockerd in its own directories, and a pyswarm node."""

import contextlib
import ctypes
import json
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import docker
from docker.types import Ulimit

from tests.dockerd import dockerd
from tests.e2e.cluster import Cluster

__all__ = ["KINDS", "dockerd", "facts", "pyswarm"]
IMAGE = "parity:1"
NEWEST = {
    451: "cachestat",
    452: "fchmodat2",
    453: "map_shadow_stack",
    454: "futex_wake",
    455: "futex_wait",
    456: "futex_requeue",
    457: "statmount",
    458: "listmount",
    462: "mseal",
    463: "setxattrat",
    464: "getxattrat",
    465: "listxattrat",
    466: "removexattrat",
}
"""System calls that Debian 12's libseccomp has no names for."""
KINDS: dict[str, dict[str, Any]] = {
    "as it is": {},
    "another user": {"user": "1000:1000"},
    "with other rights": {
        "cap_add": ["NET_ADMIN"],
        "cap_drop": ["CHOWN"],
        "read_only": True,
        "security_opt": ["no-new-privileges"],
        "tmpfs": {"/tmp": "size=1m"},
        "ulimits": [Ulimit(name="core", soft=0, hard=0)],
    },
}
"""Containers to compare, by docker-py's options."""
PROBE = Path(__file__).with_name("probe.py")


@contextlib.contextmanager
def pyswarm(directory: Path) -> Iterator[str]:
    """Run a one-node cluster, and yield the address of its Engine API."""
    cluster = Cluster(directory)
    cluster.init()
    try:
        yield f"unix://{cluster.config.docker_socket}"
    finally:
        cluster.leave()


def facts(address: str, **options: object) -> dict[str, object]:
    """Run the probe in a container with these docker-py options, and return its facts."""
    with contextlib.closing(docker.DockerClient(base_url=address, timeout=120)) as client:
        if not client.images.list(name=IMAGE):
            _make_image(client)
        # The image has no Python, so the machine's is mounted into it, under both engines.
        volumes = [f"{PROBE}:/probe.py:ro", "/usr:/usr:ro"]
        command = ["/usr/bin/python3", "/probe.py"]
        container = client.containers.create(IMAGE, command, volumes=volumes, network_mode="none", **options)
        container.start()
        container.wait()
        printed = container.logs()
        container.remove()
        found: dict[str, Any] = json.loads(printed)
        found["refused calls"] = {_name(int(n)): why for n, why in found["refused calls"].items()}
        return found


def _name(call: int) -> str:
    """Return the name of a system call on this machine."""
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_syscall_resolve_num_arch.restype = ctypes.c_char_p
    found = library.seccomp_syscall_resolve_num_arch(library.seccomp_arch_native(), call)
    return NEWEST.get(call, f"call {call}") if found is None else found.decode()


def _make_image(client: docker.DockerClient) -> None:
    """Create an image with only mount points, and the symlinks of a system whose programs are all below /usr."""
    with tempfile.TemporaryDirectory() as context:
        with tarfile.open(f"{context}/root.tar", "w") as root:
            for name in ("usr", "proc", "sys", "dev", "etc", "tmp"):
                entry = tarfile.TarInfo(name)
                entry.type, entry.mode = tarfile.DIRTYPE, 0o755
                root.addfile(entry)
            for name in ("bin", "lib", "lib64"):
                entry = tarfile.TarInfo(name)
                entry.type, entry.linkname = tarfile.SYMTYPE, f"usr/{name}"
                root.addfile(entry)
        Path(context, "Dockerfile").write_text('FROM scratch\nADD root.tar /\nCMD ["/bin/true"]\n')
        client.images.build(path=context, tag=IMAGE, rm=True)
