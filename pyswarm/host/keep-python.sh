#!/usr/bin/env bash
# Makes the virtual environment that contains this file run on its own copy of Debian's or Ubuntu's Python.
#
# The compiled dependencies fit one minor version of Python, which a distribution upgrade removes. While the
# distribution has that version, each run brings the copy up to date. After that, the last copy stays.
set -euo pipefail
umask 022
packages=${0%/site-packages/*}
python=${packages##*/} # such as python3.11
prefix=${packages%/lib/*}
cd "$prefix"

# replace FILE MODE TEXT: writes a file atomically, unless it has that text.
replace() {
    [ "$(cat "$1" 2> /dev/null)" != "$3" ] || return 0
    install -m "$2" /dev/null "$1.new"
    printf '%s\n' "$3" > "$1.new"
    sync "$1.new"
    mv "$1.new" "$1"
}

# relink TARGET NAME: sets a symbolic link atomically.
relink() { [ "$(readlink "$2")" = "$1" ] || { ln -sfn "$1" "$2.new" && mv -T "$2.new" "$2"; }; }

# Prints a number that changes when the distribution updates its Python.
fingerprint() {
    find "/usr/bin/$python" "/usr/lib/$python" -type f ! -name '*.pyc' -printf '%p %s %Ts\n' | LC_ALL=C sort | cksum | cut -d' ' -f1
}

# copy_to DIRECTORY: fails unless the copy works, for example on a full disk or while apt removes the original.
copy_to() {
    mkdir -p "$1" &&
        tar -c -C /usr --exclude='config-3*' --exclude=test --exclude='sitecustomize.*' "bin/$python" "lib/$python" |
        tar -x -C "$1" &&
        "$1/bin/$python" -I -S -c 'import asyncio, ctypes, ssl' 2> /dev/null &&
        sync -f "$1"
}

update_copy() {
    local copy
    copy=.$python-$(fingerprint)
    [ "$(readlink "$python")" != "$copy" ] || [ ! -x "$python/bin/$python" ] || return 0
    if copy_to "$copy"; then
        relink "$copy" "$python"
        sync .
    else
        echo "warning: the copy of $python in $prefix could not be updated" >&2
    fi
    # Running processes import through the link, so they do not need the previous copy.
    find . -maxdepth 1 -name ".$python-*" ! -name "$(readlink "$python")" -exec rm -rf {} +
}

# A Python from elsewhere is not apt's to remove. The Debian package has no pyvenv.cfg until its first run.
[ -e /etc/debian_version ] || exit 0
[ ! -e pyvenv.cfg ] || grep -qxE "home = (/usr|$prefix/python3\.[0-9]+)?/bin" pyvenv.cfg || exit 0
exec 9< .
flock 9
if [ -x "/usr/bin/$python" ] && [ -e "/usr/lib/$python/os.py" ]; then update_copy; fi
if [ ! -x "$python/bin/$python" ]; then
    echo "cannot copy /usr/bin/$python into $prefix: check that it is installed, and that the disk has 50 MB free" >&2
    exit 1
fi
mkdir -p bin
replace pyvenv.cfg 644 "home = $prefix/$python/bin
$(grep -sv '^home = ' pyvenv.cfg || echo 'include-system-site-packages = false')"
for name in python python3 "$python"; do relink "../$python/bin/$python" "bin/$name"; done

remedy='run `pyswarm init ssh://HOST` (for a manager) or `pyswarm node add ssh://HOST` on your own machine'
[ "$prefix" != /usr/lib/pyswarm ] || remedy='run `apt reinstall ./pyswarm_*.deb` with the package for this distribution'
replace bin/pyswarm 755 "#!$prefix/bin/python
import sys

try:
    from cli.main import main

    sys.exit(main())
except ImportError as error:
    sys.exit(f'Error: the installation in $prefix is damaged ({error}). To repair it and keep all data, $remedy')"
