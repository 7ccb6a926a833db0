#!/bin/sh
# Checks that the front page shows the post that the set-up step creates.
set -eu
curl -sSf --retry 20 --retry-all-errors --retry-delay 1 --max-time 30 \
    "http://127.0.0.1:${WORDPRESS_PORT:-8088}/" | grep -oF "Hello world!"
