"""The versions of Python and OpenSSL that this process runs on."""

import platform
import ssl

PYTHON_VERSION = platform.python_version()
OPENSSL_VERSION = ssl.OPENSSL_VERSION.split()[1]
