"""The monthly patch on a Debian 13 guest that has a dead apt source, a running apt and a disk that is mounted late."""

from concurrent.futures import ThreadPoolExecutor

from tests.machines import images, registry
from tests.machines.cluster import Cluster, server_pid
from tests.machines.debian import DEBIAN_13
from tests.machines.guest import Guest, until
from tests.machines.laptop import Laptop

# The guest reaches no mirror, so its only working source is local. It has a copy of a package that nodes need, and a
# package whose installation lasts until /run/finish exists.
SOURCES = r"""
set -e
mkdir -p /srv/apt catatonit/DEBIAN slow/DEBIAN
dpkg-query --status catatonit | grep -v ^Status: > catatonit/DEBIAN/control
dpkg-query --listfiles catatonit | grep ^/usr/ | tar -c --no-recursion --ignore-failed-read -T - | tar -x -C catatonit
printf 'Package: slow\nVersion: 1\nArchitecture: all\nMaintainer: m\nDescription: d\n' > slow/DEBIAN/control
printf '#!/bin/sh\ntouch /run/installing\nuntil [ -e /run/finish ]; do sleep 1; done\n' > slow/DEBIAN/postinst
chmod 755 slow/DEBIAN/postinst
for name in catatonit slow; do
    deb=/srv/apt/$name.deb
    dpkg-deb --build $name $deb
    dpkg-deb --field $deb >> /srv/apt/Packages
    printf 'Filename: %s\nSize: %s\nSHA256: %s\n\n' $name.deb $(stat -c %s $deb) $(sha256sum $deb | cut -c -64) \
        >> /srv/apt/Packages
done
rm -f /etc/apt/sources.list.d/*
printf 'deb [trusted=yes] copy:/srv/%s ./\n' retired apt > /etc/apt/sources.list
"""
# After a boot, `noauto` leaves the mount to the test.
LATE_DISK = """
set -e
mkdir -p /srv/disk /mnt/data
echo kept > /srv/disk/note
echo '/srv/disk /mnt/data none bind,noauto 0 0' >> /etc/fstab
mount /mnt/data
"""
REBOOT = "--context server node reboot --yes --all --if-required"


def install_despite_a_dead_source(guest: Guest) -> None:
    guest.run(SOURCES)
    guest.run("dpkg --remove --force-depends catatonit")
    assert "could not update all package lists" in guest.run("pyswarm setup --yes")
    guest.run("pyswarm setup --check")


def test_a_new_kernel_is_booted_after_apt_and_a_service_waits_for_its_disk(boot, laptop: Laptop) -> None:
    (guest,) = boot(images.installed_server(DEBIAN_13))
    install_despite_a_dead_source(guest)
    cluster = Cluster(guest)
    cluster.form()
    guest.run(LATE_DISK)
    cluster.pyswarm(
        "service create --name files --mount type=bind,source=/mnt/data,target=/www "
        f"{registry.BASE_IMAGE} httpd -f -p 80 -h /www"
    )
    laptop.pyswarm(f"context create server --host ssh://root@{guest.address}")
    assert "No node asks for a reboot" in laptop.pyswarm(REBOOT)

    def wait_for_status(text: str) -> None:
        until(lambda: text in guest.run("pyswarm status || true"), f"status says {text!r}")

    # QEMU loads the kernel from the host, so the new one needs only a name.
    guest.run("touch /boot/vmlinuz-99.0.0-cloud-amd64 && test ! -e /run/reboot-required")
    wait_for_status("Asks for a reboot")
    guest.run("systemd-run apt-get install -y slow")
    until(lambda: guest.run("ls /run/installing"), "dpkg runs the package's script")

    first_boot = guest.boot_id()
    with ThreadPoolExecutor() as pool:
        command = pool.submit(laptop.pyswarm, REBOOT)
        wait_for_status("apt-get (process")
        assert guest.boot_id() == first_boot
        guest.run("touch /run/finish")
        guest.wait_for_boot(first_boot)
        assert guest.run("dpkg-query --show --showformat '${db:Status-Status}' slow") == "installed"

        wait_for_status("waiting for a disk")
        assert guest.run("pgrep -x httpd || true") == ""
        guest.run("mount /mnt/data")
        assert f"Rebooted {guest.name}" in command.result()
    assert guest.run(f"cat /proc/{server_pid(guest)}/root/www/note") == "kept"
