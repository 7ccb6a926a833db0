"""Imported Coolify templates and Traefik labels are deployed, and served by the cluster's proxy.

The node is in a lab, because the proxy needs ports 80 and 443. The cluster CA signs the certificates."""

import base64
import re
import socket
import ssl
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPException

import pytest

from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.timeout(900)]

COOLIFY = """\
# slogan: Shows its own settings.
# port: 3000
services:
  notes:
    image: busybox
    command: sh /start.sh
    environment:
      - SERVICE_URL_NOTES_3000
      - URL=$SERVICE_URL_NOTES
      - PASSWORD=$SERVICE_PASSWORD_NOTES
    volumes:
      - type: bind
        source: ./start.sh
        target: /start.sh
        content: |
          echo "$URL $PASSWORD" > /www/index.html
          exec httpd -f -p 3000 -h /www
"""
LOGIN, HASH = "alice:wonderland", "$$2b$$04$$MbVXoHjWd/o/JQq7tuUwIeR49yLnsvAaeRYBrD6TqMWmyf4TwIhIK"
TRAEFIK = f"""\
services:
  traefik:
    image: traefik:v3
    command:
      - --providers.docker
      - --entryPoints.websecure.address=:443
    ports: ["443:443"]
  web:
    image: busybox
    command: sh -c 'cd /www; mkdir admin; echo goods > index.html; echo orders > admin/index.html; httpd -f -p 8080'
    labels:
      - traefik.http.services.web.loadbalancer.server.port=8080
      - traefik.http.routers.web.rule=Host(`shop.internal`)
      - traefik.http.routers.web.tls=true
      - traefik.http.routers.admin.rule=Host(`shop.internal`) && PathPrefix(`/admin`)
      - traefik.http.routers.admin.tls=true
      - traefik.http.routers.admin.middlewares=staff
      - traefik.http.middlewares.staff.basicauth.users=alice:{HASH}
"""


@pytest.fixture(scope="module")
def swarm() -> Iterator[LabCluster]:
    with LabCluster("g", 1, 0) as swarm:
        swarm.init()
        swarm.build("busybox", busybox_context(swarm.directory))
        yield swarm


def import_and_deploy(swarm: LabCluster, stack: str, text: str, *flags: str) -> None:
    file = swarm.directory / f"{stack}.yml"
    file.write_text(swarm.cli("stack", "import", "-", *flags, input=text))
    swarm.cli("stack", "deploy", "--detach", "-p", stack, str(file))


def get(swarm: LabCluster, root: str, host: str, path: str = "/", login: str = "") -> tuple[int, str]:
    """Return the status and the body of a request over verified HTTPS. The status is 0 if there is no answer."""
    headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
    try:
        with closing(HTTPConnection(host)) as connection:
            with socket.create_connection((swarm.first.address, 443), timeout=60) as plain:
                trust = ssl.create_default_context(cadata=root)
                connection.sock = trust.wrap_socket(plain, server_hostname=host)
            connection.request("GET", path, headers=headers)
            with connection.getresponse() as response:
                return response.status, response.read().decode().strip()
    except (OSError, HTTPException) as error:
        return 0, repr(error)


def first_page(swarm: LabCluster, root: str, host: str) -> str:
    def page() -> str:
        status, body = get(swarm, root, host)
        return body if status == 200 else ""

    return until(page, f"the proxy serves {host}")


def test_a_coolify_template_is_served_with_its_generated_password(swarm: LabCluster) -> None:
    import_and_deploy(swarm, "notes", COOLIFY, "--domain", "notes.internal")
    url, _, password = first_page(swarm, swarm.cli("domain", "ca"), "notes.internal").partition(" ")
    assert url == "https://notes.internal"
    assert re.fullmatch("[A-Za-z0-9]{32}", password)
    assert password in swarm.cli("stack", "env", "ls", "notes", "--reveal")


def test_traefiks_routers_are_served_with_their_password_protection(swarm: LabCluster) -> None:
    import_and_deploy(swarm, "shop", TRAEFIK)
    root = swarm.cli("domain", "ca")
    assert first_page(swarm, root, "shop.internal") == "goods"
    until(
        lambda: get(swarm, root, "shop.internal", "/admin/", LOGIN) == (200, "orders"),
        "the password opens /admin/",
    )
    for login in ("", "alice:wrong"):
        assert get(swarm, root, "shop.internal", "/admin/", login)[0] == 401
