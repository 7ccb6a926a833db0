"""Plays the whole quickstart on a laptop with one server, neither of which has pyswarm or a route out.

The lab has its own registry, ACME CA, mail server and S3 server. Only the values that the page tells its reader to
replace are changed in its text."""

import re
from contextlib import ExitStack, closing

import pytest

from tests.e2e import backup_servers
from tests.e2e.example_stacks import ROOT
from tests.e2e.lab_cluster import in_network
from tests.e2e.ssh_site import Site, address_of
from tests.pebble import Pebble, pebble
from tests.routines import downloads, mailbox, manual, registry
from tests.routines.laptop import Laptop

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.root,
    pytest.mark.extended,
    pytest.mark.needs("git", "docker-registry", "pebble", "weed", "micromamba"),
    pytest.mark.timeout(1500),
]

PAGE = ROOT / "docs/getting-started/quickstart.md"
IMAGES = ("python:3.14", "python:3.14-slim", "postgres:18")
DOMAIN = "notes.mycompany.com"
SERVER, LAPTOP = address_of(1), address_of(254)


def follow(laptop: Laptop, markdown: str) -> str:
    script = laptop.home / "steps.sh"
    laptop.write(script, "\n".join(manual.script(markdown)))
    return laptop.run(f"bash -eux {script}")


def stand_in_for_the_internet(laptop: Laptop, ca: Pebble) -> None:
    """Replace Docker Hub, Let's Encrypt, the domain's A record and the laptop's trusted roots."""
    laptop.run(f"pyswarm node update --registry-mirror-add {registry.URL} server1")
    laptop.run(f"pyswarm domain acme --directory {ca.directory} --cacert {ca.cacert}")
    ca.resolve(DOMAIN, SERVER)
    roots = laptop.home / "roots.pem"
    laptop.write(roots, ca.root())
    laptop.write(laptop.home / ".curlrc", f"resolve = {DOMAIN}:443:{SERVER}\ncacert = {roots}\n")


def with_own_values(markdown: str, mail_url: str, bucket: str, credentials: str) -> str:
    key = dict(line.split("=") for line in credentials.splitlines())
    values = {
        "mailtos://ann%40example.com:PASSWORD@smtp.example.com?to=ops@example.com": mail_url,
        "s3:https://s3.example.com/backups": bucket,
        "YOUR_KEY_ID": key["AWS_ACCESS_KEY_ID"],
        "YOUR_SECRET_KEY": key["AWS_SECRET_ACCESS_KEY"],
    }
    return manual.with_names(markdown, values)


def test_a_reader_gets_from_an_empty_server_to_a_restored_backup() -> None:
    set_up, rest = PAGE.read_text().split("\n## Deploy the app\n")
    wheels = downloads.wheels()
    for image in IMAGES:
        downloads.image(image)

    with ExitStack() as stack:
        site = stack.enter_context(closing(Site()))
        site.start(1)
        stack.enter_context(in_network(site.network))
        stack.enter_context(registry.serving(site.directory / "registry"))
        for image in IMAGES:
            registry.push(image)
        ca = stack.enter_context(pebble(site.directory / "pebble", address=LAPTOP))
        mailboxes = stack.enter_context(mailbox.serving())
        bucket, credentials = stack.enter_context(backup_servers.s3(site.directory / "s3", LAPTOP))
        laptop = Laptop(site, wheels)

        assert re.search(r"server1 +Ready", follow(laptop, set_up))
        stand_in_for_the_internet(laptop, ca)
        output = follow(laptop, with_own_values(rest, mailboxes.url("ops"), bucket, credentials))

        assert f"is at https://{DOMAIN}" in output
        assert re.search(r"cluster +protected", output) and re.search(r"notes_db +protected", output)
        (mail,) = mailboxes.read("ops")  # neither the backup nor the restore raises an alarm
        assert "test" in mail.subject.lower()
