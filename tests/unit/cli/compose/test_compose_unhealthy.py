"""A project's unhealthy container keeps running, so nothing may wait for it to fail."""

from dataclasses import replace

import pytest

from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from tests.unit.cli.compose.shop_project import tasks, write_services
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)

DB = "db: {image: db, healthcheck: {test: ping}}"


@pytest.fixture(autouse=True)
def _unhealthy_db(shop):
    shop("compose", "--profile", "tools", "down")
    write_services(DB)
    shop("compose", "up", "-d")
    (db,) = tasks(shop, "db").values()
    error = reason(Code.UNHEALTHY, exit_code=1, output="disk full")
    shop.note(db, status=with_error(replace(db.status, health="unhealthy"), error, db.status.timestamp))


def test_an_optional_dependency_releases_its_dependents(shop):
    write_services(DB, "api: {image: api, depends_on: {db: {condition: service_healthy, required: false}}}")
    assert "shop-api-1 Started" in shop("compose", "up", "-d").stderr
    assert [task.status.health for task in tasks(shop, "db").values()] == ["unhealthy"]


def test_status_reports_it(shop):
    assert "disk full" in shop("status", code=None).stdout
