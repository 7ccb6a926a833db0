"""Generates the rules, maps and script that serve maintenance pages. Does no I/O.

Every backend has the same rules, so a page comes and goes without a reload. A map holds it in base64, in which neither
the configuration nor the runtime API finds anything to interpret."""

import base64
from collections.abc import Iterator, Mapping

from pyswarm.objects import MaintenancePage

RETRY_AFTER = 30
SCRIPT = f"""-- Answers with the page in txn.page. `http-request return` would write its line breaks as %0A.
core.register_action("maintenance", {{"http-req", "http-res"}}, function(txn)
  local reply = txn:reply({{status = 503, body = txn:get_var("txn.page")}})
  reply:add_header("content-type", "text/html; charset=utf-8")
  reply:add_header("retry-after", "{RETRY_AFTER}")
  txn:done(reply)
end)
"""
_PAGES_MAP = "maintenance.map"
_CLOSED_MAP = "closed.map"
"""Lists the services whose requests get their page at once."""
_SERVICE_ID = "var(txn.route),field(1,@)"
_LOAD_PAGE = f"set-var(txn.page) {_SERVICE_ID},map({_PAGES_MAP}),b64dec"
_HAS_PAGE = "{ var(txn.page) -m found }"
FORBID_CACHING = f"http-after-response set-header Cache-Control no-store if {_HAS_PAGE}"
"""It follows a route's `response_headers`, which would replace the header."""


def maps(pages: Mapping[str, MaintenancePage]) -> dict[str, Mapping[str, str]]:
    """Return the maps' entries for these pages, which are keyed by service id."""
    return {
        _PAGES_MAP: {id: base64.b64encode(page.html.encode()).decode() for id, page in pages.items()},
        _CLOSED_MAP: {id: "1" for id, page in pages.items() if not page.holds_requests},
    }


def answer_rules(is_challenge: str) -> Iterator[str]:
    """Yield the rules that answer with the page. They follow the guards, and spare a task's own ACME challenges."""
    yield f"acl closed {_SERVICE_ID},map({_CLOSED_MAP}) -m found"
    yield f"http-request {_LOAD_PAGE} if closed !METH_GET || closed !{is_challenge}"
    yield f"http-request lua.maintenance if {_HAS_PAGE}"
    # A request that has waited for a task in vain.
    yield f"http-response {_LOAD_PAGE} if {{ status 502:504 }}"
    yield f"http-response lua.maintenance if {_HAS_PAGE}"
