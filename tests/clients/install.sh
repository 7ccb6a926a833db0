#!/usr/bin/env bash
# Installs the clients for sessions/: `python` (Testcontainers, Ansible with community.docker) or `node` (dockerode,
# Testcontainers), under build/clients. Does nothing if they are up to date.
# usage: install.sh python|node
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
to="$here/../../build/clients"
mkdir -p "$to"
exec 9>"$to/$1.lock" && flock 9
case "$1" in
    python) wanted="$here/requirements.txt" ;;
    node) wanted="$here/package.json" ;;
    *) echo "unknown clients $1" >&2; exit 2 ;;
esac
cmp -s "$wanted" "$to/$1.installed" && exit
if [ "$1" = node ]; then
    command -v npm >/dev/null || { echo "npm is missing: scripts/install-deps.sh --dev" >&2; exit 1; }
    mkdir -p "$to/node" && cp "$wanted" "$to/node/"
    (cd "$to/node" && npm install --omit=optional --ignore-scripts --no-audit --no-fund --loglevel=error >&2)
else
    pip=("$here/../../.venv/bin/python" -m pip --quiet --disable-pip-version-check)
    "${pip[@]}" install --no-deps --upgrade --target "$to/python" -r "$wanted" >&2
    # Extract only community.docker and its dependency from the full Ansible package (54 MB).
    "${pip[@]}" download --no-deps --dest "$to/all" 'ansible==12.3.0' >&2
    python3 - "$to/all"/ansible-*.whl "$to/python" <<'END'
import sys, zipfile
with zipfile.ZipFile(sys.argv[1]) as wheel:
    wanted = ("ansible_collections/community/docker/", "ansible_collections/community/library_inventory_filtering_v1/")
    wheel.extractall(sys.argv[2], [name for name in wheel.namelist() if name.startswith(wanted)])
END
    rm -r "$to/all"
fi
cp "$wanted" "$to/$1.installed"
