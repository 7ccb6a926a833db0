"""Failures of the apps' databases."""

from collections.abc import Iterator
from contextlib import contextmanager

from tests.failures import stage
from tests.failures.processes import frozen
from tests.failures.promises import REQUESTS_FAIL, Effect, Promise, named
from tests.routines.data import kill_database
from tests.routines.shells import Project, Team


@contextmanager
def damage_data(team: Team) -> Iterator[Promise]:
    """Redis finds its list of data files damaged, and exits at each start."""
    chat, manifest = team.project("chat"), "appendonlydir/appendonly.aof.manifest"
    (server,) = team.lab.state().servers_of("chat_db")
    machine = team.lab.machine(server)
    path = machine.run("find", "/var/lib/pyswarm", "-path", f"*chat_data*/{manifest}").strip()
    machine.run("sed", "-i", "1i oops", path)
    kill_database(chat)
    yield named(Effect.DOWN, "chat_db", r"exit\D+1\b", log="Invalid AOF manifest")
    machine.run("sed", "-i", "1d", path)
    chat.run("pyswarm service update --detach --force chat_db")


@contextmanager
def change_password(team: Team) -> Iterator[Promise]:
    """The password changes in MariaDB, but not in WordPress, which logs only the status of its answers."""
    blog = team.project("blog")

    def set_password(password: str) -> None:
        blog.run(f"pyswarm exec db mariadb --execute \"ALTER USER wordpress IDENTIFIED BY '{password}'\"")

    set_password("another")
    yield named(Effect.DOWN, "blog_wordpress", REQUESTS_FAIL, log='" 500 ')
    set_password("example-password")


@contextmanager
def stop(team: Team) -> Iterator[Promise]:
    """A stopped replica alone gets no message for an hour, so the channel hears of the requests that fail."""
    _call_docker(team, "/containers/blog-db/stop")
    yield Promise(Effect.DOWN, status=("blog_db", "stopped"), channel=(REQUESTS_FAIL, r"\b(blog_)?db\b"))
    _call_docker(team, "/containers/blog-db/start")


def _call_docker(team: Team, path: str) -> None:
    """Send what `docker` would, which the servers lack."""
    curl = "curl --silent --fail-with-body --request POST --unix-socket /run/pyswarm/docker.sock"
    team.run(f"ssh root@{team.lab.managers[0]} {curl} http://localhost{path}")


@contextmanager
def hang(team: Team) -> Iterator[Promise]:
    with frozen(team.project("chat"), "db"):
        yield named(Effect.DOWN, "chat_web", REQUESTS_FAIL, log="time(d )?out")


@contextmanager
def refusing_writes(chat: Project) -> Iterator[Promise]:
    """Redis has reached its `maxmemory`."""
    chat.run("pyswarm exec db redis-cli config set maxmemory 1")
    yield named(Effect.DOWN, "chat_web", REQUESTS_FAIL, log="maxmemory")
    chat.run("pyswarm exec db redis-cli config set maxmemory 0")


@contextmanager
def lower_memory_limit(team: Team) -> Iterator[Promise]:
    blog = team.project("blog")
    blog.run("pyswarm service update --detach --limit-memory 16M blog_db")
    yield named(Effect.DOWN, "blog_db", "out of memory|OOM killed")
    blog.run("pyswarm service update --detach --limit-memory 0 blog_db")


@contextmanager
def remove_node_label(team: Team) -> Iterator[Promise]:
    """No node meets the constraint of the shop's databases any more. Its pages do not need them."""
    server, label = stage.data_server(team.lab), stage.label_for("shop")
    team.run(f"pyswarm node update --label-rm {label} {server}")
    yield named(Effect.NO_WRITES, "shop_db", f"not matching node.labels.{label}")
    team.run(f"pyswarm node update --label-add {label}=true {server}")
