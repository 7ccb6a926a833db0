"""A page tells a quiet server from one that has gone without closing its connections."""

import math

from playwright.sync_api import WebSocketRoute, expect

from tests.e2e.browser import open_web_ui, visit
from tests.e2e.cluster import until
from tests.unit.cli_manager import CliManager


def test_a_page_notices_a_silent_server_and_keeps_a_quiet_one(tmp_path):
    connections, answers = [], []
    silent = (
        0  # how many of the first connections pass nothing on. TCP does not skip a message and then go on
    )

    def relay(browser: WebSocketRoute) -> None:
        def pass_on(message) -> None:
            if connections.index(browser) >= silent:
                browser.send(message)
                answers.append(message)

        connections.append(browser)
        browser.connect_to_server().on_message(pass_on)

    def happens_in_time(condition, what: str) -> None:
        until(lambda: page.clock.fast_forward(5000) or condition(), what)

    with (
        CliManager(tmp_path) as manager,
        open_web_ui({"PYSWARM_RUN_DIR": str(manager.run_dir)}, tmp_path) as page,
    ):
        page.clock.install()
        page.route_web_socket("**/api/state", relay)
        visit(page, "/stacks")
        expect(page.get_by_text("Nothing is deployed yet.")).to_be_visible()
        for _ in range(6):
            answers.clear()
            page.clock.fast_forward(5000)
            until(lambda: page.wait_for_timeout(10) or "" in answers, "a ping is answered")
        assert len(connections) == 1

        warning, silent = page.get_by_text("out of date"), math.inf
        happens_in_time(warning.is_visible, "the page warns")
        silent = len(connections)
        happens_in_time(lambda: len(connections) > silent, "the page connects again")
        expect(warning).to_be_hidden()
