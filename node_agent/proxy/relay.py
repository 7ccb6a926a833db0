"""Generates the relay, which keeps clients from repeating a request that its task has dropped. Does no I/O.

For the first request of an HTTP/1.1 connection, HAProxy opens a new connection to the task, and answers 502 if the
task drops it. For any other request it may close the client's connection or refuse the stream, which makes clients
send the request again. So a request with side effects passes the frontend a second time, on a new connection:

    client ─► web ─┬─ GET, or an HTTP/1.1 connection's first request ─────────────┬─► backend ─► task
                   ├─ other requests ─► handover_*_1 ──────► web ─────────────────┤   (see `attempts`)
                   └─ uploads ────────► handover_*_upload ─► guard_* ─► uploads ──┘

On a route with `reuse_connections`, the last pass may take an idle connection to the task. If the task drops the
request then, the 502 may come from the first pass, whose own connection was new.

Only the last pass routes, counts and logs the request. The relay's sockets always lead to the newest process, so a
process that has been replaced relays all of its requests. `tests/golden/haproxy.cfg` shows a whole configuration.
"""

from collections.abc import Iterator

from node_agent.proxy import trailers
from node_agent.proxy.syntax import IS_GRPC, address, bind, section
from pyswarm.rules.domains.syntax import MAX_TIMEOUT

_SCHEMES = ("http", "https")
_FIRST_ID = 100
"""The lowest id of the relay's listeners. HAProxy numbers the public ones from 1."""
_HTTP2_HEADER = "X-Pyswarm-Http2"
"""Marks a relayed request whose client uses HTTP/2. Tasks never see it."""
_SMALL_BODY = 16384
"""The size in bytes up to which a request's body is awaited, and sent on in one piece with its headers."""
_GRPC_STATUS = "{ res.hdr(grpc-status) -m found }"

STREAMED = (
    "acl streamed req.hdr_val(content-length) gt 0",
    "acl streamed req.hdr(transfer-encoding) -m found",
    "acl streamed req.hdr(upgrade) -m found",
)
"""Matches a body or an upgrade. HAProxy can retry only a request that had arrived completely when it was sent."""
KEEP_GRPC_STATUS = f"http-response set-status 204 if {{ fc_http_major 1 }} {{ status 200 }} {_GRPC_STATUS}"
"""The rule for a backend with gRPC tasks. A status without messages must reach the client as a single frame, so it
crosses the relay as a response that cannot have a body. The first pass restores the 200."""


def listeners(suffix: str = "") -> Iterator[str]:
    """Yield a frontend's listeners for relayed requests. Each is named after the client's scheme."""
    for id, scheme in enumerate(_SCHEMES, _FIRST_ID):
        yield f"{bind(scheme + suffix)} name {scheme} id {id}"


def upload_listeners() -> Iterator[str]:
    yield from listeners("-upload")
    yield from trailers.upload_filter()
    yield "filter lua.linger"
    yield from (".if version_before(3.0)", "filter lua.pause", ".endif")


def frontend_rules(*, relay_first_requests: bool) -> Iterator[str]:
    """Yield a frontend's first rules. They either relay the request and skip all other rules, or end the relay.

    If any route reuses connections, set `relay_first_requests`: since 3.0, HAProxy sends no response when a task closes
    a reused connection, even to a client's first request. The route is not yet known when these rules run.
    """
    yield "acl direct method GET HEAD OPTIONS"
    yield from STREAMED
    yield f"acl upload req.hdr_val(content-length) gt {_SMALL_BODY}"
    yield "acl upload req.hdr(transfer-encoding) -m found"
    yield from _await_small_body()
    yield "acl sized req.hdr(content-length) -m found"
    # The upload path would lose a gRPC call's status.
    yield f"acl grpc {IS_GRPC}"
    yield f"acl relayed so_id ge {_FIRST_ID}"
    yield "acl http2 fc_http_major 2"
    yield f"acl marked req.hdr({_HTTP2_HEADER}) -m found"
    yield "acl reused http_first_req -m int 0"  # true for every HTTP/2 request
    if relay_first_requests:
        yield f"acl reused so_id lt {_FIRST_ID}"
    yield "acl handover var(txn.backend) -m found"
    yield from _first_pass()
    yield from _last_pass()


def _await_small_body() -> Iterator[str]:
    """Yield the rules that send a small request on in one piece, or else count it as an upload.

    If its body followed separately, writing that could fail because the task has already answered or dropped the
    request. HAProxy 2.6 would then send no response, and the client would repeat the request.
    """
    yield f"acl small req.hdr_val(content-length) 1:{_SMALL_BODY}"
    # Waiting would answer `100 Continue` in the task's place. Only `timeout client` limits the wait.
    yield f"http-request wait-for-body time {MAX_TIMEOUT:.0f}s if small !{{ req.hdr(expect) -m found }}"
    # The wait also ends if large headers leave no room for the body.
    yield "http-request set-var(txn.arrived) req.body_len if small"
    yield "acl upload req.hdr_val(content-length),sub(txn.arrived) gt 0"


def _first_pass() -> Iterator[str]:
    hand_over = "http-request set-var-fmt(txn.backend) handover_%[so_name]"
    # After a reload, this process no longer learns of new tasks.
    yield f"{hand_over}_%[fc_http_major] if {{ stopping }}"
    yield f"{hand_over}_1 if reused !direct || reused streamed"
    for condition in ("upload !relayed", "upload reused", "http2 !direct !sized"):
        yield f"{hand_over}_upload if {condition} !grpc"
    yield from trailers.relay_rules(f"{hand_over}_upload")
    yield f"http-request del-header {_HTTP2_HEADER} if !relayed"
    yield f"http-request set-header {_HTTP2_HEADER} 1 if handover http2"
    yield "http-request set-log-level silent if handover"
    yield "http-request allow if handover"
    yield f"http-response set-status 200 if {{ status 204 }} !relayed {_GRPC_STATUS}"


def _last_pass() -> Iterator[str]:
    yield "http-request set-var(txn.protocol) capture.req.ver"
    yield "http-request set-var(txn.protocol) str(HTTP/2.0) if http2 || relayed marked"
    yield f"http-request del-header {_HTTP2_HEADER} if relayed"
    # Otherwise each of these requests would leave an idle connection open at its task. Uploads are exempt: a task
    # that answers early would close with the body unread, and the resulting TCP reset can destroy the response.
    yield "http-request set-header Connection close if !direct !upload !{ req.hdr(upgrade) -m found }"


def sections() -> Iterator[str]:
    """Yield the proxies between a request's first and last pass.

    If writing an upload to its task fails, HAProxy 2.6 closes the connection without any response. So uploads pass
    one more proxy, the guard, which turns that into a 502.
    """
    for scheme in _SCHEMES:
        for version in (1, 2):
            yield section(f"backend handover_{scheme}_{version}", *_forward_to(scheme, version))
        yield section(f"backend handover_{scheme}_upload", *_forward_to(f"{scheme}-guard"))
        yield section(
            f"listen guard_{scheme}",
            bind(f"{scheme}-guard"),
            f"timeout client {MAX_TIMEOUT:.0f}s",
            "filter lua.linger",
            *_forward_to(f"{scheme}-upload"),
        )


def _forward_to(socket: str, version: int = 1) -> Iterator[str]:
    yield "http-reuse never"
    yield "option http-server-close"
    yield f"timeout server {MAX_TIMEOUT:.0f}s"
    yield f"server newest {address(socket)} proto h{version}"
