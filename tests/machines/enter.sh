#!/usr/bin/env bash
# enter.sh ROOT SCRIPT [SOURCE:TARGET...] runs a shell script with ROOT as its root directory.
# It must start in new mount and PID namespaces: see `enter` in debian.py.
set -eu
[ $$ = 1 ] || { echo "enter.sh must be the first process of a new PID namespace" >&2; exit 2; }
root=$1 script=$2
shift 2
mount --bind "$root" "$root"
cd "$root"
mount -t proc proc proc
mount --rbind /sys sys
mount --rbind /dev dev
mount -t tmpfs -o mode=755 tmpfs run
for file in /etc/resolv.conf /etc/hosts; do
    touch "./$file"
    mount --bind -o ro "$file" "./$file"
done
for bind in "$@"; do
    mkdir -p "./${bind##*:}"
    mount --bind "${bind%:*}" "./${bind##*:}"
done
ip link set lo up
# runc does not work after chroot(2), so use pivot_root.
pivot_root . mnt
hash -r
umount --lazy /mnt
# The shell stays as PID 1 and reaps orphans.
exec env -i HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive PATH=/usr/sbin:/usr/bin:/sbin:/bin \
    bash -euc "$script"$'\nexit'
