#!/usr/bin/env bash
# The real script, with the list of packages, ships in the `cli` package.
exec "$(dirname "$0")/../cli/machine/install-deps.sh" "$@"
