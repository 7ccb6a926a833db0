"""A Debian 13 image that is set up as Ubuntu 24.04's cloud images are. Its kernel and packages remain Debian's."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.machines import images
from tests.machines.debian import CACHE, CHECKOUT, DEBIAN_13, base_system, cached, copy, enter, run
from tests.machines.guest import Lan

LOGIN = "ubuntu"
SEARCH_DOMAIN = "provider.test"
LEFT_TO_INSTALL = ("haproxy", "catatonit")
"""The installer has to install these. The node's other packages would take an emulated guest too long."""
_INSTALL_PACKAGES = rf"""
{images.NO_SERVICE_STARTS}
apt-get update
/run/machine/install-deps.sh
apt-get purge -y {" ".join(LEFT_TO_INSTALL)}
rm -r /etc/systemd/system/haproxy.service.d
apt-get install -y --no-install-recommends cloud-init needrestart netplan.io sudo systemd-resolved libpam-systemd
# A local repository stands in for the mirror. Installing libc6 again has the effect of a security update.
mkdir /srv/packages && cd /srv/packages
apt-get download libc6 {" ".join(LEFT_TO_INSTALL)}
for file in *.deb; do
    dpkg-deb --field "$file"
    stat --printf 'Filename: %n\nSize: %s\n' "$file"
    printf 'SHA256: %.64s\n\n' "$(sha256sum "$file")"
done > Packages
echo 'deb [trusted=yes] file:/srv/packages ./' > /etc/apt/sources.list
apt-get update
apt-get clean
"""
_CONFIGURE = f"""
{images.MAKE_BOOTABLE}
rm -f /etc/ssh/sshd_config.d/guest.conf /etc/ssh/ssh_host_*
systemctl disable ssh.service
systemctl enable ssh.socket systemd-resolved
"""


def os_release(version: str, codename: str) -> str:
    return (
        f'PRETTY_NAME="Ubuntu {version} LTS"\nNAME="Ubuntu"\nVERSION_ID="{version}"\n'
        f"VERSION_CODENAME={codename}\nID=ubuntu\nID_LIKE=debian\nUBUNTU_CODENAME={codename}\n"
    )


def _files() -> dict[str, str]:
    """Return the files that Ubuntu's image and the provider would supply. JSON is valid YAML."""
    user = {"name": LOGIN, "groups": ["adm", "sudo"], "sudo": "ALL=(ALL) NOPASSWD:ALL", "shell": "/bin/bash"}
    cloud = {
        "system_info": {"distro": "ubuntu", "default_user": user, "network": {"renderers": ["netplan"]}},
        "apt": {"preserve_sources_list": True},
    }
    user_data = {
        "ssh_authorized_keys": [images.ssh_key().with_suffix(".pub").read_text().strip()],
        "ssh_genkeytypes": ["ed25519"],
        "resize_rootfs": False,
        "runcmd": ["ufw allow 22/tcp", "ufw --force enable"],
    }
    card = {
        "match": {"macaddress": images.mac_of(1)},
        "set-name": "eth0",
        "addresses": [f"{images.address_of(1)}/24"],
        "routes": [{"to": "default", "via": images.GATEWAY}],
        "nameservers": {"addresses": [images.GATEWAY], "search": [SEARCH_DOMAIN]},
    }
    seed = "var/lib/cloud/seed/nocloud"
    return {
        "usr/lib/os-release": os_release("24.04", "noble"),
        "etc/cloud/cloud.cfg.d/90_ubuntu.cfg": json.dumps(cloud),
        # With only this data source, cloud-init asks no metadata service. ds-identify reads it as one line of text.
        "etc/cloud/cloud.cfg.d/99_nocloud.cfg": "datasource_list: [ NoCloud ]\n",
        f"{seed}/meta-data": json.dumps({"instance-id": "guest1", "local-hostname": "guest1"}),
        f"{seed}/user-data": f"#cloud-config\n{json.dumps(user_data)}",
        f"{seed}/network-config": json.dumps({"version": 2, "ethernets": {"eth0": card}}),
        # The machine's own name is not listed: systemd-resolved answers for it.
        "etc/hosts": "127.0.0.1 localhost\n::1 ip6-localhost ip6-loopback\n",
        "etc/systemd/resolved.conf.d/ubuntu.conf": "[Resolve]\nLLMNR=no\nMulticastDNS=no\nFallbackDNS=\n",
        "etc/needrestart/conf.d/ubuntu.conf": "$nrconf{restart} = 'a';\n",
    }


def cloud_server() -> images.Image:
    """Return a server before its first boot, without pyswarm. It can only be the first guest on its LAN."""
    system, files = _system(), _files()

    def build(directory: Path) -> None:
        root = directory / "root"
        copy(system, root)
        run(*enter(root, _CONFIGURE))
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        (root / "etc/resolv.conf").unlink()
        (root / "etc/resolv.conf").symlink_to("../run/systemd/resolve/stub-resolv.conf")
        images.convert_to_disk(root, directory)

    inputs = (system.name, files, _CONFIGURE)
    return images.Image(DEBIAN_13, cached("ubuntu-image", inputs, build), login=LOGIN)


def _system() -> Path:
    base, installer = base_system(DEBIAN_13), CHECKOUT / "cli/machine/install-deps.sh"

    def build(root: Path) -> None:
        copy(base, root)
        run(*enter(root, _INSTALL_PACKAGES, {"/run/machine": installer.parent}, online=True))

    needed = run(installer, "--list")
    return cached("ubuntu-system", (str(base.relative_to(CACHE)), needed, _INSTALL_PACKAGES), build)


@contextmanager
def name_server(lan: Lan, directory: Path) -> Iterator[None]:
    """Run the provider's name server on the gateway. Every name in SEARCH_DOMAIN has the gateway's address."""
    zone = directory / "zone"
    zone.write_text(f"*.{SEARCH_DOMAIN}. 60 IN A {images.GATEWAY}\n")
    options = ("--zone", zone, "--glob", "--tcp", "--address", images.GATEWAY)
    with (directory / "queries.log").open("wb") as log:
        server = subprocess.Popen(
            lan.command(sys.executable, "-um", "dnslib.zoneresolver", *options), stdout=log, stderr=log
        )
    try:
        yield
    finally:
        server.terminate()
        server.wait()
