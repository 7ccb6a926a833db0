"""Disk images for the guests. All slow installation that is not itself under test happens here, in a chroot."""

import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests import pinned
from tests.e2e.versions import PREVIOUS_RELEASE
from tests.machines import packages
from tests.machines.debian import CACHE, CHECKOUT, Debian, base_system, cached, copy, enter, remove, run

_INSTALL_DEPENDENCIES = CHECKOUT / "cli/machine/install-deps.sh"
NO_SERVICE_STARTS = r"printf '#!/bin/sh\nexit 101\n' | install -m 755 /dev/stdin /usr/sbin/policy-rc.d"
_FEWER_PROFILES = """
# Debian 13 has AppArmor profiles for a hundred desktop programs; compiling them would double the first boot.
find /etc/apparmor.d -maxdepth 1 -type f ! -name buildah ! -name crun ! -name runc ! -name '*userns*' -delete
"""
MAKE_BOOTABLE = rf"""
rm -f /usr/sbin/policy-rc.d /etc/hostname /var/lib/dbus/machine-id
: > /etc/machine-id
echo '/dev/vda / ext4 defaults 0 1' > /etc/fstab
echo 'UsePAM no' > /etc/ssh/sshd_config.d/guest.conf
# QEMU loads the initrd from the host, and rebuilding it in a guest takes minutes.
echo update_initramfs=no > /etc/initramfs-tools/update-initramfs.conf
{_FEWER_PROFILES}
systemctl enable systemd-networkd
systemctl mask apt-daily.timer apt-daily-upgrade.timer e2scrub_reap.service fstrim.timer serial-getty@ttyS0.service
"""
GUESTS = range(1, 5)
"""The numbers that a guest can have. Its name and its addresses follow from its number."""
GATEWAY = "10.60.0.1"


def address_of(number: int) -> str:
    return f"10.60.0.{10 + number}"


def mac_of(number: int) -> str:
    return f"52:54:00:60:00:{number:02x}"


@dataclass(frozen=True)
class Image:
    debian: Debian
    directory: Path
    """Holds disk.raw, vmlinuz and initrd.img."""
    login: str = "root"
    """The user that SSH accepts. Another user than root has sudo."""


def ssh_key() -> Path:
    def generate(directory: Path) -> None:
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key")

    return cached("ssh-key", (), generate) / "key"


def fresh_server(debian: Debian, *, docker: bool = False) -> Image:
    """Return a server with pyswarm's package in /root and its dependencies in apt's cache, none of them installed."""
    script = "apt-get install -y --download-only /root/pyswarm_*.deb"
    if docker:
        # Debian 13 has the client in a package of its own.
        client = "docker-cli" if debian.version >= 13 else ""
        script = f"apt-get install -y --no-install-recommends docker.io {client}\n{script}"
    name = "docker" if docker else "fresh"
    return _build(debian, name, script, [packages.debian_package(debian)])


def bare_server(debian: Debian) -> Image:
    """Return a server with a node's system packages and no pyswarm. /wheels stands in for PyPI."""
    script = r"""
        /root/install-deps.sh
        mkdir /wheels
        mv /root/*.whl /wheels
        printf '[global]\nno-index = true\nfind-links = /wheels\n' > /etc/pip.conf
    """
    return _build(debian, "bare", script, [file for file in pinned.files() if file.suffix == ".whl"])


def installed_server(debian: Debian) -> Image:
    """Return a server with pyswarm's package installed, which would take an emulated guest minutes."""
    script = "apt-get install -y --no-install-recommends /root/pyswarm_*.deb"
    return _build(debian, "installed", script, [packages.debian_package(debian)])


def upgrade_distribution(directory: Path, old: Debian, new: Debian) -> Image:
    """Run apt's distribution upgrade in a chroot on the directory's disk.raw."""
    script = f"""
        {NO_SERVICE_STARTS}
        sed -i s/{old.suite}/{new.suite}/ /etc/apt/sources.list
        apt-get update
        apt-get dist-upgrade -y --no-install-recommends -o Dpkg::Options::=--force-confold
        apt-get autoremove -y --purge -o APT::AutoRemove::SuggestsImportant=false
        apt-get purge -y '?obsolete ?name(python)'
        # The guests reach no mirror, and may have to install the packages that a node needs on the new release.
        apt-get install -y --download-only --no-install-recommends $(/root/install-deps.sh --list)
        echo 'Acquire::Retries "0";' > /etc/apt/apt.conf.d/99offline
        rm /usr/sbin/policy-rc.d
        {_FEWER_PROFILES}
    """
    root = directory / "root"
    run("mount", "--mkdir", "-o", "loop,nobarrier", directory / "disk.raw", root)
    try:
        print(run(*enter(root, script, online=True)))
        for link in ("vmlinuz", "initrd.img"):
            shutil.copy(root / link, directory)
    finally:
        run("umount", root)
    return Image(new, directory)


def released_server(debian: Debian) -> Image:
    """Return a server with the previous release in /opt/pyswarm, and the checkout's package in /root."""
    script = f"""
        /root/install-deps.sh
        {packages.OFFLINE_PIP}
        python3 -m venv /opt/pyswarm
        /opt/pyswarm/bin/pip install /run/wheels/pyswarm-*.whl
        ln -s /opt/pyswarm/bin/pyswarm /usr/local/bin/
    """
    mounts = {"/run/wheels": packages.previous_wheels(debian)}
    return _build(debian, PREVIOUS_RELEASE, script, [packages.debian_package(debian)], mounts)


def _build(
    debian: Debian, name: str, script: str, files: Sequence[Path], mounts: Mapping[str, Path] | None = None
) -> Image:
    """Copy the base system, put the files into /root, run the script in it and make a disk of the result."""
    base, public_key = base_system(debian), ssh_key().with_suffix(".pub")

    def build(directory: Path) -> None:
        root = directory / "root"
        copy(base, root)
        for file in (*files, _INSTALL_DEPENDENCIES):
            shutil.copy(file, root / "root")
        steps = "\n".join((NO_SERVICE_STARTS, "apt-get update", script, MAKE_BOOTABLE))
        run(*enter(root, steps, mounts, online=True))
        _configure_network(root, public_key)
        convert_to_disk(root, directory)

    inputs = (str(base.relative_to(CACHE)), Path(__file__), public_key, _INSTALL_DEPENDENCIES, *files)
    return Image(debian, cached(f"{debian}-image-{name}", (script, *inputs), build))


def convert_to_disk(root: Path, directory: Path) -> None:
    """Write the files of an `Image` to `directory`, and remove the root file system that they were made from."""
    for link in ("vmlinuz", "initrd.img"):
        shutil.copy(root / link, directory)
    run("mke2fs", "-q", "-t", "ext4", "-d", root, directory / "disk.raw", "12G")
    remove(root)


def _configure_network(root: Path, public_key: Path) -> None:
    (root / "root/.ssh").mkdir(mode=0o700, exist_ok=True)
    shutil.copy(public_key, root / "root/.ssh/authorized_keys")
    (root / "etc/resolv.conf").write_text("")
    hosts = "".join(f"{address_of(number)} guest{number}\n" for number in GUESTS)
    (root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{hosts}")
    for number in GUESTS:
        (root / f"etc/systemd/network/guest{number}.network").write_text(
            f"[Match]\nPermanentMACAddress={mac_of(number)}\n"
            f"[Network]\nAddress={address_of(number)}/24\nGateway={GATEWAY}\n"
        )
