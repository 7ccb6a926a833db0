"""Implements the log drivers that send log lines to a server: `syslog`, `journald`, `gelf` (Graylog) and `fluentd`.

Each log driver has its own message format. The formatting functions are pure, and a `Sink` holds the connection.
Sinks block, so use them from a worker thread.
"""

import base64
import gzip
import json
import os
import socket
import ssl
import struct
import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from urllib.parse import urlsplit

from node_agent.interfaces import LogLine
from node_agent.logs.joining import Part
from pyswarm.host.cloud_metadata import refuse_metadata
from pyswarm.rules.containers.log_drivers import facility_number
from pyswarm.transport.tls_trust import create_client_context

JOURNAL = "/run/systemd/journal/socket"
LOCAL_SYSLOG = "/dev/log"
TIMEOUT = 5.0
"""The timeout in seconds for connecting to a server or sending a message."""
_CHUNK = 1420
_MAX_CHUNKS = 128
_MAX_ACK = 256
_TRUE = ("1", "t", "T", "true", "TRUE", "True")
"""The spellings of true in Go's strconv.ParseBool."""
_LEVELS = {"stdout": 6, "stderr": 3}
"""Severities: informational and error."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """Identifies the container that log lines come from."""

    container_id: str
    name: str
    host: str
    image: str
    tag: str
    extra: Mapping[str, str]
    """The labels and environment variables selected by the options `labels` and `env`."""


class Sink:
    """A connection to a log server, and the function that formats lines as its messages."""

    def __init__(
        self, connection: socket.socket, messages: Callable[[LogLine, Part | None], Sequence[bytes]]
    ) -> None:
        self._connection = connection
        self._messages = messages

    def send(self, line: LogLine, part: Part | None = None) -> None:
        """Send one line, or one part of a long line. Raises OSError if the server does not take it."""
        for message in self._messages(line, part):
            self._connection.sendall(message)

    def close(self) -> None:
        self._connection.close()


def open_sink(driver: str, options: Mapping[str, str], origin: Origin) -> Sink:
    """Connect to a log server. Raises OSError if it cannot be reached."""
    return {"syslog": _syslog, "journald": _journald, "gelf": _gelf, "fluentd": _fluentd}[driver](
        options, origin
    )


def _connect(address: str, port: int) -> socket.socket:
    """Connect a socket to `udp://host:port`, `tcp://host:port`, `unix:///path` or `unixgram:///path`."""
    where = urlsplit(address)
    if where.scheme in ("unix", "unixgram"):
        kinds = (
            (socket.SOCK_DGRAM, socket.SOCK_STREAM) if where.scheme == "unixgram" else (socket.SOCK_STREAM,)
        )
        return _unix(where.path, kinds)
    host, number = where.hostname or "localhost", where.port or port
    connection = (
        _udp(host, number) if where.scheme == "udp" else socket.create_connection((host, number), TIMEOUT)
    )
    try:
        refuse_metadata(connection.getpeername()[0])  # an operator chooses both the server and the text
    except OSError:
        connection.close()
        raise
    return connection


def _udp(host: str, port: int) -> socket.socket:
    family, kind, protocol, _, target = socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)[0]
    connection = socket.socket(family, kind, protocol)
    connection.connect(target)
    return connection


def _unix(path: str, kinds: Sequence[socket.SocketKind]) -> socket.socket:
    for kind in kinds:
        connection = socket.socket(socket.AF_UNIX, kind)
        connection.settimeout(TIMEOUT)
        try:
            connection.connect(path)
        except OSError:
            connection.close()
            if kind is kinds[-1]:
                raise
        else:
            return connection
    raise AssertionError("unreachable: the list of socket types to try is never empty")


def _text(line: LogLine) -> str:
    return line.data.decode(errors="replace").rstrip("\r\n")


# ---------------------------------------------------------------------------------------------- syslog


def _syslog(options: Mapping[str, str], origin: Origin) -> Sink:
    address = options.get("syslog-address", "")
    connection = _connect(address.replace("tcp+tls", "tcp") or f"unixgram://{LOCAL_SYSLOG}", 514)
    if address.startswith("tcp+tls:"):
        connection = _tls(options).wrap_socket(connection, server_hostname=urlsplit(address).hostname)
    form = options.get("syslog-format", "")
    facility = facility_number(options.get("syslog-facility", "daemon")) or 0

    def framed(line: LogLine, part: Part | None) -> Sequence[bytes]:
        if not _text(line):
            return ()
        message = syslog_message(line, origin, facility, form).encode()
        if address.startswith("tcp+tls:") and form.startswith("rfc5424"):
            return [b"%d %s" % (len(message), message)]  # RFC 5425
        return [message + b"\n" if connection.type == socket.SOCK_STREAM else message]

    return Sink(connection, framed)


def _tls(options: Mapping[str, str]) -> ssl.SSLContext:
    context = create_client_context(cafile=options.get("syslog-tls-ca-cert") or None)
    if options.get("syslog-tls-cert"):
        context.load_cert_chain(options["syslog-tls-cert"], options.get("syslog-tls-key") or None)
    if options.get("syslog-tls-skip-verify"):
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def syslog_message(line: LogLine, origin: Origin, facility: int, form: str) -> str:
    """Format a log line as a syslog message: RFC 3164, RFC 5424 with seconds or microseconds, or by default the
    format of syslog(3). The default format omits the host name, because journald would mistake it for the tag.
    """
    priority = f"<{facility * 8 + _LEVELS[line.stream]}>"
    timestamp = datetime.fromtimestamp(line.nanos / 1e9, UTC)
    process = os.getpid()
    if form.startswith("rfc5424"):
        stamp = timestamp.isoformat(timespec="microseconds" if form.endswith("micro") else "seconds")
        return f"{priority}1 {stamp} {origin.host} {origin.tag} {process} {origin.tag} - {_text(line)}"
    stamp = f"{timestamp:%b} {timestamp.day:>2} {timestamp:%H:%M:%S}"
    host = f"{origin.host} " if form == "rfc3164" else ""
    return f"{priority}{stamp} {host}{origin.tag}[{process}]: {_text(line)}"


# ---------------------------------------------------------------------------------------------- journald


def _journald(options: Mapping[str, str], origin: Origin) -> Sink:
    del options
    return Sink(
        _unix(JOURNAL, (socket.SOCK_DGRAM,)), lambda line, part: [journal_message(line, origin, part)]
    )


def journal_message(line: LogLine, origin: Origin, part: Part | None = None) -> bytes:
    """Encode a line in journald's native protocol: one field per line, with a length prefix for values that contain a
    newline."""
    fields = {
        "MESSAGE": _text(line),
        "PRIORITY": str(_LEVELS[line.stream]),
        "SYSLOG_IDENTIFIER": origin.tag,
        "CONTAINER_ID": origin.container_id[:12],
        "CONTAINER_ID_FULL": origin.container_id,
        "CONTAINER_NAME": origin.name,
        "CONTAINER_TAG": origin.tag,
        "IMAGE_NAME": origin.image,
        **{_field_name(key): value for key, value in origin.extra.items()},
    }
    if part is not None:
        fields["CONTAINER_PARTIAL_ID"], fields["CONTAINER_PARTIAL_ORDINAL"] = part.line_id, str(part.ordinal)
        fields["CONTAINER_PARTIAL_LAST"] = str(part.last).lower()
        if not part.last:
            fields["CONTAINER_PARTIAL_MESSAGE"] = "true"
    return b"".join(_field(name, value.encode()) for name, value in fields.items() if name)


def _field_name(key: str) -> str:
    return "".join(char if char.isascii() and char.isalnum() else "_" for char in key.upper()).lstrip("_")


def _field(name: str, value: bytes) -> bytes:
    if b"\n" not in value:
        return name.encode() + b"=" + value + b"\n"
    return name.encode() + b"\n" + struct.pack("<Q", len(value)) + value + b"\n"


# ---------------------------------------------------------------------------------------------- GELF


def _gelf(options: Mapping[str, str], origin: Origin) -> Sink:
    address = options["gelf-address"]
    connection = _connect(address, 12201)
    compression = options.get("gelf-compression-type", "gzip")
    pack = {"none": bytes, "zlib": zlib.compress, "gzip": gzip.compress}[compression]

    def framed(line: LogLine, part: Part | None) -> Sequence[bytes]:
        if not _text(line):  # Graylog rejects an empty short_message
            return ()
        message = gelf_message(line, origin)
        return [message + b"\0"] if address.startswith("tcp") else gelf_chunks(pack(message), os.urandom(8))

    return Sink(connection, framed)


def gelf_message(line: LogLine, origin: Origin) -> bytes:
    """Encode a line as GELF 1.1."""
    fields = {
        "version": "1.1",
        "host": origin.host,
        "short_message": _text(line),
        "timestamp": line.nanos / 1e9,
        "level": _LEVELS[line.stream],
        "_container_id": origin.container_id,
        "_container_name": origin.name,
        "_image_name": origin.image,
        "_tag": origin.tag,
        **{f"_{key}": value for key, value in origin.extra.items()},
    }
    return json.dumps(fields, ensure_ascii=False).encode()


def gelf_chunks(message: bytes, name: bytes) -> Sequence[bytes]:
    """Split a message into datagrams. A message that needs more chunks than GELF allows is dropped."""
    if len(message) <= _CHUNK:
        return [message]
    pieces = [message[at : at + _CHUNK] for at in range(0, len(message), _CHUNK)]
    if len(pieces) > _MAX_CHUNKS:
        return []
    head = b"\x1e\x0f" + name
    return [head + bytes((number, len(pieces))) + piece for number, piece in enumerate(pieces)]


# ---------------------------------------------------------------------------------------------- fluentd


def _fluentd(options: Mapping[str, str], origin: Origin) -> Sink:
    address = options.get("fluentd-address", "localhost:24224")
    connection = _connect(address if "://" in address else f"tcp://{address}", 24224)
    if address.startswith("tls://"):
        connection = create_client_context().wrap_socket(
            connection, server_hostname=urlsplit(address).hostname
        )
    precise = options.get("fluentd-sub-second-precision") in _TRUE
    kind = _AcknowledgedSink if options.get("fluentd-request-ack") in _TRUE else Sink
    return kind(connection, lambda line, part: [fluentd_message(line, origin, part, precise=precise)])


class _AcknowledgedSink(Sink):
    """A connection to fluentd on which a line counts as sent only once fluentd has acknowledged it."""

    def send(self, line: LogLine, part: Part | None = None) -> None:
        for message in self._messages(line, part):
            chunk = base64.b64encode(os.urandom(16))
            # The options are a fourth element of the message's array.
            self._connection.sendall(b"\x94" + message[1:] + _packed_map({"chunk": chunk.decode()}))
            ack = b""
            while chunk not in ack:  # the answer is {"ack": chunk}
                more = self._connection.recv(_MAX_ACK)
                ack += more
                if not more or len(ack) > _MAX_ACK:
                    raise ConnectionError("fluentd did not acknowledge the message")


def fluentd_message(
    line: LogLine, origin: Origin, part: Part | None = None, *, precise: bool = False
) -> bytes:
    """Encode a log line for fluentd's forward protocol, as the MessagePack array [tag, time, record]. If
    `precise`, the time is an EventTime with nanoseconds.
    """
    record = {
        "container_id": origin.container_id,
        "container_name": f"/{origin.name}",
        "source": line.stream,
        "log": _text(line),
        **origin.extra,
    }
    if part is not None:
        record |= {"partial_message": "true", "partial_id": part.line_id}
        record |= {"partial_ordinal": str(part.ordinal), "partial_last": str(part.last).lower()}
    seconds, nanos = divmod(line.nanos, 10**9)
    timestamp = (
        struct.pack(">BBII", 0xD7, 0, seconds, nanos) if precise else struct.pack(">BI", 0xCE, seconds)
    )
    return b"\x93" + _packed_string(origin.tag) + timestamp + _packed_map(record)


def _packed_string(text: str) -> bytes:
    data = text.encode()
    return struct.pack(">BI", 0xDB, len(data)) + data


def _packed_map(record: Mapping[str, str]) -> bytes:
    pairs = b"".join(_packed_string(key) + _packed_string(value) for key, value in record.items())
    return struct.pack(">BH", 0xDE, len(record)) + pairs
