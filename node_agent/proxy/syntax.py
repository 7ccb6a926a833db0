"""Writes the sections, internal sockets and shared phrases of HAProxy's configuration. Does no I/O."""

JAIL = "jail"
"""HAProxy's chroot directory."""
IS_GRPC = "req.hdr(content-type) -m reg '^application/grpc([+;]|$)'"
LENGTH_REQUIRED = (
    'http-request return status 411 content-type text/plain string "The request needs a Content-Length.\\n"'
)


def section(head: str, *lines: str) -> str:
    return "".join((f"{head}\n", *(f"  {line}\n" for line in lines)))


def bind(socket: str) -> str:
    """Return the line that listens on an internal socket. HAProxy binds it before it enters its chroot."""
    return f"bind unix@{JAIL}/{socket}.sock mode 666 accept-proxy"


def address(socket: str) -> str:
    """Return a server's address for an internal socket. After a reload, it leads to the newest process."""
    return f"unix@/{socket}.sock send-proxy-v2"


def quoted(text: str) -> str:
    """Quote one word of the configuration. Nothing is interpreted between single quotes."""
    return "'" + text.replace("'", "'\\''") + "'"


def substitute(pattern: str, replacement: str) -> str:
    """Return the converter that replaces every match. The expression that contains it must be `quoted`."""
    return f'regsub("{pattern}","{replacement}",g)'
