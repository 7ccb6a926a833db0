"""A three-node cluster is destroyed, and one command restores its site on a fourth machine (`make test-recovery`).

The test uses the restic in PATH, and prints how long the restore takes."""

import json
import random
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from cli.machine.lab import Machine, isolation_flags
from pyswarm.restic.repository import Repository
from tests.e2e import backup_servers
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import LabCluster, fetch
from tests.e2e.lost_cluster import bare_restore, repositories, restic
from tests.e2e.postgres import PORT, Clients, postgres_context

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.extended, pytest.mark.timeout(900)]

WEB_PORT = 18080
STACK = f"""
services:
  db:
    build: db/busybox-image
    volumes: [db:/data]
    ports: ["{PORT}:5432"]
    stop_signal: SIGINT
    healthcheck: {{test: nc -w 2 127.0.0.1 5432 < /dev/null, interval: 5s, start_interval: 200ms, start_period: 60s}}
  web:
    build: web/busybox-image
    command: httpd -f -p 80 -h /www
    volumes: [./data:/www/uploads]
    ports: ["{WEB_PORT}:80"]
    stop_signal: SIGKILL
volumes:
  db:
"""
UPLOAD = """#!/bin/sh
head -c "$CONTENT_LENGTH" > "/www/uploads/$QUERY_STRING"
printf 'Content-Type: text/plain\\r\\n\\r\\nstored'
"""
UPLOADS = {f"photo-{number}": number for number in range(50)}
"""The seed of each upload's 2 MB."""
ARCHIVED_ROWS = 400_000


@pytest.fixture
def swarm() -> Iterator[LabCluster]:
    """m1, w1 and w2 form the cluster. w3 stays empty."""
    with LabCluster("n", 1, 3) as cluster:
        cluster.init()
        for name in ("w1", "w2"):
            cluster.lab.join(cluster.lab.machine(name))
        yield cluster


@pytest.fixture(
    params=[
        "sftp",
        pytest.param("s3", marks=pytest.mark.needs("weed")),
    ]
)
def destination(request: pytest.FixtureRequest, swarm: LabCluster, tmp_path: Path) -> Iterator[Repository]:
    password = "RESTIC_PASSWORD=12345\n"
    if request.param == "sftp":
        with backup_servers.sftp(tmp_path / "server", swarm.lab.gateway) as to:
            yield Repository(to=to, secret=password)
    else:
        with backup_servers.s3(tmp_path / "server", swarm.lab.gateway) as (to, credentials):
            yield Repository(to=to, secret=password + credentials)


def content(name: str) -> bytes:
    return random.Random(UPLOADS[name]).randbytes(2_000_000)


def request(machine: Machine, path: str, body: bytes | None = None) -> bytes:
    post = [] if body is None else ["--data-binary", "@-", "-H", "Expect:"]
    command = ["curl", "-fsS", "--noproxy", "*", *post, f"http://{machine.address}:{WEB_PORT}{path}"]
    return subprocess.run(command, input=body, stdout=subprocess.PIPE, check=True, timeout=60).stdout


def deploy_site(swarm: LabCluster, project: Path) -> None:
    """Build and deploy the site, and fill its database and its uploads."""
    for name in ("db", "web", "data"):
        (project / name).mkdir(parents=True)
    postgres_context(project / "db")
    web = busybox_context(project / "web")
    (web / "upload").write_text(UPLOAD)
    (web / "upload").chmod(0o755)
    with (web / "Dockerfile").open("a") as file:
        file.write("COPY upload /www/cgi-bin/upload\nRUN echo welcome > /www/index.html\n")
    (project / "compose.yml").write_text(STACK)
    swarm.cli("stack", "deploy", "-p", "site", str(project / "compose.yml"))
    shutil.rmtree(project)

    clients = Clients(swarm.first.address)
    until(lambda: clients.ask("CREATE TABLE t (n int, x text)") == "", "the database accepts queries")
    archive = f"CREATE TABLE archive AS SELECT n, md5(n::text) FROM generate_series(1, {ARCHIVED_ROWS}) n"
    for statement in (archive, "VACUUM ANALYZE", "CHECKPOINT"):
        assert clients.ask(statement) == ""
    until(lambda: fetch(f"{swarm.first.address}:{WEB_PORT}", path="/") == "welcome", "the site answers")
    for name in UPLOADS:
        assert request(swarm.first, f"/cgi-bin/upload?{name}", content(name)) == b"stored"


def stored_bytes(destination: Repository) -> int:
    stats = (restic(each, "stats", "--json", "--mode=raw-data") for each in repositories(destination))
    return sum(json.loads(output)["total_size"] for output in stats)


def measure_unchanged_backup(swarm: LabCluster, destination: Repository) -> str:
    received = Path(f"/sys/class/net/{swarm.lab.bridge}/statistics/rx_bytes")
    stored, sent, started = stored_bytes(destination), int(received.read_text()), time.monotonic()
    swarm.cli("backup", "--now")
    seconds, sent = time.monotonic() - started, int(received.read_text()) - sent
    added = stored_bytes(destination) - stored
    return f"an unchanged backup takes {seconds:.1f} s, sends {sent} bytes, and adds {added} to {stored}"


def test_one_command_restores_a_destroyed_cluster(
    swarm: LabCluster, destination: Repository, tmp_path: Path
) -> None:
    *old, new = swarm.lab.machines
    print(f"\n{destination.to}, {restic(destination, 'version').strip()}")
    deploy_site(swarm, tmp_path / "site")
    secret = tmp_path / "restic.env"
    secret.write_text(destination.secret)
    swarm.cli("backup", "--to", destination.to, "--secret-file", str(secret))
    swarm.cli("backup", "--now")
    print(measure_unchanged_backup(swarm, destination))

    writers = Clients(swarm.first.address)
    with writers.writing():
        until(lambda: len(writers.acknowledged) >= 50, "rows are written")
        before_backup = set(writers.acknowledged)
        swarm.cli("backup", "--now")
        assert len(writers.acknowledged) > len(before_backup), "the writes went on"
        for machine in old:
            machine.kill()
    for machine in old:
        machine.clear()
        shutil.rmtree(machine.state)

    size, seconds = bare_restore(destination, tmp_path / "bare", ("site",), snapshots=5)
    print(f"bare restic restores {size / 1e6:.0f} MB in {seconds:.1f} s")
    started = time.monotonic()
    restored = new.exec(
        *("pyswarm", "restore", "--from", destination.to, "--secret-file", str(secret), "--take-over"),
        *("--advertise-addr", new.address, *isolation_flags(new)),
        timeout=400,
    )
    print(f"pyswarm restores the site in {time.monotonic() - started:.1f} s")
    print(restored.stdout, restored.stderr)
    assert restored.returncode == 0
    assert "2 of 2 services are running" in restored.stdout and "Not restored" not in restored.stderr

    assert request(new, "/") == b"welcome\n"
    assert [name for name in UPLOADS if request(new, f"/uploads/{name}") != content(name)] == []
    readers = Clients(new.address, connect_timeout=60)
    # The health check passes once the port is open, which is before Postgres has replayed its log.
    until(lambda: readers.ask("SELECT 1"), "the database accepts queries")
    assert readers.ask("SELECT count(*) FROM archive WHERE md5 = md5(n::text)") == str(ARCHIVED_ROWS)
    readers.acknowledged = writers.acknowledged
    lost = set(readers.lost())
    assert not lost & before_backup
    assert lost == {n for n in writers.acknowledged if n >= min(lost, default=n + 1)}, (
        "only the last are lost"
    )
    print(f"{len(writers.acknowledged) - len(lost)} commits are back, and {len(lost)} came after the backup")

    new.pyswarm("volume", "extract", "site_bind-data", "photo-7", str(tmp_path / "photo"))
    assert (tmp_path / "photo").read_bytes() == content("photo-7")
    new.pyswarm("volume", "extract", "site_bind-data", ".", str(tmp_path / "uploads"))
    assert {path.name for path in (tmp_path / "uploads").iterdir()} == UPLOADS.keys()
