#!/usr/bin/env bash
# Runs a command with Traefik, OpenTofu, Prometheus and the node exporter first in PATH. They are installed into the
# test cache ($PYSWARM_TEST_CACHE, or ~/.cache/pyswarm-tests). Ansible and Testcontainers are pinned in tests/clients.
# usage: with-tools.sh COMMAND...
set -euo pipefail
packages=(traefik=3.7.1 opentofu=1.11.5 terraform-provider-docker=4.2.0 prometheus=2.34.0)
cache=$(realpath -m "${PYSWARM_TEST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/pyswarm-tests}/tools")

if ! grep -qsxF "${packages[*]}" "$cache/installed"; then
    command -v micromamba >/dev/null || { echo "the tools come from conda-forge: put micromamba in PATH" >&2; exit 1; }
    echo "installing ${packages[*]}"
    micromamba create --yes --quiet --prefix "$cache" --override-channels --channel conda-forge "${packages[@]}"
    echo "${packages[*]}" >"$cache/installed"
fi
PATH="$cache/bin:$PATH" exec "$(dirname "$0")/../../scripts/with-debian-program.sh" prometheus-node-exporter bookworm "$@"
