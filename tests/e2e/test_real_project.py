"""Deploys examples/stacks/wordpress over SSH to three servers that share no files."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.example_stacks import STACKS
from tests.e2e.ssh_cluster import cluster_for, drain_node_of
from tests.e2e.ssh_site import Site, address_of

pytestmark = [pytest.mark.e2e, pytest.mark.extended, pytest.mark.timeout(1500)]

EXAMPLE = STACKS / "wordpress"
URL = f"http://{address_of(1)}:8080"


@pytest.fixture
def site() -> Iterator[Site]:
    with cluster_for(EXAMPLE) as site:
        yield site


def check_out(site: Site, name: str) -> Path:
    """Put the example on the laptop, with a port that the laptop's firewall allows."""
    project = site.copy_to_laptop(EXAMPLE, name)
    site.run("tee", "--append", project / ".env", input="WORDPRESS_PORT=8080\n")
    return project


def deploy(site: Site, project: Path) -> None:
    print(site.run("pyswarm", "stack", "deploy", "compose.yml", cwd=project))


def curl(site: Site, path: str, *options: str) -> str:
    cookies = ("--cookie", "cookies", "--cookie-jar", "cookies")
    return site.run("curl", "-sS", "--fail-with-body", "--max-time", "60", *cookies, *options, URL + path)


def publish(site: Site, name: str) -> dict[str, str]:
    """Create a page and upload a file as the administrator. Returns the text to expect at each URL."""
    curl(site, "/wp-login.php", "--data", "log=admin&pwd=example-admin-password")
    nonce = curl(site, "/wp-admin/admin-ajax.php?action=rest-nonce")

    def create(kind: str, *options: str) -> dict[str, str]:
        return json.loads(curl(site, f"/?rest_route=/wp/v2/{kind}&_wpnonce={nonce}", *options))

    page = create("pages", "--form", "status=publish", "--form", f"content=The {name} page")
    upload = create("media", "--form", f"file=The {name} upload;filename={name}.txt")
    return {page["link"]: f"The {name} page", upload["source_url"]: f"The {name} upload"}


def wait_until_served(site: Site, content: dict[str, str]) -> None:
    for url, text in content.items():
        until(lambda url=url, text=text: text in site.get(url), f"{url} shows {text!r}", 120)


def test_pages_and_uploads_survive_a_drain_a_deploy_from_another_directory_and_a_rollback(site: Site) -> None:
    project = check_out(site, "blog")
    deploy(site, project)
    for server in site.servers:
        server.run("test", "!", "-e", str(project))
    site.servers[0].run("env", "WORDPRESS_PORT=8080", str(EXAMPLE / "check.sh"))
    assert "<title>Field notes" in curl(site, "/")
    content = publish(site, "first")
    wait_until_served(site, content)

    for service in ("wordpress_db", "wordpress_php"):
        drain_node_of(site, service)
        wait_until_served(site, content)

    site.run("rm", "-r", project)
    project = check_out(site, "colleague")
    site.run("tee", "--append", project / "nginx.conf", input="add_header X-Edition second;\n")
    deploy(site, project)
    wait_until_served(site, content)
    assert "X-Edition: second" in curl(site, "/", "--head")
    content |= publish(site, "second")

    print(site.pyswarm("stack rollback wordpress"))
    wait_until_served(site, content)
    assert "X-Edition" not in curl(site, "/", "--head")
