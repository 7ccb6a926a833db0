"""Generates the configuration files for HAProxy 2.6 to 3.0 from backends, routes and certificates. Does no I/O.

File names are relative to the proxy's directory, in which HAProxy is started. The configuration enables HTTP/2 over TLS
and the access log, and gives WebSocket connections a long idle timeout."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from node_agent.proxy import balancer, clients, lua, rules
from node_agent.proxy.layout import RETRY_MAP, Backend, Layout, server_name
from pyswarm import hostport
from pyswarm.specs import ProxySettings
from pyswarm.validation.domains import MAX_TIMEOUT

CONFIG = "haproxy.cfg"
CERTIFICATES = "certificates.list"
DEFAULT_CERTIFICATE = "default.pem"
JAIL = "jail"
"""HAProxy's chroot directory."""
FRONTEND = "web"
HOLD_SECONDS = 10
"""Seconds for which a request waits while its service has no task."""

_RECONNECTS = 7
"""How often a retry connects again. An attempt takes up to a second, so unreachable tasks cause a 503 after 9."""
_NO_TASK = "127.0.0.1:+1"
"""The address of a server that has no task. Nothing listens there."""
_FIRST_RELAY_ID = 100
"""The lowest id of the relay's listeners. HAProxy numbers the public ones from 1."""
_HTTP2_HEADER = "X-Pyswarm-Http2"
"""Marks a relayed request whose client uses HTTP/2. Tasks never see it."""
_SMALL_BODY = 16384
"""The size in bytes up to which a request's body fits into the buffers on its way, even if the task never reads it."""
_LOG_FORMAT = (
    '{"time":%Ts.%ms,"client":"%ci","route":"%[var(txn.route),json(utf8s)]","host":"%[var(txn.host),json(utf8s)]",'
    '"method":"%[capture.req.method,json(utf8s)]","path":"%[var(txn.uri),json(utf8s)]",'
    '"protocol":"%[var(txn.protocol),json(utf8s)]","status":%ST,"bytes":%B,"ms":%Ta}'
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Process:
    """The settings of one HAProxy process that do not depend on the routes."""

    http: tuple[str, ...]
    """The `bind` addresses for HTTP; empty if another program has the port."""
    https: tuple[str, ...]
    socket: str
    """The path of the process's runtime API socket."""
    user: str
    group: str
    log_descriptor: int


def files(layout: Layout, process: Process) -> dict[str, str]:
    """Return the content of every file that HAProxy reads, by name, except the default certificate."""
    certificates = sorted(layout.certificates.items())
    return {
        CONFIG: "\n".join(_sections(layout, process)),
        **lua.FILES,
        **clients.files(layout.settings),
        CERTIFICATES: "".join(f"{name} {' '.join(each.names)}\n" for name, each in certificates),
        **dict(file for backend in layout.backends for file in backend.options.files),
        **{name: each.pem for name, each in certificates},
        **{
            name: "".join(f"{key} {value}\n" for key, value in sorted(entries.items()))
            for name, entries in layout.maps().items()
        },
    }


def _sections(layout: Layout, process: Process) -> Iterator[str]:
    yield _section("global", *(f"lua-load-per-thread {name}" for name in lua.FILES))
    yield _section("global", *(balancer.start(backend.name) for backend in layout.backends))
    yield _global(process)
    yield from _frontends(
        process, layout.settings, max(backend.options.timeout for backend in layout.backends)
    )
    yield from _handover()
    yield _retry_frontend()
    for users in sorted({backend.options.users for backend in layout.backends if backend.options.users}):
        lines = (f"user {name} password {rules.quoted(password)}" for name, password in users)
        yield _section(f"userlist {rules.userlist_name(users)}", *lines)
    yield from map(_backend, layout.backends)
    yield from map(_retry_backend, layout.backends)


def _section(head: str, *lines: str) -> str:
    return "".join((f"{head}\n", *(f"  {line}\n" for line in lines)))


def _global(process: Process) -> str:
    return f"""global
  user {process.user}
  group {process.group}
  chroot {JAIL}
  stats socket unix@{process.socket} mode 600 level admin expose-fd listeners
  # The agent keeps a connection open during a reload, to read the last counters.
  stats timeout 2m
  log fd@{process.log_descriptor} len 8192 format raw local0 info
  noreuseport
  fd-hard-limit 131072
  hard-stop-after 1h
  tune.bufsize 32768
  tune.maxrewrite 6144
  # An upload sends one window per round trip. This is Linux's limit for TCP, and HAProxy allocates nothing for it.
  tune.h2.initial-window-size 4194304
  ssl-load-extra-files none
  ssl-default-bind-options ssl-min-ver TLSv1.2
  ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20

defaults
  mode http
  balance roundrobin
  timeout connect 1s
  timeout http-request 30s
  timeout http-keep-alive 60s
  timeout client-fin 30s
  timeout tunnel 1h
  retries {HOLD_SECONDS}
  retry-on conn-failure
  option redispatch 1
  # Notice a dead node even while no manager reports it.
  option srvtcpka
  srvtcpka-idle 10s
  srvtcpka-intvl 5s
  srvtcpka-cnt 3
  option idle-close-on-response
  # A stopping task waits for the proxies' connections, so close those that fall idle soon.
  default-server pool-purge-delay 500ms
"""


def _frontends(process: Process, settings: ProxySettings, timeout: float) -> Iterator[str]:
    """Yield the public frontend, and its copy for relayed uploads, which alone pay for a Lua filter."""
    tls = f"ssl crt {DEFAULT_CERTIFICATE} crt-list {CERTIFICATES} alpn h2,http/1.1"
    routing = _routing(settings, timeout)
    yield _section(
        f"frontend {FRONTEND}",
        *(f"bind {address} name http" for address in process.http),
        *(f"bind {address} name https {tls}" for address in process.https),
        *_relay_listeners(""),
        *clients.proxy_protocol(settings),
        f"log-format '{_LOG_FORMAT}'",
        *routing,
    )
    yield _section(
        "frontend uploads",
        *_relay_listeners("-upload"),
        "filter lua.linger",
        "# Without a response, the guard answers 502.",
        "http-after-response set-var(txn.status) status",
        f"log-format '{_LOG_FORMAT.replace('%ST', '%[var(txn.status,502)]')}'",
        *routing,
    )


def _relay_listeners(suffix: str) -> Iterator[str]:
    for id, scheme in enumerate(("http", "https"), _FIRST_RELAY_ID):
        yield f"bind unix@{JAIL}/{scheme}{suffix}.sock name {scheme} id {id} mode 666 accept-proxy"


def _routing(settings: ProxySettings, timeout: float) -> tuple[str, ...]:
    challenge = f"path,bytes({len(rules.CHALLENGE_PATH)}),map(challenges.map)"
    unusual = "{ path_sub % // /. }"
    key = "concat(,txn.path,/)"
    return (
        f"timeout client {timeout * 1000:.0f}",
        "log global",
        "option dontlognull",
        "# Evaluated only for a retry, to tell the retry frontend the route and the turn that failed.",
        "unique-id-format %[var(txn.route),sha1,hex,lower]:%[var(txn.turn,0)]",
        "# After a reload, this process no longer learns of new tasks. Its successor serves the next requests.",
        "http-request set-var-fmt(txn.backend) handover_%[so_name]_%[fc_http_major] if { stopping }",
        *_relay(),
        *clients.health_check(),
        *clients.visitor(settings),
        "http-request set-var(txn.host) req.fhdr(host),field(1,:/),lower,rtrim(.)",
        "http-request set-var(txn.uri) pathq,bytes(0,1024)",
        f"http-request return status 200 content-type text/plain lf-string %[{challenge}] "
        f"if {{ path_beg {rules.CHALLENGE_PATH} }} {{ {challenge} -m found }}",
        "# Route by the decoded path. Otherwise /%61dmin would bypass the access rules of /admin.",
        "http-request set-var(txn.path) path",
        f"http-request set-var(txn.path) path,url_dec,regsub(//+,/,g) if {unusual}",
        f"http-request deny deny_status 400 if {unusual} !{{ path,url_dec,concat(/) -m found }}",
        f"http-request deny deny_status 400 if {unusual} {{ var(txn.path),concat(/) -m sub /./ /../ }}",
        f"http-request set-var(txn.backend) var(txn.host),{key},map_beg(routes.map)",
        f"http-request set-var(txn.backend) var(txn.host),regsub(^[^.]+,*),{key},map_beg(routes.map) "
        "if !{ var(txn.backend) -m found }",
        'http-request return status 404 content-type text/plain string "No service has this address.\\n" '
        "if !{ var(txn.backend) -m found }",
        "http-request set-var(txn.route) var(txn.backend),map(names.map)",
        *clients.forwarding_headers(),
        "use_backend %[var(txn.backend)]",
    )


def _relay() -> Iterator[str]:
    """Yield the rules that pass a request with side effects through the frontend again, on a new HTTP/1.1 connection.

    HAProxy treats the first request of an HTTP/1.1 connection specially: it opens a new connection to the task, and
    answers 502 if the task drops it. For any other request it drops the client's connection or refuses the stream,
    which makes clients send the request again. Only the last pass routes, counts and logs the request.
    """
    yield "acl direct method GET HEAD OPTIONS"
    # HAProxy can retry only a request that had arrived completely when it was sent.
    yield "acl streamed req.hdr_val(content-length) gt 0"
    yield "acl streamed req.hdr(transfer-encoding) -m found"
    yield "acl streamed req.hdr(upgrade) -m found"
    yield f"acl upload req.hdr_val(content-length) gt {_SMALL_BODY}"
    yield "acl upload req.hdr(transfer-encoding) -m found"
    yield "acl sized req.hdr(content-length) -m found"
    # The upload path would lose a gRPC call's status.
    yield "acl grpc req.hdr(content-type) -m reg '^application/grpc([+;]|$)'"
    yield f"acl relayed so_id ge {_FIRST_RELAY_ID}"
    yield "acl http2 fc_http_major 2"
    yield f"acl marked req.hdr({_HTTP2_HEADER}) -m found"
    yield "acl reused http_first_req -m int 0"  # true for every HTTP/2 request
    yield "acl handover var(txn.backend) -m found"
    yield "http-request set-var-fmt(txn.backend) handover_%[so_name]_1 if reused !direct || reused streamed"
    for condition in ("upload !relayed", "upload reused", "http2 !direct !sized"):
        yield f"http-request set-var-fmt(txn.backend) handover_%[so_name]_upload if !grpc {condition}"
    yield f"http-request del-header {_HTTP2_HEADER} if !relayed"
    yield f"http-request set-header {_HTTP2_HEADER} 1 if handover http2"
    yield "http-request set-log-level silent if handover"
    yield "http-request allow if handover"
    yield "http-request set-var(txn.protocol) capture.req.ver"
    yield "http-request set-var(txn.protocol) str(HTTP/2.0) if http2 || relayed marked"
    yield f"http-request del-header {_HTTP2_HEADER} if relayed"
    # See `rules._protocol`.
    yield "http-response set-status 200 if { status 204 } !relayed { res.hdr(grpc-status) -m found }"
    # Otherwise each of these requests would leave an idle connection open at its task. Uploads are exempt: a task
    # that answers early would close with the body unread, and the resulting TCP reset can destroy the response.
    yield "http-request set-header Connection close if !direct !upload !{ req.hdr(upgrade) -m found }"


def _handover() -> Iterator[str]:
    """Yield the sections that forward requests to the newest HAProxy process, after a reload and for `_relay`.

    If writing an upload to its task fails, HAProxy 2.6 closes the connection without any response. So uploads pass
    one more proxy, the guard, which turns that into a 502.
    """
    for scheme in ("http", "https"):
        for version in (1, 2):
            yield _section(f"backend handover_{scheme}_{version}", *_forward_to(scheme, version))
        yield _section(f"backend handover_{scheme}_upload", *_forward_to(f"{scheme}-guard"))
        yield _section(
            f"listen guard_{scheme}",
            f"bind unix@{JAIL}/{scheme}-guard.sock mode 666 accept-proxy",
            f"timeout client {MAX_TIMEOUT:.0f}s",
            "filter lua.linger",
            *_forward_to(f"{scheme}-upload"),
        )


def _forward_to(socket: str, version: int = 1) -> Iterator[str]:
    yield "http-reuse never"
    yield "option http-server-close"
    yield f"timeout server {MAX_TIMEOUT:.0f}s"
    yield f"server newest unix@/{socket}.sock send-proxy-v2 proto h{version}"


def _backend(backend: Backend) -> str:
    """Return the backend that applies a route's rules and makes a request's first attempt.

    HAProxy has one limit for failed connections and dropped requests, and after the last retry it makes most clients
    repeat the request. So the only retry here goes to `_retry_backend`, which always answers: the tasks have weight 0,
    which leaves the balancer no other choice.
    """
    retry = "unix@/retry.sock send-proxy-v2 proxy-v2-options unique-id pool-max-conn 0"
    return _section(
        f"backend {backend.name}",
        "retries 1",
        "retry-on conn-failure empty-response",
        "http-request disable-l7-retry if !{ method GET HEAD OPTIONS PUT DELETE }",
        # With only one server to choose from, HAProxy would wait a second before the retry.
        f"server retry1 {retry}",
        f"server retry2 {retry}",
        *backend.options.lines,
        *_servers(backend, weighted=False),
        balancer.take_turn(backend.name),
    )


def _retry_frontend() -> str:
    """Return the frontend that receives retries, also from older processes, whose backends have other names."""
    return _section(
        "frontend retry",
        f"bind unix@{JAIL}/retry.sock mode 666 accept-proxy",
        f"timeout client {MAX_TIMEOUT:.0f}s",
        f"http-request set-var(txn.backend) fc_pp_unique_id,field(1,:),map({RETRY_MAP})",
        "http-request set-var(txn.turn) fc_pp_unique_id,field(2,:)",
        "use_backend %[var(txn.backend)]_retry",
    )


def _retry_backend(backend: Backend) -> str:
    """Return the backend that tries tasks until one accepts a new connection, and delivers the request only once."""
    return _section(
        f"backend {backend.retry_name}",
        f"retries {_RECONNECTS}",
        "http-reuse never",
        f"tcp-request inspect-delay {HOLD_SECONDS - _RECONNECTS}s",
        f"tcp-request content accept if {{ var(txn.backend),map_str_int({balancer.STEPS_MAP}) -m found }} || WAIT_END",
        *_servers(backend, weighted=True),
        # Used only while there is no task. It refuses the connection, so HAProxy tries again a second later.
        f"server hold {_NO_TASK} backup",
        balancer.avoid_turn(backend.name),
    )


def _servers(backend: Backend, *, weighted: bool) -> Iterator[str]:
    """Yield the lines that connect a backend to its tasks.

    Each server's port is written as an offset from port 0 (`+8000`). Only then does HAProxy 2.6 compare the destination
    before it reuses a pooled connection. With a plain port, a connection that was busy while its slot went to another
    task would keep carrying requests to the previous task.
    """
    yield f"timeout server {backend.options.timeout * 1000:.0f}"
    yield "http-request set-dst-port int(0)"
    yield from backend.options.server_lines
    for slot, server in enumerate(backend.slots):
        if server is None:
            yield f"server {server_name(slot)} {_NO_TASK} disabled"
        else:
            address, port = server.endpoint
            endpoint = hostport.join(address, f"+{port}")
            yield f"server {server_name(slot)} {endpoint} weight {server.weight if weighted else 0}"
