#!/usr/bin/env bash
# Prints the path of a reference program for differential tests. If it is not cached, it is downloaded from Debian sid
# and unpacked into the cache, not installed. Works without root. The loader is compared with a newer Docker Compose
# than Debian has: docker-compose-5.5.1, from conda-forge.
# usage: get_oracle.sh docker-compose|docker-compose-5.5.1|docker|docker-buildx|dockerd|etcd
# The cache is $PYSWARM_TEST_CACHE, or ~/.cache/pyswarm-tests.
set -euo pipefail
program="${1:-docker-compose}"
conda=""
case "$program" in # PACKAGE:PATH of the program, then of the helpers that go into the same directory
    docker-compose) files=(docker-compose:usr/libexec/docker/cli-plugins/docker-compose) version="version" ;;
    docker-compose-5.5.1) conda=linux-64/$program-hfc2019e_0.conda
        sha256=3e0d851dd1a79de75ae7b07d4821179dac2724d870a76b207a6832670bec1bc0 ;;
    docker) files=(docker-cli:usr/bin/docker) version="--version" ;;
    docker-buildx) files=(docker-buildx:usr/libexec/docker/cli-plugins/docker-buildx) version="version" ;;
    dockerd) files=(docker.io:usr/sbin/dockerd docker.io:usr/sbin/docker-proxy containerd:usr/bin/containerd
        containerd:usr/bin/containerd-shim-runc-v2 tini-static:usr/bin/tini-static) version="--version" ;;
    etcd) files=(etcd-server:usr/bin/etcd) version="--version" ;;
    *) echo "unknown program $program" >&2; exit 2 ;;
esac
cache="${PYSWARM_TEST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/pyswarm-tests}/$program"
if [ -x "$cache/$program" ]; then
    echo "$cache/$program"
    exit 0
fi
mkdir -p "$cache"
work=$(mktemp -d "$cache/fetch.XXXXXX")
trap 'rm -rf "$work"' EXIT
if [ -n "$conda" ]; then
    curl -fsSL --retry 3 -o "$work/package.zip" "https://conda.anaconda.org/conda-forge/$conda"
    echo "$sha256  $work/package.zip" | sha256sum --check >&2
    python3 -m zipfile --extract "$work/package.zip" "$work"
    tar --zstd -xf "$work"/pkg-*.tar.zst -C "$work"
    mv "$(find "$work" -type f -name docker-compose -print -quit)" "$cache/$program"
    echo "$cache/$program"
    exit 0
fi
for tool in apt-get dpkg-deb tar; do
    command -v "$tool" >/dev/null || { echo "$tool is missing: $program comes as a Debian package" >&2; exit 1; }
done
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
[ -e "$keyring" ] || { echo "$keyring is missing: apt-get install debian-archive-keyring" >&2; exit 1; }
mirror=$(cat /etc/apt/sources.list /etc/apt/sources.list.d/* 2>/dev/null \
    | grep -oE 'https?://[^ ]+/debian/?([[:space:]]|$)' | head -1 | tr -d '[:space:]' || true)
mirror="${mirror:-http://deb.debian.org/debian}"
mkdir -p "$work/lists/partial" "$work/cache/archives/partial"
echo "deb [signed-by=$keyring] $mirror sid main" >"$work/sources.list"
options=(-o "Dir::Etc::sourcelist=$work/sources.list" -o Dir::Etc::sourceparts=- -o "Dir::State::lists=$work/lists"
    -o "Dir::Cache=$work/cache" -o APT::Sandbox::User=root -o Acquire::Languages=none)
apt-get "${options[@]}" update >&2
mkdir "$work/found"
for each in "${files[@]}"; do
    package=${each%%:*} file=${each#*:}
    ls "$work/${package}"_*.deb >/dev/null 2>&1 || (cd "$work" && apt-get "${options[@]}" download "$package" >&2)
    dpkg-deb --fsys-tarfile "$work/$package"_*.deb | tar -xO "./$file" >"$work/found/${file##*/}"
    chmod +x "$work/found/${file##*/}"
done
"$work/found/$program" "$version" >&2
for each in "$work/found"/*; do [ "${each##*/}" = "$program" ] || mv "$each" "$cache/"; done
mv "$work/found/$program" "$cache/$program"
echo "$cache/$program"
