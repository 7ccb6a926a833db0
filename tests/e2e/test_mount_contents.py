"""A node recognizes the files of real database servers, in every type of mount."""

import json

import pytest

from tests.databases import images
from tests.e2e.cluster import until

pytestmark = [
    pytest.mark.root,
    pytest.mark.e2e,
    pytest.mark.extended,
    pytest.mark.needs("micromamba"),
    pytest.mark.timeout(900),
]
ENVIRONMENT = {"POSTGRES_PASSWORD": "x", "MYSQL_ROOT_PASSWORD": "x"}


@pytest.mark.parametrize(
    ("image", "mount", "engine"),
    [
        ("postgres:16", "{directory}:/var/lib/postgresql/data", "postgresql"),
        ("postgres:18", "data:/var/lib/postgresql", "postgresql"),
        ("mysql:8.0", None, "mysql"),
        ("mysql:8.4", "{directory}:/var/lib/mysql", "mysql"),
        ("mariadb:10.11", None, "mariadb"),
        ("mariadb:11.8", "/var/lib/mysql", "mariadb"),
        ("mongo:7.0", None, "mongodb"),
        ("mongo:8.0", "{directory}:/data/db", "mongodb"),
    ],
)
def test_the_service_records_the_engine_and_version(shared, tmp_path, image, mount, engine):
    images.load(shared, image)
    (tmp_path / "files").mkdir()
    volumes = [mount.format(directory=tmp_path / "files")] if mount else []
    services = {"db": {"image": image, "environment": ENVIRONMENT, "volumes": volumes}}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": services, "volumes": {"data": {}}}))

    def with_version():
        contents = shared.service("contents_db").contents
        return [content for content in contents if content.database and content.database.version]

    shared.cli("stack", "deploy", "--detach", "-c", str(tmp_path / "compose.yml"), "contents")
    try:
        (content,) = until(with_version, "the database is recorded", 120)
    finally:
        shared.cli("stack", "rm", "--volumes", "--yes", "contents")
    database = content.database
    assert (database.engine, content.is_on_own_disk) == (engine, "{directory}" in (mount or ""))
    assert f"{database.version}.".startswith(f"{image.partition(':')[2]}.")
