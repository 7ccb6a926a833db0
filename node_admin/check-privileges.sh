#!/bin/sh
# Fails, and names the missing privilege, unless this process may run containers. It changes nothing, and needs only a
# shell, so that it can run before anything is installed.
refuse() {
    echo "this needs $1, because pyswarm creates namespaces, mounts and containers: $2" >&2
    exit 1
}
remedy="use a virtual machine, a server or a privileged container"

[ -r /proc/self/status ] || refuse Linux "$remedy"
while read -r field first second _; do
    case $field in
        Uid:) user=$second ;;
        CapEff:) capabilities=$((0x$first)) ;;
    esac
done < /proc/self/status
[ "$user" = 0 ] || refuse root "use sudo"

missing=
# The numbers are those of linux/capability.h.
for capability in CAP_SYS_ADMIN=21 CAP_NET_ADMIN=12; do
    bit=${capability#*=}
    [ $((capabilities >> bit & 1)) = 1 ] || missing="${missing:+$missing and }${capability%=*}"
done
[ -z "$missing" ] || refuse "$missing" "$remedy"

# A seccomp filter or a security module can deny what the capabilities allow.
if command -v unshare > /dev/null && ! error=$(unshare --mount --net --propagation unchanged /bin/sh -c : 2>&1); then
    refuse "permission to create namespaces ($error)" "$remedy"
fi

for hierarchy in /sys/fs/cgroup /sys/fs/cgroup/memory; do
    [ ! -e $hierarchy/cgroup.procs ] || [ -w $hierarchy ] || refuse "write access to $hierarchy" "$remedy"
done
