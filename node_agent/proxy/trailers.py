"""Generates the rules that keep a request's trailers from a service with `sign_in`. Does no I/O.

Some HTTP/1.1 servers, such as uvicorn, add trailers to the headers, so a visitor could forge `Remote-User` with one.
HAProxy 3.2 has an option that drops trailers. All else here is a workaround that only older versions load, such as
those of Debian 12 (2.6) and 13 (3.0): it sends each request that may have trailers through a Lua filter, which refuses
it if it has.

The workaround depends on two of HAProxy's internals: the `internal.htx*` samples, which the manual reserves for
debugging, and the size of trailers in a buffer. With supported means alone, the proxy would have to refuse all chunked
uploads, and relay each HTTP/2 GET. `make test-haproxy` sends forged trailers to each version.
"""

from collections.abc import Iterator

from node_agent.proxy.syntax import IS_GRPC, LENGTH_REQUIRED
from pyswarm.specs import Route

_DROPS_TRAILERS_SINCE = "3.2"
_SCRIPT_NAME = "trailers.lua"
_SCRIPT = """-- Refuses a request with trailers, if its route has set txn.refuse_trailers.
local Trailers = {id = "trailers", flags = filter.FLT_CFG_FL_HTX}
Trailers.__index = Trailers

function Trailers:new()
  return setmetatable({}, Trailers)
end

function Trailers:start_analyze(txn, channel)
  if not channel:is_resp() then filter.register_data_filter(self, channel) end
end

function Trailers:http_payload(txn, message)
  if message:eom() and txn:get_var("txn.refuse_trailers") then
    -- Lua cannot read or remove trailers, but they count as input, as does one byte that marks their end.
    self.refused = self.refused or message:input() > #(message:body() or "") + 1
  end
end

function Trailers:http_end(txn, message)
  if self.refused then return filter.ERROR end
end

core.register_filter("trailers", Trailers, function(trailers) return trailers end)
"""

FILES = {_SCRIPT_NAME: _SCRIPT}


def _in_older_versions(*lines: str) -> Iterator[str]:
    yield f".if version_before({_DROPS_TRAILERS_SINCE})"
    yield from lines
    yield ".endif"


def load() -> Iterator[str]:
    """Yield the global setting that loads the filter."""
    return _in_older_versions(f"lua-load-per-thread {_SCRIPT_NAME}")


def upload_filter() -> Iterator[str]:
    """Yield the setting that adds the filter to the frontend `uploads`."""
    return _in_older_versions("filter lua.trailers")


def relay_rules(relay_as_upload: str) -> Iterator[str]:
    """Yield the rules that take this action for an HTTP/2 request that goes on unannounced, as even a GET may.

    They use the ACLs of `relay.frontend_rules`."""
    return _in_older_versions(
        "acl goes_on internal.htx.has_eom -m int 0",  # its end has not arrived yet
        "acl goes_on internal.htx_blk.type(tail) -m str HTX_BLK_EOT",  # it has ended with trailers
        f"{relay_as_upload} if http2 goes_on !sized !streamed !grpc",
    )


def route_rules(route: Route) -> Iterator[str]:
    """Yield a backend's rules that drop or refuse trailers. Only a body of unknown length can pass them on."""
    yield f".if version_atleast({_DROPS_TRAILERS_SINCE})"
    yield "option http-drop-request-trailers"
    yield ".endif"
    if route.protocol == "h2c":  # HTTP/2 keeps trailers apart from headers
        return
    yield from _in_older_versions(
        "acl filtered fe_name uploads",
        "http-request set-var(txn.refuse_trailers) int(1) if filtered",
        # The relay sends no request through the filter that claims to be gRPC, which such a task cannot serve.
        f"{LENGTH_REQUIRED} if !filtered {{ req.hdr(transfer-encoding) -m found }}",
        f"{LENGTH_REQUIRED} if {{ fc_http_major 2 }} {{ {IS_GRPC} }}",
    )
