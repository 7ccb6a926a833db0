#!/usr/bin/env bash
# Builds the Debian package of pyswarm, for this machine's distribution and Python: deb.sh [DIRECTORY]
# Needs dpkg-deb, python3-venv and a package index for pip. The package depends on those that install-deps.sh lists.
# Its Python dependencies are bundled in a virtual environment under /usr/lib/pyswarm.
set -eu
cd "$(dirname "$0")/.."
target=${1:-build/deb}
python=${PYTHON:-/usr/bin/python3}
home=/usr/lib/pyswarm
mkdir -p "$target"
stage=$(mktemp -d "$target/stage.XXXXXX")
trap 'rm -rf "$stage"' EXIT
chmod 755 "$stage"

"$python" -m venv "$stage/tools"
"$python" -m venv --without-pip "$stage/root$home"
"$stage/tools/bin/python" -m pip --python "$stage/root$home/bin/python" install -q --disable-pip-version-check \
    --no-compile -c constraints.txt .

version=$("$stage/root$home/bin/python" -c 'from importlib.metadata import version; print(version("pyswarm"))')

# Keep only the Python packages. postinst adds a copy of the machine's Python, and the command.
site=$(echo "$stage/root$home"/lib/python3*/site-packages)
find "$stage/root$home" -name __pycache__ -prune -exec rm -r {} +
rm -rf "$stage/root$home"/{bin,include,pyvenv.cfg} "$site"/*.dist-info/direct_url.json
mkdir -p "$stage/root/usr/bin" "$stage/root/usr/share/doc/pyswarm"
# Compile everything now. Otherwise the daemons' first start would do it, which takes a minute on a slow machine, and
# commands of users other than root would do it on every run. The files are not checked against the sources'
# modification times, which dpkg sets.
here=$(realpath "$stage/root")
"$python" -m compileall -q -j 0 --invalidation-mode unchecked-hash -s "$here" -p / -x '/tests/' \
    "$here$home"/lib/python3*/site-packages
ln -s ../lib/pyswarm/bin/pyswarm "$stage/root/usr/bin/pyswarm"
cp LICENSE "$stage/root/usr/share/doc/pyswarm/copyright"
cp -r docs "$stage/root/usr/share/doc/pyswarm/"

. /etc/os-release
depends=$(scripts/install-deps.sh --list | grep -v '^python3' | paste -sd, | sed 's/,/, /g')
minor=$("$python" -c 'import sys; print(sys.version_info.minor)')
architecture=$(dpkg --print-architecture)
mkdir "$stage/root/DEBIAN"
cp packaging/deb/* "$stage/root/DEBIAN/"
sed -i "s/@PYTHON@/python3.$minor/" "$stage/root/DEBIAN"/*
chmod 755 "$stage/root/DEBIAN"/*
cat > "$stage/root/DEBIAN/control" <<EOF
Package: pyswarm
Version: $version+$ID$VERSION_ID
Architecture: $architecture
Maintainer: the authors of pyswarm <pyswarm@localhost>
Installed-Size: $(du -sk "$stage/root" | cut -f1)
Depends: python3 (>= 3.$minor), $depends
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
dpkg-deb --build --root-owner-group -Zxz -z1 "$stage/root" "$package" > /dev/null
echo "$package"
