"""Routines that start, examine and remove an app."""

import json
import re
from functools import partial

from tests.e2e.cluster import until
from tests.routines import manual
from tests.routines.lab import DEADLINE
from tests.routines.shells import Project

NEW_PASSWORD = "it's $new"
_FIRST_NOTES = ("generates and stores", "anonymous volume")
_CLUSTER_CA = "pyswarm domain ca"
REFRESH_NOTES = ("stack staging.* gets a copy of the data", "written with another value of SECRET_KEY")
STAGING_NOTES = (*_FIRST_NOTES, _CLUSTER_CA, *REFRESH_NOTES)


def deploy(project: Project) -> None:
    project.may_warn(*_FIRST_NOTES)
    assert f":{project.app.published_port}" in project.deploy()


def use(project: Project) -> None:
    """Visitors arrive as soon as the deploy has ended. They use the published port until there is a domain."""
    project.lab.browser.call(project.app.install())
    project.lab.browser.call(project.app.open_to_visitors())


def add_domain(project: Project) -> None:
    project.may_warn(_CLUSTER_CA)
    app, heading = project.app, "Add a custom domain with SSL"
    setting = manual.setting(heading)
    setting["x-pyswarm"]["domains"][0] |= {"host": f"${{DOMAIN:-{app.name}.test}}", "port": app.web_port}
    with app.editing() as file:
        file["services"][app.web] |= setting
    deployed, domains = project.follow(heading)
    assert f"https://{app.name}.test" in deployed and f"{app.name}.test" in domains
    project.lab.browser.tls.load_verify_locations(cadata=project.run("pyswarm domain ca"))
    app.url = f"https://{app.name}.test"


def look_inside(project: Project) -> None:
    app = project.app
    project.may_warn("anonymous volume")  # `why` repeats the first deploy's note
    status, why = project.follow("Find out why my app is down")
    assert app.name in status and f"{app.name}_{app.web}" in why
    (log,) = project.follow("See or view logs")
    assert app.log_text in log

    (shell,) = project.commands("Get a shell (bash) in a container")
    with project.terminal(shell) as terminal:
        terminal.answer("# " if app.name == "blog" else "$ ", "echo $GREETING; exit")
        assert project.about()["greeting"] in terminal.finish()

    project.follow("Download a file out of a volume", {"/uploads/logo.png": "/app/VERSION"})
    assert project.run("cat VERSION; rm VERSION").strip() == project.about()["version"]

    for service in app.compose_file()["services"].values():
        if name := service.get("container_name"):
            assert project.run(f"pyswarm logs --tail 1 {name}")
            project.run(f"pyswarm exec {name} sh -c 'echo {name} > /tmp/name'")
            assert name in project.run(f"pyswarm cp {name}:/tmp/name - | tar -xO")


def find_error_after_ten_deploys(project: Project) -> None:
    error, greeting = "ERROR: order 4711 was charged twice", project.about()["greeting"]
    project.run(f"pyswarm exec web sh -c 'echo {error} > /proc/1/fd/2'")
    project.may_restart("web", times=10)
    for number in range(9):
        project.may_warn(
            "local values override stored variables: GREETING"
        )  # the routine `setting` stores it
        project.run(f"GREETING=Release-{number} {project.deploy_command}")
    project.run(f"GREETING={greeting} {project.deploy_command}")
    (found,) = project.follow("Find yesterday's error")
    assert [line.rpartition("| ")[2] for line in found.splitlines()] == [error]


def run_one_off(project: Project) -> None:
    command, expected = project.app.one_off
    run, sql = project.commands("Run a migration", {"./migrate": command})
    assert expected in project.run(run)
    if project.app.name == "shop":
        project.app.write("fix.sql", "INSERT INTO shop_order (name, confirmed) VALUES ('teapot', true);\n")
        project.run(sql)
        assert "teapot" in project.stored_records()


def run_background_work(shop: Project) -> None:
    order = shop.lab.browser.call(shop.app.add_record())
    shop.wait_for_answer(partial(shop.app.receipt, order), "Celery confirms an order")

    def schedule_report(schedule: str) -> None:
        with shop.app.editing() as file:
            file["services"]["report"]["x-pyswarm"]["schedule"] = schedule
        shop.deploy()

    schedule_report("@every 10s")
    until(lambda: "orders so far" in shop.run("pyswarm logs report"), "the report is written", DEADLINE)
    schedule_report("@yearly")


def connect_psql(shop: Project) -> None:
    reveal, forward, psql = shop.commands("Connect psql to the database from my laptop")
    (password,) = re.findall(r"DB_PASSWORD\W+(\w{32})", shop.run(reveal))
    with shop.terminal(forward) as forwarding:
        forwarding.wait_for("15432")
        with shop.terminal(psql) as terminal:
            terminal.answer("Password", password)
            terminal.answer("=#", r"SELECT name FROM shop_order ORDER BY id LIMIT 1 \g \q")
            assert "record-1" in terminal.finish()


def change_password(shop: Project) -> None:
    shop.may_restart("db", *shop.app.own_services)
    shop.may_accept("old-password-needed")  # pyswarm cannot know that the database has the new one
    in_database, in_variable, redeploy = shop.commands("Change a database password")
    with shop.terminal(in_database) as terminal:
        terminal.answer("new password", NEW_PASSWORD)
        terminal.answer("again", NEW_PASSWORD)
        terminal.finish()
    with shop.terminal(in_variable) as terminal:
        terminal.answer("DB_PASSWORD:", NEW_PASSWORD)
        terminal.finish()
    shop.may_warn("would get another POSTGRES_PASSWORD")
    assert "keeps the old password" in shop.run(redeploy), "the manual's acceptance is needed"


def copy_to_staging(shop: Project) -> None:
    """Staging has a password of its own, which must still work after the load."""
    shop.may_warn(*STAGING_NOTES)
    records = shop.stored_records()
    shop.follow("Make a staging copy", {"8081": "8083"})
    shop.run("pyswarm stack open staging")
    browser, orders = shop.lab.browser, "https://staging.test/orders"
    browser.call(browser.fetch(orders, {"name": "trial"}))
    assert {*records, "trial"} <= set(json.loads(browser.call(browser.fetch(orders)))["orders"])
    assert "trial" not in shop.stored_records()
    delete_stack(shop, "staging")


def remove(project: Project) -> None:
    project.lab.browser.call(project.app.close_to_visitors())
    delete_stack(project, project.app.name)


def delete_stack(project: Project, stack: str) -> None:
    (remove_stack,) = project.commands("Delete an app and its data", {"staging": stack})
    project.run(remove_stack)
    assert f"{stack}_" not in project.run("pyswarm volume ls")
    assert not [task for task in project.lab.state().tasks if task.service_name.startswith(f"{stack}_")]
