"""A Compose command needs, and changes, only the services that it selects."""

from pathlib import Path

import pytest

from tests.unit.cli.compose.shop_project import COMPOSE, tasks
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)


def add_services(*lines):
    added = "".join(f"  {line}\n" for line in lines)
    Path("compose.yml").write_text(COMPOSE.replace("services:\n", f"services:\n{added}"))


def specs(shop):
    return shop.objects(lambda view: {s.spec.name.removeprefix("shop_"): s.spec for s in view.services()})


def test_naming_a_service_enables_it_and_its_dependencies(shop):
    optional = "{condition: service_started, required: false}"
    add_services(
        f"seed: {{image: a, profiles: [dev], depends_on: {{mail: {optional}, trace: {optional}}}}}",
        "mail: {image: a, profiles: [dev]}",
        "sibling: {image: a, profiles: [dev]}",
        "trace: {image: a, profiles: [debug]}",
    )
    shop("compose", "stop", "seed")
    shop("compose", "up", "-d", "seed")
    assert set(specs(shop)) == {"db", "web", "tool", "seed", "mail"}


def test_a_missing_file_blocks_only_the_creation_of_its_service(shop):
    add_services("mail: {image: a, env_file: mail.env}")
    Path("key").unlink()
    assert "mail.env" in shop("compose", "up", "-d", "mail", code=1).stderr
    assert "mail.env" in shop("compose", "scale", "mail=1", code=1).stderr
    assert "secrets.key" in shop("compose", "up", "-d", "web", code=1).stderr
    for command in ("up -d db", "ps", "config db", "config --services", "config --hash db", "down"):
        assert "warning: compose.yml" not in shop("compose", *command.split()).stderr


def test_selecting_a_service_does_not_change_its_containers(shop):
    add_services("report: {image: a, links: ['db:warehouse']}")
    shop("compose", "up", "-d")
    before = set(tasks(shop, "db"))
    shop("compose", "up", "-d", "db")
    assert set(tasks(shop, "db")) == before


def test_services_that_share_a_container_name_can_run_alone(shop):
    add_services("blue: {image: a, container_name: app}", "green: {image: a, container_name: app}")
    assert "already in use by service blue" in shop("compose", "up", "-d", code=1).stderr
    shop("compose", "up", "-d", "green")
    shop("compose", "down")


def test_a_service_that_left_the_file_is_changed_only_on_request(shop):
    add_services("old: {image: a}")
    shop("compose", "up", "-d")
    add_services()
    for command, stopped in (("stop", False), ("-p shop stop", True), ("start", True), ("restart", True)):
        shop("compose", *command.split())
        assert specs(shop)["old"].stopped == stopped, command


def test_variables_of_the_project_decide_about_orphans(shop):
    add_services("old: {image: a}")
    shop("compose", "up", "-d")
    add_services()
    Path(".env").write_text("COMPOSE_IGNORE_ORPHANS=True")
    assert "orphan" not in shop("compose", "up", "-d").stderr
    Path(".env").write_text("COMPOSE_REMOVE_ORPHANS=1\nCOMPOSE_STATUS_STDOUT=1")
    assert "orphan" in shop("compose", "up", "-d", "--remove-orphans=false").stderr
    assert "shop-old-1 Removed" in shop("compose", "up", "-d").stdout
    assert "old" not in specs(shop)


def test_a_short_option_takes_its_value_after_an_equals_sign(shop):
    shop("compose", "-f=compose.yml", "-p=shop", "down", "-v=false", "-t=9")
    assert set(specs(shop)) == {"tool"}
    shop("compose", "config", "-o", "-o=name")
    assert Path("-o=name").exists()


def test_unused_resources_are_created_on_request(shop):
    Path("compose.yml").write_text("name: spare\nvolumes: {cache: }\nnetworks: {edge: }")
    assert shop("compose", "config", "--networks").stdout == ""
    assert shop("compose", "--all-resources", "config", "--networks").stdout == "edge\n"
    progress = shop("compose", "--all-resources", "up").stderr
    assert "Volume spare_cache Created" in progress and "Network spare_edge Created" in progress
    assert "spare_default" not in progress


def test_a_missing_external_network_blocks_only_its_services(shop):
    services = "services: {app: {image: a}, proxy: {image: a, networks: [edge]}}"
    Path("compose.yml").write_text(f"name: site\n{services}\nnetworks: {{edge: {{external: true}}}}")
    assert "pyswarm network create edge" in shop("compose", "up", "-d", code=1).stderr
    shop("compose", "up", "-d", "app")


def test_restart_max_delay_applies_to_the_restart_attribute(shop):
    add_services("worker: {image: a, restart: always, x-pyswarm: {restart_max_delay: 7s}}")
    shop("compose", "up", "-d", "worker")
    assert specs(shop)["worker"].task.restart.max_delay == 7


def test_compatibility_names_a_single_container_with_underscores(shop):
    shop("compose", "--compatibility", "up", "-d")
    names = shop("compose", "ps", "--format", "{{.Name}}", "db", "web").stdout.split()
    assert set(names) == {"shop_db_1", "shop-web-1", "shop-web-2"}


def test_a_renamed_service_stays_stopped_without_the_file(shop, monkeypatch, tmp_path_factory):
    project, elsewhere = Path.cwd(), tmp_path_factory.mktemp("elsewhere")
    for name in ("old", "new", "old"):
        monkeypatch.chdir(project)
        Path("compose.yml").write_text(
            f"name: app\nservices: {{{name}: {{image: a, volumes: ['data:/data']}}}}\nvolumes: {{data: }}"
        )
        shop("compose", "up", "-d")
        monkeypatch.chdir(elsewhere)
        for command in ("start", "restart"):
            shop("compose", "-p", "app", "stop")
            shop("compose", "-p", "app", command)
            started = {
                key for key, spec in specs(shop).items() if key.startswith("app_") and not spec.stopped
            }
            assert started == {f"app_{name}"}
    shop("compose", "-p", "app", "start", "new")
    assert not specs(shop)["app_new"].stopped


@pytest.mark.parametrize(("path", "holds_data"), [("/srv/data", True), ("/var/run/docker.sock", False)])
def test_only_a_bind_with_data_makes_a_successor(shop, monkeypatch, tmp_path_factory, path, holds_data):
    for name in ("old", "new"):
        Path("compose.yml").write_text(
            f"name: app\nservices: {{{name}: {{image: a, volumes: ['{path}:/x']}}}}"
        )
        shop("compose", "up", "-d")
    monkeypatch.chdir(tmp_path_factory.mktemp("elsewhere"))
    shop("compose", "-p", "app", "stop")
    shop("compose", "-p", "app", "start")
    assert specs(shop)["app_old"].stopped == holds_data
