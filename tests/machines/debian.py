"""Debian root file systems for the tests: bootstraps them, caches them and runs commands inside."""

import fcntl
import hashlib
import os
import shutil
import subprocess
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).parent
CHECKOUT = HERE.parents[1]
CACHE = Path(os.environ.get("PYSWARM_TEST_CACHE", "/var/cache/pyswarm-tests"))
MIRROR = os.environ.get("PYSWARM_DEBIAN_MIRROR", "http://deb.debian.org")


@dataclass(frozen=True)
class Debian:
    version: int
    suite: str

    def __str__(self) -> str:
        return f"debian{self.version}"


DEBIAN_12 = Debian(12, "bookworm")
DEBIAN_13 = Debian(13, "trixie")
SUPPORTED = (DEBIAN_12, DEBIAN_13)

_SYSTEM_PACKAGES = (
    "linux-image-cloud-amd64 initramfs-tools systemd systemd-sysv udev dbus apparmor openssh-server "
    "ca-certificates curl iproute2 kmod nftables procps python3 python3-venv ufw"
)


def run(*command: str | Path, env: Mapping[str, str] | None = None) -> str:
    """Run a command on the host and return its output. The error of a failed command quotes that output."""
    done = subprocess.run(
        command,
        env=env,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    if done.returncode:
        raise RuntimeError(
            f"{' '.join(map(str, command))} exited with {done.returncode}:\n{done.stdout[-6000:]}"
        )
    return done.stdout


def cached(name: str, inputs: Iterable[object], build: Callable[[Path], None]) -> Path:
    """Return the directory that `build` fills, and build it only if the cache has none for these inputs.

    A Path among the inputs counts by its content. The cache keeps one directory per name, so it does not grow.
    """
    digest = hashlib.sha256()
    for item in inputs:
        digest.update(item.read_bytes() if isinstance(item, Path) else str(item).encode())
        digest.update(b"\0")
    entry = CACHE / name / digest.hexdigest()[:16]
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not entry.exists():
            remove(entry.parent)
            partial = entry.with_name("partial")
            partial.mkdir(parents=True)
            build(partial)
            partial.rename(entry)
    return entry


def remove(tree: Path) -> None:
    run("rm", "-rf", "--one-file-system", tree)


def copy(tree: Path, target: Path) -> None:
    run("cp", "-aT", "--reflink=auto", tree, target)


def base_system(debian: Debian) -> Path:
    """Return the root of a freshly installed server, which has nothing of pyswarm. Change only copies of it."""
    sources = (
        f"deb {MIRROR}/debian {debian.suite} main",
        f"deb {MIRROR}/debian-security {debian.suite}-security main",
    )
    options = (
        "--variant=apt",
        f"--include={_SYSTEM_PACKAGES}",
        "--keyring=/usr/share/keyrings/debian-archive-keyring.gpg",
        "--dpkgopt=force-unsafe-io",
        '--aptopt=Acquire::Languages "none"; Acquire::Retries "3"',
        "--skip=cleanup/apt/lists",
        # The default initrd has hundreds of modules, which take long to pack and to unpack.
        '--setup-hook=cd "$1" && mkdir -p etc/initramfs-tools/conf.d usr/share/initramfs-tools/modules.d'
        " && echo MODULES=list > etc/initramfs-tools/conf.d/guest"
        r" && printf '%s\n' virtio_pci virtio_blk ext4 > usr/share/initramfs-tools/modules.d/guest",
    )

    def build(root: Path) -> None:
        if not shutil.which("mmdebstrap"):
            raise RuntimeError("mmdebstrap is not installed: run scripts/install-deps.sh --machines")
        run("unshare", "--mount", "mmdebstrap", *options, debian.suite, root, *sources)

    return cached(f"{debian}-system", (*sources, *options), build)


def enter(
    root: Path, script: str, mounts: Mapping[str, Path] | None = None, *, online: bool = False
) -> list[str]:
    """Return the command that runs a shell script in `root`, with `mounts` as {path inside: directory of the host}.

    Its mounts and processes end with it. Unless `online`, it has only a loopback interface.
    """
    binds = [f"{source}:{target}" for target, source in (mounts or {}).items()]
    network = [] if online else ["--net"]
    namespaces = ["--mount", "--uts", "--pid", "--fork", "--kill-child", *network]
    return ["unshare", *namespaces, str(HERE / "enter.sh"), str(root), script, *binds]
