#!/usr/bin/env bash
# Builds the Debian package of pyswarm, for this machine's distribution and CPU: deb.sh [DIRECTORY]
# Needs dpkg-deb and python3-venv, and downloads the pinned files into $DOWNLOADS. The package contains a version
# directory, as `pyswarm init ssh://` builds it on a server, and depends on the packages that install-deps.sh lists.
set -eu
cd "$(dirname "$0")/.."
target=$(realpath -m "${1:-build/deb}")
downloads=$(realpath -m "${DOWNLOADS:-build/downloads}")
home=/usr/lib/pyswarm
mkdir -p "$target"
stage=$(mktemp -d "$target/stage.XXXXXX")
trap 'rm -rf "$stage"' EXIT
chmod 755 "$stage"
umask 022
mkdir -p "$stage/root$home" "$stage/root/usr/bin" "$stage/root/usr/share/doc/pyswarm"

"${PYTHON:-python3}" -m venv "$stage/tools"
python=$stage/tools/bin/python
rm -rf build/lib # setuptools would add the modules that an earlier build left there
"$python" -m pip wheel -q --disable-pip-version-check --no-deps --ignore-requires-python -w "$stage" .
wheel=$(echo "$stage"/pyswarm-*.whl)
PYTHONPATH=$wheel "$python" -P -m pyswarm.bootstrap download "$downloads" > /dev/null
PYTHONPATH=$wheel "$python" -P -m pyswarm.bootstrap build "$downloads" $home "$stage/root$home/package"

version=$(basename "$wheel" | cut -d- -f2)
ln -s ../lib/pyswarm/bin/pyswarm "$stage/root/usr/bin/pyswarm"
cp LICENSE "$stage/root/usr/share/doc/pyswarm/copyright"
cp -r docs "$stage/root/usr/share/doc/pyswarm/"

. /etc/os-release
depends=$(scripts/install-deps.sh --list | grep -vx python3-venv | paste -sd, | sed 's/,/, /g')
architecture=$(dpkg --print-architecture)
mkdir "$stage/root/DEBIAN"
cp packaging/deb/* "$stage/root/DEBIAN/"
sed -i "s/@VERSION@/$version/" "$stage/root/DEBIAN/postinst"
chmod 755 "$stage/root/DEBIAN"/*
cat > "$stage/root/DEBIAN/control" <<EOF
Package: pyswarm
Version: $version+$ID$VERSION_ID
Architecture: $architecture
Maintainer: the authors of pyswarm <pyswarm@localhost>
Installed-Size: $(du -sk "$stage/root" | cut -f1)
Depends: $depends
Recommends: wireguard-go
Section: admin
Priority: optional
Description: container orchestrator for Compose files
 pyswarm runs Compose files on a cluster of Linux machines, using the commands
 of Docker and Swarm. One command creates the cluster. A second deploys a stack
 and waits until it is running.
EOF
(cd "$stage/root" && find usr -type f -print0 | sort -z | xargs -0 md5sum) > "$stage/root/DEBIAN/md5sums"
chmod 644 "$stage/root/DEBIAN/control" "$stage/root/DEBIAN/md5sums"
package=$target/pyswarm_$version+$ID${VERSION_ID}_$architecture.deb
dpkg-deb --build --root-owner-group -Zzstd -z9 "$stage/root" "$package" > /dev/null
echo "$package"
