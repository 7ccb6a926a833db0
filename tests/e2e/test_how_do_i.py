"""Types every command of the "How do I" page, unchanged and in order, into a laptop's terminal.

The servers run systemd and start without pyswarm. The app reads from a real Postgres that wants a password."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import textwrap
from collections.abc import Generator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.postgres import add_libraries, postgres_context
from tests.e2e.ssh_site import NOBODY, Site, address_of

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.needs("restic")]

PAGE = Path(__file__).parents[2] / "docs" / "how-do-i.md"
NEW_PASSWORD = "it's $new"
COMPOSE = """\
x-pyswarm: {generate: [DB_PASSWORD]}
volumes: {data: {}, uploads: {}}
services:
  db:
    build: image
    environment: ["POSTGRES_PASSWORD=${DB_PASSWORD}", PGHOST=/tmp]
    volumes: [data:/data]
    stop_signal: SIGINT
    healthcheck: {test: psql -c select, interval: 5s, start_interval: 500ms, start_period: 60s}
    deploy: {update_config: {monitor: 1ms}}
  web:
    build: image
    user: root
    init: true
    command: sh -c "echo serving; exec httpd -f -p 8000 -h /www"
    environment: [GREETING, "PGPASSWORD=${DB_PASSWORD}", PGHOST=db, PGUSER=postgres]
    ports: ["${PORT:-8080}:8000"]
    volumes: [uploads:/uploads]
    deploy: {update_config: {monitor: 1ms}}
"""
PROGRAMS = {
    # Like the official image: the variable is read once, and the Unix socket needs no password.
    "start": """\
if [ ! -s $PGDATA/PG_VERSION ]; then
    echo "$POSTGRES_PASSWORD" > /tmp/password
    initdb --auth-local trust --auth-host scram-sha-256 --pwfile /tmp/password --no-sync --locale=C
    echo 'host all all all scram-sha-256' >> $PGDATA/pg_hba.conf
fi
exec postgres -c listen_addresses='*' -c unix_socket_directories=/tmp -c timezone=GMT -c log_timezone=GMT""",
    "migrate": "psql -c 'CREATE TABLE items (name text)'",
    "www/cgi-bin/items": "printf 'Content-Type: text/plain\\r\\n\\r\\n'; psql -Atc 'TABLE items' 2>&1",
    "www/cgi-bin/greeting": "printf 'Content-Type: text/plain\\r\\n\\r\\n'; echo ${GREETING:-none}",
}


def read_blocks(language: str) -> str:
    return "".join(re.findall(rf"```{language}\n(.*?)```", PAGE.read_text(), re.DOTALL))


def write_program(path: Path, code: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh -e\n{code}\n")
    path.chmod(0o755)


def write_project(project: Path) -> None:
    project.mkdir()
    shutil.chown(project, NOBODY)
    root = postgres_context(project).rename(project / "image") / "root"
    for client in ("psql", "pg_dump"):
        add_libraries(root, root / "usr/lib/postgresql/bin" / client)
    for name, code in PROGRAMS.items():
        write_program(root / name, code)
    (project / "compose.yml").write_text(COMPOSE)
    (project / "fix.sql").write_text("INSERT INTO items VALUES ('teapot');\n")
    (project / "restic.env").write_text("RESTIC_PASSWORD=a long random password\n")


def answer_prompt(terminal: subprocess.Popen[str], prompt: str, keys: str) -> None:
    assert terminal.stdin is not None and terminal.stdout is not None
    output = b""
    while prompt.encode() not in output:
        output += (chunk := os.read(terminal.stdout.fileno(), 65536))
        print(chunk.decode(errors="replace"), end="")
        assert chunk, f"the command ended before {prompt!r}"
    os.write(terminal.stdin.fileno(), keys.encode())


class Reader:
    """Follows the page. Each call takes its next command, which must contain `words`."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.project = site.home / "shop"
        self.commands = read_blocks("sh").splitlines()
        write_project(self.project)
        write_program(site.home / "pyswarm", 'exec /usr/bin/python3 -S -m cli.main "$@"')
        write_program(site.home / "ssh", f'exec /usr/bin/ssh -F {site.home}/config "$@"')

    @contextmanager
    def start(self, words: str) -> Generator[subprocess.Popen[str]]:
        command = self.commands.pop(0)
        print(f"$ {command}")
        assert words in command
        on_terminal = ("script", "-qec", f"stty cols 200 rows 50; {command}", "/dev/null")
        with self.site.popen("TERM=dumb", *on_terminal, cwd=self.project) as terminal:
            try:
                yield terminal
            finally:
                terminal.kill()

    def run(self, words: str, *answers: tuple[str, str], codes: tuple[int, ...] = (0,)) -> str:
        """Type a line at each prompt, and return the output after the last one."""
        with self.start(words) as terminal:
            for prompt, line in answers:
                answer_prompt(terminal, prompt, f"{line}\n")
            assert terminal.stdout is not None
            lines = []
            for line in terminal.stdout:
                print(line, end="")
                lines.append(line)
            assert terminal.wait() in codes
            return "".join(lines)

    def reboot(self) -> None:
        self.run("reboot", codes=(0, 255))  # 255 if the server closes the connection first
        self.site.finish_reboot(1)

    def expect_page(self, path: str, text: str, *, server: int = 1, domain: str = "shop.test") -> None:
        curl = ("curl", "-skm3", "--resolve", f"{domain}:443:{address_of(server)}")
        url, visitor = f"https://{domain}/cgi-bin/{path}", self.site.servers[1]
        until(lambda: text in visitor.run(*curl, url, ok=False), f"{url} shows {text}")


@pytest.mark.extended
@pytest.mark.timeout(1200)
def test_every_answer_works() -> None:
    with closing(Site()) as site:
        site.start(servers=2)
        reader = Reader(site)
        deploy_the_app(reader)
        operate_the_app(reader)
        use_the_database(reader)
        copy_the_data(reader)
        restore_a_backup(reader)
        reboot_the_servers(reader)
        move_and_uninstall(reader)
        assert reader.commands == []


def deploy_the_app(reader: Reader) -> None:
    reader.run("init")
    reader.run("deploy")
    (reader.project / "compose.yml").write_text(COMPOSE + textwrap.indent(read_blocks("yaml"), "    "))
    reader.run("deploy")
    assert "shop.test" in reader.run("domain ls")
    reader.expect_page("greeting", "none")


def operate_the_app(reader: Reader) -> None:
    assert "shop" in reader.run("status")
    assert "shop_web" in reader.run("why")
    assert "serving" in reader.run("logs")
    reader.run("exec", ("# ", "echo picture > /uploads/logo.png; exit"))
    before = reader.site.pyswarm("service ps -q shop_web")
    reader.run("restart")
    assert reader.site.pyswarm("service ps -q shop_web") != before
    reader.run("scale", ("[y/N]", "y"))  # the replicas share a volume
    assert "2/2" in reader.site.pyswarm("service ls")
    reader.run("env set")
    reader.run("deploy")
    reader.expect_page("greeting", "Hello")
    assert "succeeded" in reader.run("history")
    reader.run("rollback", ("[y/N]", "y"))  # to two replicas again
    reader.expect_page("greeting", "none")


def use_the_database(reader: Reader) -> None:
    reader.run("migrate")
    reader.run("fix.sql")
    reader.expect_page("items", "teapot")

    (password,) = re.findall(r"DB_PASSWORD\W+(\w{32})", reader.run("--reveal"))
    with reader.start("port-forward") as forwarding:
        answer_prompt(forwarding, "15432", "")
        assert "teapot" in reader.run("psql", ("Password", password), ("=#", r"TABLE items \g \q"))

    reader.run("password", ("new password", NEW_PASSWORD), ("again", NEW_PASSWORD))
    reader.expect_page("items", "password authentication failed")
    reader.run("env set", ("DB_PASSWORD:", NEW_PASSWORD), ("[y/N]", "y"))
    reader.run("deploy")
    reader.expect_page("items", "teapot")


def copy_the_data(reader: Reader) -> None:
    reader.run("cp")
    assert (reader.project / "logo.png").read_text() == "picture\n"

    file = reader.project / "compose.yml"
    file.write_text(file.read_text().replace("shop.test", '"${DOMAIN:-shop.test}"'))
    for words in ("env set", "deploy", "pg_dump", "psql"):
        reader.run(words)
    reader.expect_page("items", "teapot", domain="staging.test")
    reader.run("stack rm")
    reader.run("volume rm")
    assert "staging" not in reader.site.pyswarm("volume ls")


def restore_a_backup(reader: Reader) -> None:
    reader.run("backup --to")
    reader.run("backup --now")
    reader.site.pyswarm("exec shop_db psql -c 'DROP TABLE items'")
    reader.run("restore")
    reader.expect_page("items", "teapot")


def reboot_the_servers(reader: Reader) -> None:
    reader.reboot()
    reader.expect_page("items", "teapot")

    reader.run("node add")
    reader.run("drain")
    reader.expect_page("items", "teapot", server=2)
    reader.reboot()
    until(lambda: "Drain" in reader.site.pyswarm("node ls", code=None), "the manager is back")
    reader.run("active")
    reader.expect_page("items", "teapot")


def move_and_uninstall(reader: Reader) -> None:
    reader.site.pyswarm("volume move shop_data server1")  # the drain before the reboot took it away
    reader.run("promote")
    reader.run("drain")
    reader.expect_page("items", "teapot")  # visitors whose DNS still has the old address
    reader.run("leave")
    reader.run("node rm", ("[y/N]", "y"))  # the volume that the restore kept has stayed behind
    reader.expect_page("items", "teapot", server=2)
    assert "picture" in reader.site.pyswarm("exec shop_web cat /uploads/logo.png")
    assert reader.site.pyswarm("node ls --format {{.Hostname}}").split() == ["server2"]

    reader.run("--purge")
    reader.run("rm -r")
    server = reader.site.servers[1]
    assert server.run("ls", "-A", "/var/lib/pyswarm") == ""
    assert "pyswarm" not in server.run("ls", "-l", "/opt", "/usr/local/bin", "/etc/systemd/system")
