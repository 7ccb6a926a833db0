#!/usr/bin/env bash
# Runs a command with a program of a Debian release first in PATH. The package of that name and its libraries are
# unpacked into the test cache ($PYSWARM_TEST_CACHE, or ~/.cache/pyswarm-tests), not installed.
# usage: with-debian-program.sh PROGRAM bookworm|trixie COMMAND...
set -euo pipefail
[[ $# -ge 3 && $1$2 =~ ^[a-z][a-z-]+$ ]] || { echo "usage: $0 PROGRAM bookworm|trixie COMMAND..." >&2; exit 2; }
program=$1
release=$2
shift 2
cache=$(realpath -m "${PYSWARM_TEST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/pyswarm-tests}/$program-$release")

unpack() (
    work=$(mktemp -d "$cache/fetch.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    mkdir -p "$work/lists/partial" "$work/archives/partial" "$cache/bin"
    mirror=${PYSWARM_DEBIAN_MIRROR:-http://deb.debian.org}/debian
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $release main" >"$work/sources.list"
    # With an empty status file, apt downloads every dependency, including the C library.
    touch "$work/status"
    options=(-qq -o "Dir::Etc::sourcelist=$work/sources.list" -o Dir::Etc::sourceparts=- -o "Dir::State=$work"
        -o "Dir::State::status=$work/status" -o "Dir::Cache=$work" -o APT::Sandbox::User=root -o Acquire::Languages=none)
    apt-get "${options[@]}" update
    apt-get "${options[@]}" install --download-only --no-install-recommends "$program"
    for package in "$work"/archives/*.deb; do
        case ${package##*/} in "$program"* | lib* | zlib*) dpkg-deb --extract "$package" "$cache/root" ;; esac
    done
    # The release's own loader starts the program. The process is named after the loader's file.
    loader=$(find "$cache/root" -type f -name 'ld-linux*.so*' -print -quit)
    cp "$loader" "$cache/$program"
    libraries=$(printf '%s:' "$cache"/root/{,usr/}lib/"$(basename "${loader%/*}")")
    printf '#!/bin/bash\nexec %q --library-path %q %q "$@"\n' \
        "$cache/$program" "${libraries%:}" "$(PATH=$cache/root/usr/sbin:$cache/root/usr/bin type -P "$program")" >"$work/$program"
    chmod +x "$work/$program"
    mv "$work/$program" "$cache/bin/$program"
)

mkdir -p "$cache"
{
    flock 9
    [ -x "$cache/bin/$program" ] || unpack >&2
} 9>"$cache/lock"
PATH="$cache/bin:$PATH" exec "$@"
