#!/usr/bin/env bash
# Installs the Debian or Ubuntu packages that a pyswarm node needs. An option adds those for `make demo` (--demo),
# `make test` (--test), the other tests (--dev, --extended, --migrate) or virtual machines (--machines).
# Contacts no mirror if all are installed. `--missing` only prints the missing ones, `--list` all that a node needs.
set -eu
packages=(etcd-server crun runc conmon buildah nftables libnftables1 iproute2 catatonit
    golang-github-containers-common python3 python3-venv mount ca-certificates wireguard-tools haproxy
    git openssh-client restic)
# Every buildah after Debian 12's needs netavark to mount images.
grep -qs '^VERSION_CODENAME=bookworm' /etc/os-release || packages+=(netavark)
if [ "${1:-}" = --list ]; then
    printf '%s\n' "${packages[@]}"
    exit
fi
# Encryption between nodes needs WireGuard: in the kernel, or else wireguard-go (1 MB).
[ -e /sys/module/wireguard ] || modprobe --dry-run --quiet wireguard 2>/dev/null || packages+=(wireguard-go)
examples=(debootstrap curl)
# The tests of Docker's Node.js libraries use an existing npm, if there is one.
command -v npm > /dev/null && node=() || node=(nodejs npm)
dev=("${node[@]}" busybox-static dbconfig-no-thanks debian-archive-keyring docker-registry e2fsprogs eatmydata faketime glewlwyd iptables knot knot-dnsutils make openssh-server pdns-backend-sqlite3 pdns-server pebble postgresql procps prometheus redis-server strace sudo systemd xfsprogs btrfs-progs zstd)
# Ubuntu has Chromium only as a snap.
grep -qs '^ID=ubuntu' /etc/os-release || dev+=(chromium fonts-dejavu-core)
machines=(busybox-static curl debian-archive-keyring docker-registry e2fsprogs libfaketime mmdebstrap
    qemu-system-x86 qemu-utils xz-utils)
fast_tests=(ca-certificates git iproute2 openssh-client openssl python3 python3-venv)
probe=$(dirname "$0")/../../node_admin/check-privileges.sh
refuse_demo() {
    cat >&2 << 'TEXT'

These work here, without root:
  python3 -m venv .venv && . .venv/bin/activate && pip install -e .
  pyswarm stack plan examples/stacks/shop   # what a deploy would do; needs no cluster
  pyswarm init ssh://root@server            # create a cluster on a Debian server
To run the demo in a virtual machine on a Mac, see docs/reference/installation.md.
TEXT
    exit 1
}
case "${1:-}" in
    --test)
        # The tests report what they have to skip.
        if [ "$(id -u)" != 0 ] || ! command -v dpkg-query > /dev/null; then
            exit 0
        elif sh "$probe" 2> /dev/null; then
            packages+=(busybox-static curl openssl procps)
        else
            packages=("${fast_tests[@]}")
        fi
        ;;
    --extended) command -v javac > /dev/null || packages+=(default-jdk-headless) ;;
    --migrate) packages+=(iptables) ;;
    --dev) packages+=("${examples[@]}" "${dev[@]}") ;;
    --machines) packages+=("${machines[@]}") ;;
    --demo)
        sh "$probe" || refuse_demo
        if ! command -v dpkg-query > /dev/null; then
            echo "this needs Debian or Ubuntu, because the demo installs its packages with apt" >&2
            refuse_demo
        fi
        packages+=("${examples[@]}")
        ;;
esac
# A package also counts as installed when another one provides it. Docker's containerd.io provides runc and conflicts
# with the distribution's runc, so installing that would remove Docker.
installed=$(dpkg-query -W -f '${db:Status-Status} ${Package},${Provides}\n' |
    sed -n 's/^installed //p' | tr , '\n' | awk '{ print $1 }')
missing=()
for package in "${packages[@]}"; do
    grep -qxF "$package" <<< "$installed" || missing+=("$package")
done
[ ${#missing[@]} -eq 0 ] && exit 0
if [ "${1:-}" = --missing ]; then
    echo "${missing[*]}"
    exit
fi
if [ "$(id -u)" != 0 ]; then
    echo "these packages are missing: ${missing[*]}; run this again as root" >&2
    exit 1
fi
echo "installing ${missing[*]}"
# Keep the new packages from starting their services, which would take etcd's and the registry's ports.
policy=/usr/sbin/policy-rc.d
if [ ! -e $policy ]; then
    printf '#!/bin/sh\nexit 101\n' > $policy && chmod +x $policy
    trap 'rm -f $policy' EXIT
fi
# These must not start at the next boot either: pyswarm runs its own etcd, and the tests' name servers would take port
# 53. A service that the user installed without the package has the same name, and is left alone.
for pair in etcd-server:etcd glewlwyd:glewlwyd knot:knot pdns-server:pdns; do
    unit=${pair#*:}.service
    drop_in=/etc/systemd/system/$unit.d/pyswarm.conf
    if [[ " ${missing[*]} " == *" ${pair%:*} "* && ! -e $drop_in && ! -e /etc/systemd/system/$unit &&
        ! -e /usr/local/lib/systemd/system/$unit ]]; then
        mkdir -p "${drop_in%/*}"
        printf '%s\n' "# Added with pyswarm's packages. Delete this file to use the service." "[Unit]" \
            "ConditionPathExists=!$drop_in" > "$drop_in"
    fi
done
# Otherwise Glewlwyd's package sets up a database, and fails without one.
if [[ " ${missing[*]} " == *" glewlwyd "* ]]; then
    debconf-set-selections <<< "glewlwyd glewlwyd/config_type select No configuration"
fi
# Each agent runs its own HAProxy while the cluster has a domain. The package's service starts only once the user has
# given it a port to listen on.
drop_in=/etc/systemd/system/haproxy.service.d/pyswarm.conf
if [[ " ${missing[*]} " == *" haproxy "* && ! -e $drop_in && ! -e /etc/systemd/system/haproxy.service &&
    ! -e /usr/local/lib/systemd/system/haproxy.service ]]; then
    mkdir -p "${drop_in%/*}"
    printf '%s\n' "# Added with pyswarm's packages: this service starts only if /etc/haproxy has a frontend." "[Service]" \
        "ExecCondition=/bin/grep -RqsE '^[[:space:]]*(frontend|listen)[[:space:]]' /etc/haproxy" > $drop_in
fi
# Runs apt-get, again and again while another program holds a lock: DPkg::Lock::Timeout does not cover the package lists.
# Ubuntu's needrestart is suspended, because it would restart the server's other services.
apt_get() {
    local output deadline=$((SECONDS + 600)) announced=""
    until output=$(DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 LC_ALL=C apt-get "$@" 2>&1); do
        if ! grep -q '^E: Could not get lock' <<< "$output" || [ $SECONDS -ge $deadline ]; then
            tail -n 20 <<< "$output" >&2
            if grep -q 'remove is disabled' <<< "$output"; then
                echo "pyswarm never removes a package. Resolve the conflict above with apt, then run this again." >&2
            fi
            return 1
        fi
        [ -n "$announced" ] || echo "waiting for another package installation to finish"
        announced=yes
        sleep 1
    done
    grep '^W: ' <<< "$output" >&2 || true
}
# One retired repository fails the whole update, although the others may have every package. The warning goes to
# standard output, because `pyswarm setup` shows errors only after a failure.
apt_get update -qq || echo "warning: apt could not update all package lists: run 'apt-get update' to see why"
apt_get install -y -q --no-remove --no-install-recommends "${missing[@]}"
