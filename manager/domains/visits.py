"""The Control method that lets a signed-in browser into a domain with `sign_in`.

See `pyswarm.rules.domains.sign_in`."""

import re
import string
from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import quote

lazy from joserfc import jwk, jwt

from manager.auth.rbac import access_of, session_digest
from manager.core.controller import Controller
from manager.core.state import View
from manager.domains.routing.previews import served_route
from pyswarm.api import RedirectResponse, VisitRequest
from pyswarm.errors import Invalid, NotFound
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.domains import sign_in
from pyswarm.rules.domains.syntax import hosts_overlap, is_plain_host
from pyswarm.transport.rpc import Peer

_STATE = re.compile(r"[0-9A-F]{64}")
_PATH = re.compile(rf"/[!-~]{{0,{sign_in.MAX_RETURN_PATH - 2}}}")
"""A longer path may have been cut by the proxy."""


@dataclass(frozen=True, slots=True)
class VisitService:
    controller: Controller
    clock: Clock
    unseal: Callable[[bytes], bytes]

    async def visit(self, request: VisitRequest, peer: Peer) -> RedirectResponse:
        """Issue a ticket. It only proves a session: the proxy decides for each request whom the route admits."""

        def read(view: View) -> RedirectResponse:
            access = access_of(view, peer, self.clock.now(), allow_idle=True)
            if not request.host:
                return RedirectResponse(user=access.name, has_role=access.may_in_any_stack("viewer"))
            if not (peer.session and _STATE.fullmatch(request.state)):
                raise Invalid(
                    "this sign-in did not start at the app: open the app's own address in a browser"
                )
            link = view.cluster.ui_link if view.cluster else None
            if link is None or not _is_private(view, request.host):
                raise NotFound(
                    f"this cluster has no private app at {request.host[:253]}: check the address, and open it again"
                )
            ticket = self._ticket(request, peer.session, self.unseal(link.proxy))
            return RedirectResponse(
                url=f"https://{request.host}{sign_in.TICKET_PATH}?ticket={ticket}", user=access.name
            )

        return await self.controller.read_latest(read)

    def _ticket(self, request: VisitRequest, session: str, proxy_credentials: bytes) -> str:
        path = quote(request.path, safe=string.punctuation)
        claims = {
            "aud": request.host,
            "exp": int(self.clock.now()) + sign_in.TICKET_LIFETIME,
            "sid": sign_in.session_id(session_digest(session)),
            "state": request.state,
            "path": path if _PATH.fullmatch(path) else "/",
        }
        key = jwk.OctKey.import_key(sign_in.signing_key(proxy_credentials, "ticket"))
        return jwt.encode({"alg": "HS256"}, claims, key)


def _is_private(view: View, host: str) -> bool:
    return is_plain_host(host) and any(
        hosts_overlap(route.host, host) and served_route(view, service, route).sign_in
        for service in view.services_at_host(host)
        for route in service.routes
    )
