"""A Debian 13 guest on arm64. Its image is built without emulation, so no package's installation script runs."""

import shutil
from pathlib import Path

from tests.machines import images
from tests.machines.debian import CHECKOUT, DEBIAN_13, MIRROR, base_system, cached, copy, enter, run
from tests.machines.guest import Guest

_SYSTEM_PACKAGES = (
    "?essential apt mawk passwd linux-image-cloud-arm64 busybox-static systemd systemd-sysv udev dbus apparmor "
    "openssh-server curl kmod procps netavark strace"
)

_CONFIGURE = r"""
cd /run/target
cp usr/share/base-passwd/passwd.master etc/passwd
cp usr/share/base-passwd/group.master etc/group
systemd-sysusers --root "$PWD"
usermod --prefix "$PWD" --password '*' root
ln -s mawk usr/bin/awk
ln -sfn /run var/run
mkdir -p usr/local/bin opt mnt var/lib/dpkg/updates var/lib/dpkg/info
cat usr/share/ca-certificates/mozilla/* > etc/ssl/certs/ca-certificates.crt
ssh-keygen -q -t ed25519 -N '' -f etc/ssh/ssh_host_ed25519_key
echo 'Subsystem sftp internal-sftp' > etc/ssh/sshd_config
echo '/dev/vda / ext4 defaults 0 0' > etc/fstab
rm -f etc/hostname
systemd-machine-id-setup --root "$PWD"
rm -r etc/init.d # systemctl would run a program of the guest for its scripts
systemctl --root "$PWD" enable systemd-networkd ssh
systemctl --root "$PWD" mask serial-getty@ttyAMA0 systemd-firstboot systemd-hwdb-update ldconfig
mkdir etc/systemd/system.conf.d
printf '[Manager]\nDefaultTimeoutStartSec=30min\nDefaultDeviceTimeoutSec=30min\n' > etc/systemd/system.conf.d/slow.conf

kernel=$(ls usr/lib/modules)
depmod --basedir "$PWD" "$kernel"
ln -s "boot/vmlinuz-$kernel" vmlinuz

python3 -m compileall -q -s "$PWD" -p / -x /test/ usr/lib/python3.*
"""
"""Does what the packages' scripts would, as far as a node needs it. It runs in Debian's root for amd64."""
_MAKE_INITRD = r"""
mkdir initrd initrd/dev initrd/root && cd initrd
cp ../usr/bin/busybox .
xz -dc ../usr/lib/modules/*/kernel/drivers/block/virtio_blk.ko.xz > disk.ko
printf '%s\n' '#!/busybox sh' '/busybox mount -t devtmpfs dev /dev' '/busybox insmod /disk.ko' \
    '/busybox mount -t ext4 /dev/vda /root' 'exec /busybox switch_root /root /sbin/init' |
    install -m 755 /dev/stdin init
find . | busybox cpio -o -H newc > ../initrd.img
"""


class Arm64Guest(Guest):
    """Its clock is not slowed, because it shares a cluster with a machine that is not emulated."""

    # This processor has neither pointer authentication nor SVE, which are slow to emulate.
    emulator = ("qemu-system-aarch64", "-machine", "virt", "-cpu", "cortex-a57")
    serial_port = "ttyAMA0"


def unpacked_system() -> Path:
    """Return a root with the files of a server's and a node's packages, which dpkg lists as installed."""
    node_packages = run(CHECKOUT / "cli/machine/install-deps.sh", "--list").split()
    record = """
        for deb in "$1"/var/cache/apt/archives/*.deb; do
            dpkg-deb --field "$deb" && printf 'Status: install ok installed\\n\\n'
        done > "$1/status"
    """
    arguments = (
        *("--variant=extract", "--architectures=arm64", "--skip=check/qemu"),
        *(f"--include={name}" for name in (*_SYSTEM_PACKAGES.split(), *node_packages)),
        "--keyring=/usr/share/keyrings/debian-archive-keyring.gpg",
        '--aptopt=Acquire::Languages "none"; Acquire::Retries "3"',
        f"--extract-hook={record}",
        DEBIAN_13.suite,
    )
    source = f"deb {MIRROR}/debian {DEBIAN_13.suite} main"

    def build(root: Path) -> None:
        run("unshare", "--mount", "mmdebstrap", *arguments, root, source)
        (root / "var/lib/dpkg").mkdir(parents=True, exist_ok=True)
        shutil.move(root / "status", root / "var/lib/dpkg/status")

    return cached("arm64-system", (*arguments, source), build)


def bare_server() -> images.Image:
    """Return a server with a node's system packages and no pyswarm. It reaches no package index."""
    system, public_key = unpacked_system(), images.ssh_key().with_suffix(".pub")

    def build(directory: Path) -> None:
        root = directory / "root"
        copy(system, root)
        run(*enter(base_system(DEBIAN_13), _CONFIGURE, {"/run/target": root}))
        run("env", "-C", root, "bash", "-euo", "pipefail", "-c", _MAKE_INITRD)
        images._configure_network(root, public_key)
        images.convert_to_disk(root, directory)

    inputs = (str(system), public_key, _CONFIGURE, _MAKE_INITRD)
    return images.Image(DEBIAN_13, cached("arm64-image", inputs, build))
