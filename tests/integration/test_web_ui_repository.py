"""A stack's page in a browser: its git repository, a running build, the notification channels, a canary and a job."""

import re
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from playwright.sync_api import expect

from pyswarm.api import BuildStep
from pyswarm.api.node_commands import BuildImage
from pyswarm.objects import BrokenCommit, Channel, GitSettings, GitSource, Notice
from pyswarm.transport.rpc import Peer
from tests.e2e.browser import check, open_web_ui, visit
from tests.unit.build_events import event, reply_of
from tests.unit.stack_releases import NODES, service, settled, write

ERROR = "compose.yml:2:1: <b>unexpected end</b>"
SOURCE = GitSource(
    id="shop",
    settings=GitSettings(url="https://git.example.test/shop.git", ref="main", follow=True),
    author="ann",
    commit="a" * 40,
    failure=ERROR,
    broken=(BrokenCommit(commit="a" * 40, subject="Typo", error=ERROR, at=1.0),),
)
CHANNELS = (
    Channel(id="ops", service="E-Mail", outbox=(Notice(),), error="Connection refused"),
    Channel(id="phone", service="ntfy", stacks=("shop",), delivered_at=1.0),
    Channel(id="editors", service="Slack", stacks=("blog",)),
)


def test_a_stack_shows_its_repository_builds_and_channels_and_a_canary_is_promoted(swarm, project, tmp_path):
    def deploy(version: int) -> None:
        extension = {"domains": [{"host": "shop.localhost", "port": 80}], "canary": {"for": "1h"}}
        write(project, {"web": service(version, **{"x-pyswarm": extension})})
        with ThreadPoolExecutor() as pool:  # Playwright occupies this thread's event loop
            pool.submit(swarm, "stack", "deploy", "-d", "shop").result()

    swarm("network", "create", "--ingress", "ingress")
    swarm._call(lambda tx: [tx.put(each) for each in (SOURCE, *CHANNELS)])
    with open_web_ui({"PYSWARM_RUN_DIR": str(swarm.run_dir)}, tmp_path) as page:
        expect(page.get_by_role("region", name="Problems")).to_contain_text(
            re.compile("channel ops.*Connection refused.*notification test ops")
        )
        page.get_by_role("link", name="Stacks").click()
        channels = page.get_by_role("region", name="Notification channels")
        expect(channels.get_by_role("row")).to_have_count(4)
        page.get_by_role("link", name="shop", exact=True).click()  # it has no services yet
        repository = page.get_by_role("region", name="Git repository")
        expect(repository).to_contain_text(re.compile(f"following.*{re.escape(ERROR)}.*shop.git.*main"))
        expect(channels.get_by_role("row")).to_contain_text(
            [
                "Channel",
                re.compile("ops.*failing1 message waitingConnection refused"),
                re.compile("phone.*delivered"),
            ]
        )
        expect(channels).not_to_contain_text("editors")

        deploy(1)
        settled(swarm, (1, "succeeded"))
        command = BuildImage(context="-", tags=("shop-web",), stack="shop").command(NODES[0].id)
        build = page.get_by_role("region", name="Building shop-web")
        with swarm.parts.builds.tracking(command, Peer("admin")) as note:
            make = BuildStep(id=1, position="2/5", instruction="RUN make")
            note(reply_of(event("started", make), event("output", make, "\x1b[91mcc <i>main.c</i>")))
            expect(build).to_contain_text(re.compile(r"\d+ sSTEP 2/5: RUN makecc <i>main.c</i>"))
            check(page, "repository")
        expect(build).to_be_hidden()

        repository.get_by_role("button", name="Pause").click()
        expect(repository).to_contain_text("paused")
        repository.get_by_role("button", name="Resume").click()
        expect(repository).to_contain_text("following")
        swarm._call(lambda tx: tx.put(replace(tx.view.get(GitSource, "shop"), trouble="the server is down")))
        expect(repository).to_contain_text(re.compile("retrying.*the server is down"))
        page.set_viewport_size({"width": 360, "height": 1500})
        assert page.locator("html").evaluate("html => html.scrollWidth") <= 360
        check(page, "repository-phone")
        page.set_viewport_size({"width": 1280, "height": 800})

        page.get_by_role("link", name="History").click()
        page.get_by_role("link", name="Commit aaaaaaa").click()
        expect(page.get_by_role("region", name="Changes")).to_contain_text(ERROR)

        deploy(2)
        visit(page, "/services/shop_web")
        promote = page.get_by_role("button", name="Promote")
        expect(promote).to_be_visible()
        check(page, "canary")
        promote.click()
        expect(promote).to_be_hidden()
        settled(swarm, (1, "succeeded"), (2, "succeeded"))


def test_a_scheduled_job_is_paused_and_resumed(swarm, project, tmp_path):
    job = {"image": "app:1", "depends_on": ["db"], "x-pyswarm": {"schedule": "@yearly"}}
    write(project, {"db": service(1), "dump": job})
    swarm("stack", "deploy", "-d", "shop")
    with open_web_ui({"PYSWARM_RUN_DIR": str(swarm.run_dir)}, tmp_path) as page:
        visit(page, "/services/shop_dump")
        details = page.get_by_role("region", name="Details")
        page.get_by_role("button", name="Pause", exact=True).click()
        expect(details).to_contain_text("Last runnoneNext runnone")
        page.get_by_role("button", name="Resume").click()
        expect(details).to_contain_text(re.compile(r"Next run\d"))
        with ThreadPoolExecutor() as pool:
            pool.submit(swarm, "service", "rm", "shop_db").result()
        expect(page.get_by_role("main")).to_contain_text("shop_db, which is not deployed")
