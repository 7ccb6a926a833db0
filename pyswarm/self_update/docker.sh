#!/bin/sh
# Installed by pyswarm on a machine without Docker, so that `docker -H ssh://THIS-MACHINE` reaches the cluster.
# Docker's client runs `docker [--host unix://SOCKET] system dial-stdio` here. A real client takes precedence.
for real in /usr/bin/docker /snap/bin/docker; do
    [ ! -x $real ] || exec $real "$@"
done
socket=${PYSWARM_RUN_DIR:-/run/pyswarm}/docker.sock
case ${1:-} in
    --host) socket=${2#unix://} && shift 2 ;;
    --host=*) socket=${1#--host=unix://} && shift ;;
esac
if [ "$*" != "system dial-stdio" ]; then
    echo "Docker is not installed. This command only serves \`docker -H ssh://...\`; on this machine, use pyswarm." >&2
    exit 127
fi
exec /usr/lib/pyswarm/bin/python -I -c '
import sys
from pyswarm.contexts.ssh import relay
try:
    relay.relay(relay.connect(sys.argv[1]))
except OSError as error:
    sys.exit(f"cannot connect to the pyswarm manager at {sys.argv[1]}: {error.strerror}")
' "$socket"
