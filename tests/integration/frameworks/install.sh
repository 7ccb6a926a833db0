#!/usr/bin/env bash
# Installs the frameworks of the apps beside this file into the current directory.
# usage: install.sh PYTHON
set -euo pipefail
npm install --prefix . --ignore-scripts --no-audit --no-fund express@5.3.0
"$1" -m pip install --quiet --target python -r "$(dirname "$0")/requirements.txt"
apt-get download libtomcat10-java
dpkg-deb --extract libtomcat10-java_*.deb tomcat
