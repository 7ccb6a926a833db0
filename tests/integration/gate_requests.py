"""Routes and requests for the tests of the proxy's guards."""

import time

from manager.domains.ui_domain import new_link
from pyswarm.objects import Gate
from pyswarm.specs import Route
from tests.integration.proxy_rig import service

LINK = new_link("cluster", time.time(), bytes)
SPELLINGS = (
    *("Admin/users", "%41dmin/users", "%2561dmin/users", "adm%C4%B1n/users", "admin%2Fusers", "admin\\users"),
    *(
        "admin;x/users",
        ";x/admin/users",
        ".;/admin/users",
        "admin./users",
        "admin%20/users",
        "/ADMIN//users",
    ),
)
AMBIGUOUS = (
    "x/..;/admin/users",
    "x\\..\\admin/users",
    "x/%252e%252e/admin/users",
    ";x%2Fy/admin/users",
    "/x/admin/users",
)


def private(address, *admitted, **options):
    host, _, path = address.partition("/")
    return Route(host=host, path=f"/{path}", https_redirect=False, **options).with_sign_in(admitted or ["*"])


def web_ui(*visitors, link=LINK):
    return service("web-ui", [Route(host="ui.test")], link=link, gate=Gate(visitors=visitors))


def chunked(body, trailers="", headers=""):
    head = f"POST /hooks HTTP/1.1\r\nHost: app.test\r\nConnection: close\r\n{headers}Transfer-Encoding: chunked\r\n\r\n"
    return head + (f"{len(body):x}\r\n{body}\r\n" if body else "") + f"0\r\n{trailers}\r\n"
