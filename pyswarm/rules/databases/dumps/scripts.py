"""What pyswarm needs to know to run an engine's own tools in its container.

Scripts are POSIX shell, and run as the container's user with its variables. They read the credentials there, so no
password leaves the container or appears in an argument list."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyswarm.rules.databases.dumps.loading import Edit, Load

_PRELUDE = r"""
set -e
export LC_ALL=C LANGUAGE=

# Prints the first of the named variables that has a value, or names a file with one in NAME_FILE.
setting() {
    for name; do
        eval "value=\${$name-} file=\${${name}_FILE-}"
        if [ -z "$value" ] && [ -n "$file" ]; then
            value=$(cat "$file") || return
        fi
        if [ -n "$value" ]; then
            printf %s "$value"
            return
        fi
    done
}

fail() {
    echo "$1" >&2
    exit 1
}

# An entrypoint runs a temporary server while it fills a new database, and then replaces itself with the real one.
is_initializing() {
    for file in $(grep -lsE '^(bash|docker-entrypoi)$' /proc/[0-9]*/comm); do
        if grep -qs 'entrypoin[t]\.sh' "${file%comm}cmdline"; then
            return 0
        fi
    done
    return 1
}
"""
ERROR_LIMIT = 2_000
"""The number of bytes at the end of a tool's error output that are kept."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Tools:
    login: str
    """Runs before every other script, and finds the credentials as the official image's entrypoint does. For SQL, it
    defines the function `client`, which runs the statements on its input and prints rows without headers."""
    describe: str
    """Prints the fields of a `DumpHeader` as `name=value` lines. It fails unless the server accepts the login."""
    dump: str
    """Prints all databases and roles."""
    accounts: str
    """Prints what keeps a server's logins working on loaded data. `prepare` and `finish` get it as their input."""
    prepare: str
    """Readies a new server for a dump. Like `load` and `finish`, it gets `Load.arguments`."""
    load: str
    """Loads the dump on its input."""
    revoke: str
    """May run between `load` and `finish`, and like the latter. No password from the dump works afterwards."""
    finish: str
    make_edit: Callable[[Load], Edit | None]
    """Returns what adapts the dump's text to the server."""
    app_login: str = ""
    """Follows `login` to log in as the app's user instead, if the image's variables name one besides the superuser."""
    settings: str = ""
    """Shell patterns for the files in the data directory that are configuration, and so outlast a load."""

    def command(self, script: str, *arguments: str) -> tuple[str, ...]:
        """Return the command that logs in and runs a script, which gets the arguments as `$1` and so on."""
        return ("sh", "-c", _PRELUDE + self.login + script, "sh", *arguments)


def describe_failure(code: int, errors: bytes) -> str:
    """Return one line that says why a script has failed."""
    lines = [line.strip() for line in errors.decode(errors="replace").splitlines() if line.strip()]
    # PostgreSQL's tools follow an error with the statement and its context.
    start = max(
        (index for index, line in enumerate(lines) if "ERROR:" in line), default=max(len(lines) - 3, 0)
    )
    return " ".join(lines[start : start + 3]) or f"its tool exited with code {code}"
