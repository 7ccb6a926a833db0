"""What a browser shows of an application: its addresses, revision and volumes, and a failed update."""

import re
from concurrent.futures import ThreadPoolExecutor

from playwright.sync_api import expect

from tests.e2e.browser import check, open_web_ui, visit
from tests.integration.web_pages import MARKUP, check_on_phone
from tests.unit.stack_releases import service, write


def test_a_stack_leads_with_its_addresses_and_reports_a_failed_update_once(swarm, project, tmp_path):
    def deploy(*environment):
        web = service(
            environment=list(environment),
            ports=["8080:80"],
            deploy={"replicas": 2, "update_config": {"order": "start-first", "monitor": "1ms"}},
            **{"x-pyswarm": {"domains": ["shop.localhost"]}},
        )
        db = service(ports=["5432:5432"], volumes=["data:/data"])
        write(project, {"web": web, "db": db}, volumes={"data": {}})
        with ThreadPoolExecutor() as pool:  # Playwright occupies this thread's event loop
            pool.submit(swarm, "stack", "deploy", "-d", "-m", MARKUP, "shop").result()

    swarm("network", "create", "--ingress", "ingress")
    deploy()
    with open_web_ui({"PYSWARM_RUN_DIR": str(swarm.run_dir)}, tmp_path) as page:
        main, application = page.get_by_role("main"), page.get_by_role("region", name="Application")
        row = page.get_by_role("region", name="Stacks").get_by_role("row").last
        expect(row).to_contain_text(re.compile(r"shop3 of 3 running.*https://shop\.localhost.*Revision 1, "))
        check(page, "overview")
        row.get_by_role("link", name="shop", exact=True).click()
        addresses = application.get_by_role("list", name="Addresses")
        expect(addresses.get_by_role("link")).to_have_text(
            ["https://shop.localhost", re.compile(r"^http://.+:8080$")]
        )
        expect(addresses.get_by_role("listitem").last).to_have_text(re.compile(r"^[^/]+:5432$"))
        expect(application).to_contain_text(
            re.compile(f"Revision 1, .* ago.*{re.escape(MARKUP)}Volume shop_data")
        )

        deploy("CRASH=1")
        expect(application).to_contain_text("Revision 2 failed")
        expect(main.get_by_role("row").filter(has_text="8080")).to_contain_text(
            "2 of 2 running, update failed"
        )
        for path in ("/services/shop_web", "/", "/stacks/shop"):
            visit(page, path)
            expect(main).to_contain_text("The update failed, and the earlier version still runs.")
            if path == "/stacks/shop":  # the release card is drawn from a polled response
                page.wait_for_event("response", lambda response: response.url.endswith("/revisions"))
            assert len(re.findall(r"code 3|exit \(3\)", main.inner_text())) == 1, path
            expect(main).not_to_contain_text("0 of 2 running")
            expect(main).not_to_contain_text("pyswarm stack rollback")  # the card has the button
            check_on_phone(page, f"failed-update{path.replace('/', '-')}")

        main.get_by_role("button", name="Roll back").click()
        page.get_by_role("button", name="Roll back shop").click()
        expect(page.get_by_role("region", name="Revisions")).to_contain_text("Revision 3currentsucceeded")
        visit(page, "/stacks/shop")
        expect(application).to_contain_text("Revision 3, ")
        page.get_by_role("button", name="Remove", exact=True).click()
        page.get_by_role("dialog").get_by_role("button", name="Remove").click()
        expect(main).to_contain_text("Nothing is deployed yet.")
