"""Generates the configuration files for HAProxy 2.6 to 3.2 from backends, routes and certificates. Does no I/O.

File names are relative to the proxy's directory, in which HAProxy is started. The configuration enables HTTP/2 over TLS
and the access log, and gives WebSocket connections a long idle timeout."""

from collections.abc import Iterator
from dataclasses import dataclass

from node_agent.proxy import (
    attempts,
    balancer,
    clients,
    gate,
    lua,
    passthrough,
    relay,
    rules,
    spellings,
    streams,
    trailers,
)
from node_agent.proxy.layout import Layout
from node_agent.proxy.log_socket import MAX_LINE
from node_agent.proxy.syntax import JAIL, quoted, section

CONFIG = "haproxy.cfg"
CERTIFICATES = "certificates.list"
DEFAULT_CERTIFICATE = "default.pem"
FRONTEND = "web"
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
    log_socket: str
    """The name of the access log's socket in the chroot."""


def files(layout: Layout, process: Process) -> dict[str, str]:
    """Return the content of every file that HAProxy reads, by name, except the default certificate."""
    certificates = sorted(layout.certificates.items())
    return {
        CONFIG: "\n".join(_sections(layout, process)),
        **lua.FILES,
        **trailers.FILES,
        **streams.FILES,
        **clients.files(layout.settings),
        CERTIFICATES: "".join(f"{name} {each.listing}\n" for name, each in certificates),
        **dict(file for backend in layout.backends for file in backend.options.files),
        **{name: each.pem for name, each in certificates},
        **{
            name: "".join(f"{key} {value}\n" for key, value in sorted(entries.items()))
            for name, entries in layout.maps().items()
        },
    }


def _sections(layout: Layout, process: Process) -> Iterator[str]:
    yield section("global", *lua.load(), *trailers.load(), *streams.load())
    yield section("global", *(balancer.start(backend.name) for backend in layout.backends))
    yield _global(process)
    yield from _frontends(process, layout)
    yield from gate.sections(layout.sessions.keys) if layout.sessions.keys else ()
    yield from relay.sections()
    yield from attempts.frontends()
    for users in sorted({backend.options.users for backend in layout.backends if backend.options.users}):
        lines = (f"user {name} password {quoted(password)}" for name, password in users)
        yield section(f"userlist {rules.userlist_name(users)}", *lines)
    for backend in layout.backends:
        yield from attempts.backends(backend)


def _global(process: Process) -> str:
    return f"""global
  user {process.user}
  group {process.group}
  chroot {JAIL}
  stats socket unix@{process.socket} mode 600 level admin expose-fd listeners
  # The agent keeps a connection open during a reload, to read the last counters.
  stats timeout 2m
  log unix@/{process.log_socket} len {MAX_LINE} format raw local0 info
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
  retries {attempts.HOLD_SECONDS}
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


def _frontends(process: Process, layout: Layout) -> Iterator[str]:
    """Yield the public frontend, and its copy for relayed uploads, which alone pay for a Lua filter."""
    tls = f"ssl crt {DEFAULT_CERTIFICATE} crt-list {CERTIFICATES} alpn h2,http/1.1"
    routing = _routing(layout)
    https = [f"bind {address}" for address in process.https]
    ui = layout.passthrough
    if ui and https:
        yield from passthrough.sections(ui, (*https, *clients.proxy_protocol(layout.settings)))
    yield section(
        f"frontend {FRONTEND}",
        *(f"bind {address} name http" for address in process.http),
        *(f"{listener} name https {tls}" for listener in ([passthrough.OWN_TLS] if ui else https)),
        *relay.listeners(),
        *clients.proxy_protocol(layout.settings),
        f"log-format '{_LOG_FORMAT}'",
        *routing,
    )
    yield section(
        "frontend uploads",
        *relay.upload_listeners(),
        "# Without a response, the guard answers 502.",
        "http-after-response set-var(txn.status) status",
        f"log-format '{_LOG_FORMAT.replace('%ST', '%[var(txn.status,502)]')}'",
        *routing,
    )


def _routing(layout: Layout) -> tuple[str, ...]:
    timeout = max(backend.options.timeout for backend in layout.backends)
    reuses_connections = any(backend.options.reuses_connections for backend in layout.backends)
    challenge = f"path,bytes({len(rules.CHALLENGE_PATH)}),map(challenges.map)"
    return (
        *clients.timeouts(layout.settings, timeout),
        "log global",
        "option dontlognull",
        attempts.DESCRIBE_ATTEMPT,
        *relay.frontend_rules(relay_first_requests=reuses_connections),
        *clients.health_check(),
        *clients.visitor(layout.settings),
        "http-request set-var(txn.host) req.fhdr(host),field(1,:/),lower,rtrim(.)",
        "http-request set-var(txn.uri) pathq,bytes(0,1024)",
        *([passthrough.refuse_readable(layout.passthrough)] if layout.passthrough else ()),
        f"http-request return status 200 content-type text/plain lf-string %[{challenge}] "
        f"if {{ path_beg {rules.CHALLENGE_PATH} }} {{ {challenge} -m found }}",
        *spellings.routing_rules(),
        *(gate.frontend_rules() if layout.sessions.keys else ()),
        'http-request return status 404 content-type text/plain string "No service has this address.\\n" '
        "if !{ var(txn.backend) -m found }",
        "http-request set-var(txn.route) var(txn.backend),map(names.map)",
        *clients.forwarding_headers(),
        "use_backend %[var(txn.backend)]",
    )
