"""Generates the backends that connect a route to its tasks, and limit how often a request is delivered. Does no I/O.

HAProxy has one limit for failed connections and dropped requests, and after the last retry it makes most clients
repeat the request. So each route has a backend for one attempt, and another that connects until a task accepts:

    b1 ─┬─ first attempt ────────────────────────────────► task
        └─ not connected, or a dropped GET ─► b1_retry ──► task

While two versions of a service serve, a page may name a file that only its own version has. HAProxy cannot switch
`retry-on 404` at runtime, so a GET or HEAD then passes `versions`, which all routes share. Its retries count against
no task:

    b1 ─► versions ─┬─ first attempt ─────► b1_retry ──► task
                    └─ 404, or dropped ───► b1_retry ──► task of the other version

On an h2c route, both backends reach the task through `b1_connector`, which passes on bytes. HAProxy 3.2 regards an
HTTP/2 request as sent before its connection is established, so it could not tell a refused connection from a dropped
request.
"""

from collections.abc import Iterator

from node_agent.proxy import balancer, relay
from node_agent.proxy.layout import RETRY_MAP, Backend, server_name
from node_agent.proxy.syntax import address, bind, section
from pyswarm.plumbing import hostport
from pyswarm.rules.domains.syntax import MAX_TIMEOUT

HOLD_SECONDS = 10
"""Seconds for which a request waits while its service has no task."""
DESCRIBE_ATTEMPT = "unique-id-format %[var(txn.route),sha1,hex,lower]:%[var(txn.turn,0)]:%s:%[var(txn.tasks)]"
"""Tells the next frontend the route, the balancer's turn, the chosen server and the turn's tasks. It names the route
instead of the backend, because the next frontend may belong to a newer process, whose backends have other names."""

_ROUTE, _TURN, _SERVER, _FIRST_TASK, _OTHER_TASK = (
    f"fc_pp_unique_id,field({number},:)" for number in range(1, 6)
)
_RECONNECTS = 7
"""How often a retry connects again. An attempt takes up to a second, so unreachable tasks cause a 503 after 9."""
_NO_TASK = "127.0.0.1:+1"
"""The address of a server that has no task. Nothing listens there."""
_HOLD = f"server hold {_NO_TASK} backup"
"""Used only while there is no task. It refuses the connection, so HAProxy tries again a second later."""
_HOP = "proxy-v2-options unique-id pool-max-conn 0"
_RETRY = f"{address('retry')} {_HOP}"
_CONNECTOR = f"{address('connector')} {_HOP} proto h2 ws h1"
"""Few servers accept a WebSocket over HTTP/2, so it uses HTTP/1.1."""
_CLIENT_TIMEOUT = f"timeout client {MAX_TIMEOUT:.0f}s"


def frontends() -> Iterator[str]:
    yield _retry_frontend("retry")
    yield from _versions()
    yield section(
        "frontend connector",
        "mode tcp",
        "no option idle-close-on-response",
        bind("connector"),
        _CLIENT_TIMEOUT,
        f"use_backend %[{_ROUTE},map({RETRY_MAP})]_connector",
    )


def _retry_frontend(name: str, *lines: str) -> str:
    """Return a frontend that passes each request to its route's `_retry` backend."""
    return section(
        f"frontend {name}",
        bind(name),
        _CLIENT_TIMEOUT,
        *lines,
        f"http-request set-var(txn.backend) {_ROUTE},map({RETRY_MAP})",
        f"http-request set-var(txn.turn) {_TURN}",
        f"unique-id-format %[{_ROUTE}]:%[{_TURN}]:%s",
        "use_backend %[var(txn.backend)]_retry",
    )


def _versions() -> Iterator[str]:
    """Yield the proxies that try the turn's first task, and after a 404 or a dropped request its other one."""
    yield section(
        "listen versions",
        bind("versions"),
        _CLIENT_TIMEOUT,
        f"timeout server {MAX_TIMEOUT:.0f}s",
        "unique-id-format %[fc_pp_unique_id]",
        "retries 1",
        "retry-on conn-failure empty-response 404",
        "use-server first if TRUE",
        f"server first {address('first')} {_HOP} weight 0",
        *(f"server other{number} {address('other')} {_HOP}" for number in (1, 2)),  # as in `_first_attempt`
    )
    # A dropped request gets an empty response, which `versions` can tell from a task's own 502.
    yield _retry_frontend("first", "errorfile 502 /dev/null", f"http-request set-var(txn.task) {_FIRST_TASK}")
    yield _retry_frontend("other", f"http-request set-var(txn.task) {_OTHER_TASK}")


def backends(backend: Backend) -> Iterator[str]:
    yield _first_attempt(backend)
    yield _retry(backend)
    if backend.options.h2c:
        yield _connector(backend)


def _first_attempt(backend: Backend) -> str:
    """Return the backend that applies a route's rules and makes a request's first attempt.

    Its only retry goes to `_retry`, which always answers: the tasks have weight 0, which leaves HAProxy's balancer no
    other choice.
    """
    return section(
        f"backend {backend.name}",
        "retries 1",
        "retry-on conn-failure empty-response",
        "http-request disable-l7-retry if !{ method GET HEAD OPTIONS PUT DELETE }",
        # With only one server to choose from, HAProxy would wait a second before the retry.
        f"server retry1 {_RETRY}",
        f"server retry2 {_RETRY}",
        f"server versions {address('versions')} {_HOP} weight 0",
        *relay.STREAMED,
        *backend.options.lines,
        *_http_servers(backend, weighted=False),
        *balancer.take_turn(backend.name, "versions", "{ method GET HEAD } !streamed"),
    )


def _retry(backend: Backend) -> str:
    """Return the backend that tries tasks until one accepts a new connection, and delivers the request only once.

    On an h2c route, it leaves the trying to the connector.
    """
    h2c = backend.options.h2c
    return section(
        f"backend {backend.retry_name}",
        f"retries {0 if h2c else _RECONNECTS}",
        "http-reuse never",
        f"tcp-request inspect-delay {HOLD_SECONDS - _RECONNECTS}s",
        f"tcp-request content accept if {{ var(txn.backend),map_str_int({balancer.STEPS_MAP}) -m found }} || WAIT_END",
        *_http_servers(backend, weighted=True),
        f"server hold {_CONNECTOR} backup" if h2c else _HOLD,
        "use-server %[var(txn.task)] if { var(txn.task) -m found }",
        balancer.avoid_turn(backend.name),
    )


def _connector(backend: Backend) -> str:
    """Return the backend that connects to the chosen task, or else tries others. If none accepts, it closes."""
    return section(
        f"backend {backend.connector_name}",
        "mode tcp",
        f"retries {_RECONNECTS}",
        "option abortonclose",
        f"timeout server {MAX_TIMEOUT:.0f}s",
        f"timeout tunnel {MAX_TIMEOUT:.0f}s",
        "tcp-request content set-dst-port int(0)",
        *_tasks(backend, weighted=True),
        _HOLD,
        f"use-server %[{_SERVER}] if TRUE",
    )


def _http_servers(backend: Backend, *, weighted: bool) -> Iterator[str]:
    yield f"timeout server {backend.options.timeout * 1000:.0f}"
    yield "http-request set-dst-port int(0)"
    yield from backend.options.server_lines
    if backend.options.h2c:
        # Before HAProxy 3.2, connecting ends with the task's first frame, so it includes the connector's attempts.
        yield f"timeout connect {HOLD_SECONDS}s"
        yield relay.KEEP_GRPC_STATUS
        yield "option abortonclose"  # a cancelled call arrives as a closed connection
        yield from _tasks(backend, weighted=weighted, through=_CONNECTOR)
    else:
        yield from _tasks(backend, weighted=weighted)


def _tasks(backend: Backend, *, weighted: bool, through: str = "") -> Iterator[str]:
    """Yield a server for each slot, with its task's address unless it connects `through` another one.

    Each server's port is written as an offset from port 0 (`+8000`). Only then does HAProxy 2.6 compare the destination
    before it reuses a pooled connection. With a plain port, a connection that was busy while its slot went to another
    task would keep carrying requests to the previous task.
    """
    for slot, server in enumerate(backend.slots):
        if server is None:
            yield f"server {server_name(slot)} {through or _NO_TASK} disabled"
        else:
            host, port = server.endpoint
            endpoint = through or hostport.join(host, f"+{port}")
            yield f"server {server_name(slot)} {endpoint} weight {server.weight if weighted else 0}"
