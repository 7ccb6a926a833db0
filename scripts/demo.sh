#!/usr/bin/env bash
# The demo: a one-node cluster, the shop from examples/stacks, and requests to its published port and its domain.
#   demo.sh up | down
# Environment: SHOP_PORT; PYSWARM_STATE_DIR and PYSWARM_RUN_DIR as for pyswarm; PYSWARM_INIT_FLAGS, more flags for
# `pyswarm init`; DEMO_CACHE, where the base image's root file system is kept until `down`.
set -eu
cd "$(dirname "$0")/.."
pyswarm=.venv/bin/pyswarm
port=${SHOP_PORT:-8080}
cache=${DEMO_CACHE:-build/examples}
shop=examples/stacks/shop
host=shop.localhost
node=${PYSWARM_STATE_DIR:-/var/lib/pyswarm}/node.json
# Identifies the cluster that the demo created. `down` purges no other.
created=$cache/cluster-id

cluster_id() {
    .venv/bin/python -c 'import json, sys; print(json.load(sys.stdin)["cluster_id"])' < "$node"
}

# Runs a command, and shows its progress messages only if it fails.
quietly() {
    local messages
    { messages=$("$@" 2>&1 >&3 3>&-); } 3>&1 || { echo "$messages" >&2; return 1; }
}

up() {
    node_admin/check-privileges.sh
    if ! $pyswarm node ls > /dev/null 2>&1; then
        echo "== pyswarm init"
        # If the machine has several addresses, use the one of its outbound route.
        address=$(ip -4 route get 1.1.1.1 2> /dev/null | sed -n 's/.* src \([0-9.]*\).*/\1/p')
        # shellcheck disable=SC2086  # several flags
        $pyswarm init --advertise-addr "${address:-127.0.0.1}" ${PYSWARM_INIT_FLAGS:-} > /dev/null
        mkdir -p $cache
        cluster_id > $created
    fi
    if ! $pyswarm image inspect debian-base > /dev/null 2>&1; then
        echo "== building the base image (a minimal Debian, once; a minute or two)"
        examples/base/rootfs.sh $cache/base
        cp examples/base/Dockerfile $cache/base/
        $pyswarm image build -q -t debian-base $cache/base > /dev/null
    fi
    echo "== pyswarm stack deploy -c $shop/compose.yml -c $shop/https.yml shop"
    echo "The first deploy builds the shop's images, which takes a minute or two."
    quietly $pyswarm stack deploy --timeout 240s -c $shop/compose.yml -c $shop/https.yml shop
    echo "== curl localhost:$port/api/products"
    quietly curl -sS --retry 10 --retry-all-errors --retry-delay 1 --max-time 10 "http://localhost:$port/api/products"
    cat <<TEXT

The shop runs at http://localhost:$port/. Now try:
  $pyswarm status shop
  $pyswarm service scale shop_web=10
  $pyswarm service logs -f shop_api
  $pyswarm node add ssh://USER@HOST
  make demo-down
TEXT
    mkdir -p $cache
    $pyswarm domain ca > $cache/cluster-ca.pem
    echo "== curl --cacert $cache/cluster-ca.pem https://$host/api/products"
    if curl -fsS --noproxy '*' --max-time 10 --cacert $cache/cluster-ca.pem --resolve $host:443:127.0.0.1 \
        https://$host/api/products; then
        printf '\n%s\n' "A browser warns about the certificate until it trusts $cache/cluster-ca.pem."
        echo "The shop is at https://$host"
    else
        # Another program may hold port 443.
        $pyswarm why $host || true
        echo "The shop is at http://localhost:$port/, and will also be at https://$host"
    fi
}

down() {
    if [ ! -e "$node" ] && [ ! -e $created ]; then
        echo "There is no demo cluster to remove."
    elif [ ! -e "$node" ] || grep -qsxF "$(cluster_id)" $created; then
        $pyswarm leave --force --purge
    else
        echo "This checkout's demo did not create this machine's cluster, so it stays."
        echo "  $pyswarm stack rm shop           removes the shop"
        echo "  $pyswarm leave --force --purge   removes the node with all its data"
    fi
    rm -rf $cache
}

"$1"
