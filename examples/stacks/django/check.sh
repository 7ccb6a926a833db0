#!/bin/sh
# Places an order, and waits until Celery has confirmed it.
set -eu
url="http://127.0.0.1:${DJANGO_PORT:-8089}/orders"
request() {
    curl -sSf --retry 20 --retry-all-errors --retry-delay 1 --max-time 10 "$@"
}
request --data "name=teapot-$$" "$url"
request "$url/teapot-$$/receipt"
