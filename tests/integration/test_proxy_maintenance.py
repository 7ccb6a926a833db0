"""The real HAProxy serves maintenance pages."""

import asyncio
import html

import pytest

from node_agent.proxy.maintenance import RETRY_AFTER
from pyswarm.objects import MaintenancePage, ProxyChallenge
from pyswarm.rules.domains import maintenance_page as pages
from pyswarm.specs import Route
from tests.integration.proxy_rig import certificate, curl, plain, service

pytestmark = [pytest.mark.root, pytest.mark.needs("haproxy")]

MESSAGE = "<b>%[src] %ci ${HOME} 'a' \"b\" \\n; del map x # é🔧\n\nshow info"
PAGE = MaintenancePage(html=pages.render("", MESSAGE))


async def check_page(response, page=PAGE):
    assert (response.status, await response.text()) == (503, page.html)
    assert response.headers["Content-Type"] == "text/html; charset=utf-8"
    assert response.headers["Retry-After"] == str(RETRY_AFTER)
    assert response.headers.getall("Cache-Control") == ["no-store"]


async def test_a_page_comes_and_goes_without_a_reload_and_counts_as_no_error(rig):
    app, trusted = await rig.app("web"), certificate("secure.test")
    routes = [
        plain("shop.test", compress=True, response_headers={"Cache-Control": "max-age=600"}),
        plain("private.test", allow=("192.0.2.0/24",)),
        plain("www.test", redirect="http://shop.test"),
        Route(host="secure.test"),
    ]
    other = service("blog", [plain("blog.test")], app)
    more = {"challenges": (ProxyChallenge(token="ours", answer="yes"),), "certificates": (trusted,)}

    async def serve(page):
        return await rig.serve(service("shop", routes, app, maintenance=page), other, **more)

    await serve(None)
    pid = rig.pid
    assert (await serve(PAGE)).maintenance == {"shop": pages.digest(PAGE.html)}
    assert html.escape(MESSAGE) in PAGE.html
    await check_page(await rig.fetch("shop.test/cart"))
    await check_page(await rig.fetch("shop.test/.well-known/acme-challenge/x", "POST", data=b"x" * 200_000))
    assert (await rig.fetch("private.test")).status == 403
    assert (await rig.fetch("www.test")).status == 308
    assert await (await rig.fetch("shop.test/.well-known/acme-challenge/ours")).text() == "yes"
    assert not app.seen
    await rig.seen("shop.test/.well-known/acme-challenge/its-own")
    await rig.seen("blog.test")

    own = pages.PLACEHOLDER * pages.MAX_PLACEHOLDERS
    own += "%" * (pages.MAX_PAGE_BYTES - len(own))
    assert pages.find_page_problem(own) is None
    largest = MaintenancePage(html=pages.render(own, '"' * pages.MAX_MESSAGE))
    await serve(largest)
    await check_page(await rig.fetch("shop.test"), largest)
    assert await curl(rig, "secure.test") == "2 503"
    assert rig.pid == pid

    await rig.stop_agent()
    rig.start_agent()  # it reloads HAProxy, which reads the page from a file
    await serve(largest)
    await rig.reconnect()
    await check_page(await rig.fetch("shop.test"), largest)
    pid = rig.pid
    report = await serve(None)
    await rig.seen("shop.test")
    assert (rig.pid, report.maintenance) == (pid, {})
    assert sum(route.requests for route in report.routes) == 1
    assert not any(each.errors for each in (*report.routes, *report.tasks, *report.recent))


@pytest.mark.extended
async def test_during_a_move_a_request_waits_for_the_site_before_it_gets_the_page(rig):
    app, page = await rig.app("web"), MaintenancePage(html=PAGE.html, holds_requests=True)
    slow = service("slow", [plain("slow.test"), plain("grpc.test", protocol="h2c")], app, maintenance=page)
    await rig.serve(slow, service("quick", [plain("quick.test")], app, maintenance=page))
    quick = asyncio.create_task(rig.seen("quick.test"))
    waiting = asyncio.gather(
        rig.fetch("slow.test"), rig.fetch("slow.test", "POST", data=b"x"), rig.fetch("grpc.test")
    )
    await asyncio.wait([quick], timeout=0.5)
    assert not app.seen
    await rig.serve(slow, service("quick", [plain("quick.test")], app))
    await quick
    for response in await waiting:
        await check_page(response)
    assert app.seen == ["GET"]
