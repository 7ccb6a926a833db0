#!/usr/bin/env bash
# Installs the tests' S3 server, which Debian lacks, from conda-forge into /opt/seaweedfs.
set -eu
command -v weed > /dev/null && exit
if ! command -v micromamba > /dev/null || [ "$(id -u)" != 0 ]; then
    echo "the S3 tests need SeaweedFS: put its weed in PATH, or run this as root with micromamba in PATH" >&2
    exit 0
fi
echo "installing seaweedfs"
micromamba create --yes --quiet --prefix /opt/seaweedfs --channel conda-forge seaweedfs=4.18
ln -sf /opt/seaweedfs/bin/weed /usr/local/bin/weed
