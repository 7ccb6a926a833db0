#!/bin/sh
# Runs a command where crun works (as root). crun refuses hybrid cgroups whose v2 hierarchy has a controller, so on such
# a machine the command gets a private mount namespace with cgroup v1 only.
set -eu
grep -qs . /sys/fs/cgroup/unified/cgroup.controllers || exec "$@"
# crun treats the empty mount point as a hierarchy. The tmpfs keeps its files off the host.
exec unshare --mount sh -ec 'umount "$0"; mount -t tmpfs tmpfs "$0"; exec "$@"' /sys/fs/cgroup/unified "$@"
