#!/bin/sh
# Checks that the web front end and the API return the products that the migration stored, and that both API
# replicas answer.
set -eu
url="http://127.0.0.1:${SHOP_PORT:-8080}/api/products"
fetch() {
    curl -sSf --retry 20 --retry-all-errors --retry-delay 1 --max-time 10 "$url"
}
fetch | grep '"name": "Blue cup"'
apis=$(for _ in $(seq 20); do fetch | grep -o '"served_by": "[^"]*"'; done | sort -u | wc -l)
echo "$apis APIs answered"
[ "$apis" = 2 ]
