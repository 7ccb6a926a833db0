"""Commands default to the current project's stack and accept its short names."""

import os
import pty
import subprocess
import sys
from pathlib import Path

import click
import pytest
from click.shell_completion import ShellComplete

from cli import app
from cli.main import cli, run
from pyswarm.objects import Task, TaskState, TaskStatus
from tests.unit.cli_manager import live_manager
from tests.unit.timing import DEADLINE

FILES = {
    "shop": "services: {web: {image: shop, ports: [8080:80], container_name: storefront},"
    " cache: {image: shop, container_name: twin},"
    " db: {image: shop, volumes: [data:/data]}}\n"
    "volumes: {data: {}}",
    "blog": "services: {web: {image: blog, container_name: twin}, feed: {image: blog, container_name: db}}",
}
NAME = ("--format", "{{.Spec.Name}}")


@pytest.fixture(scope="module")
def manager(tmp_path_factory):
    """A manager with the stacks shop and blog, and a service `cache` that belongs to no stack."""
    root = tmp_path_factory.mktemp("projects")
    with (
        pytest.MonkeyPatch.context() as patch,
        live_manager(root) as manager,
    ):
        patch.setenv("DOCKER_CONFIG", str(root / "docker"))
        patch.setenv("PYSWARM_CONFIG", str(root / "pyswarm"))
        for name in ("PYSWARM_CONTEXT", "PYSWARM_HOST", "COMPOSE_FILE", "COMPOSE_PROJECT_NAME"):
            patch.delenv(name, raising=False)
        manager("network", "create", "--ingress", "ingress")
        for name, text in FILES.items():
            (root / name / "src").mkdir(parents=True)
            (root / name / "compose.yml").write_text(text)
            manager("deploy", "-d", "--resolve-image", "never", str(root / name))
        manager("service", "create", "-d", "--no-resolve-image", "--name", "cache", "redis")
        task = manager.wait_for(
            lambda view: next((t for t in view.all(Task) if t.service_name == "shop_web" and t.node_id), None)
        )
        manager.report(task, TaskStatus(state=TaskState.RUNNING, container_id=task.id))
        manager.web = task.id
        yield manager


@pytest.fixture
def shop(manager, monkeypatch):
    monkeypatch.chdir(manager.run_dir / "shop" / "src")
    return manager


@pytest.fixture
def outside(manager, monkeypatch):
    monkeypatch.chdir(manager.run_dir)
    return manager


@pytest.mark.parametrize("command", ["ps -q", "services -q", "history -q", "env ls", "export"])
def test_the_stack_defaults_to_the_project(shop, command):
    words = ["stack", *command.split()]
    assert shop(*words).stdout == shop(*words, "shop").stdout
    assert (
        shop(*words, "-p", "blog").stdout == shop("-p", "blog", *words).stdout == shop(*words, "blog").stdout
    )


def test_the_first_word_may_be_what_follows_the_stack(shop):
    assert shop("stack", "export", "1").stdout == shop("stack", "export", "shop", "1").stdout
    shop("stack", "env", "set", "COLOR=red")
    assert shop("stack", "env", "ls", "-q", "shop").stdout == "COLOR\n"
    assert shop("stack", "env", "ls", "-q", "blog").stdout == ""


@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("service inspect web", "shop_web"),
        ("service inspect blog_web", "blog_web"),
        ("service inspect cache", "cache"),
        ("service inspect -p shop cache", "shop_cache"),
        ("-p blog service inspect web", "blog_web"),
        ("inspect web", "shop_web"),
        ("inspect cache", "cache"),
        ("inspect -p shop cache", "shop_cache"),
    ],
)
def test_a_short_name_means_the_projects_service_unless_it_is_taken(shop, command, name):
    assert shop(*command.split(), *NAME).stdout == f"{name}\n"


def test_short_names_in_other_forms(shop):
    assert shop("service", "scale", "-d", "db=1").stdout.startswith("shop_db scaled")
    assert shop("volume", "inspect", "data", "-f", "{{.Name}}").stdout == "shop_data\n"
    assert "shop_db" in shop("why", "db", code=None).stdout
    for words in (["web"], ["web.1"], ["-p", "shop", shop.web]):
        shop("exec", *words, "true")
        assert shop.played.execs.pop().task == shop.web


def test_compose_shows_the_ports_of_the_routing_mesh(shop):
    assert shop("compose", "port", "web", "80").stdout == "0.0.0.0:8080\n"
    assert shop("compose", "ps", "--format", "{{.Ports}}", "web").stdout == "0.0.0.0:8080->80/tcp\n"


def test_a_domain_is_not_taken_for_a_task(shop):
    assert "shop_web.example" not in shop("why", "web.example.com", code=6).stderr


@pytest.mark.parametrize(
    ("command", "services"),
    [
        ("logs", {"shop_web", "shop_cache", "shop_db"}),
        ("logs web", {"shop_web"}),
        ("logs storefront", {"shop_web"}),
        ("logs twin", {"shop_cache"}),
        ("logs -p blog twin", {"blog_web"}),
        ("logs db", {"shop_db"}),
        ("logs -p blog", {"blog_web", "blog_feed"}),
        ("stack logs", {"shop_web", "shop_cache", "shop_db"}),
        ("stack logs web", {"shop_web"}),
        ("stack logs blog", {"blog_web", "blog_feed"}),
        ("stack logs blog web", {"blog_web"}),
    ],
)
def test_logs(shop, command, services):
    shop(*command.split())
    ids = shop.played.log_requests.pop().services
    assert set(shop("service", "inspect", *ids, *NAME).stdout.split()) == services


def test_the_project_is_named_as_a_deploy_names_it(outside, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("compose.yml").write_text("name: ${STACK}\nservices: {web: {image: '${TAG:?}', broken")
    Path(".env").write_text("STACK=blog")
    assert outside("service", "inspect", "web", *NAME).stdout == "blog_web\n"
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "shop")
    assert outside("service", "inspect", "web", *NAME).stdout == "shop_web\n"


@pytest.mark.parametrize(
    ("command", "code", "message"),
    [
        ("service rm web", 1, "(did you mean shop_web?)"),
        ("volume rm data", 1, "(did you mean shop_data?)"),
        ("volume restore data", 6, "(did you mean shop_data?)"),
        ("stack rm", 2, "name it: pyswarm stack rm shop"),
        ("stack env unset --all", 2, "Missing argument"),
        ("stack git disconnect", 2, "Missing argument"),
        ("-p shop service rm web", 2, "'pyswarm service rm' does not take -p"),
        ("-p shop volume prune -f", 2, "'pyswarm volume prune' does not take -p"),
        ("logs feed", 6, "feed (stack shop has cache, db, web)"),
        ("service scale feed=2", 1, "feed (stack shop has cache, db, web)"),
        ("exec nginx true", 1, "nginx (stack shop has cache, db, web)"),
        ("cp nginx:/etc .", 1, "nginx (stack shop has cache, db, web)"),
        ("cp twin:/etc .", 1, "service shop_cache has no running task"),
        ("exec -p blog storefront true", 1, "storefront (stack blog has feed, web)"),
        ("service rm storefront", 1, "No such service: storefront"),
        ("service ps wbe", 1, "(did you mean web?)"),
        ("service ps -p blog shop_web", 1, "shop_web (stack blog has feed, web)"),
    ],
)
def test_refusals(shop, command, code, message):
    before = shop("service", "ls", "-q").stdout
    assert message in shop(*command.split(), code=code).stderr
    assert shop("service", "ls", "-q").stdout == before


def test_outside_a_project_names_are_needed_in_full(outside):
    assert "Missing argument 'STACK'" in outside("stack", "ps", code=2).stderr
    assert "Missing argument 'STACK...'" in outside("stack", "rm", code=2).stderr
    assert "specify services" in outside("logs", code=2).stderr
    assert "web (did you mean blog_web or shop_web?)" in outside("service", "ps", "web", code=1).stderr
    assert outside("service", "inspect", "cache", *NAME).stdout == "cache\n"


def test_a_container_name_works_outside_its_project_unless_it_is_ambiguous(outside):
    outside("exec", "storefront", "true")
    assert outside.played.execs.pop().task == outside.web
    assert "shop_web" in outside("why", "storefront", code=None).stdout
    assert "shop_web.1" in outside("container", "inspect", "storefront", "-f", "{{.Name}}").stdout
    assert "use one of blog_web, shop_cache" in outside("exec", "twin", "true", code=1).stderr


def test_a_container_name_does_not_hide_the_id_of_another_task(outside):
    short_id = outside.web[:12]
    label = f"pyswarm.container-name={short_id}"
    outside("service", "update", "-d", "--no-resolve-image", "--label-add", label, "cache")
    outside("exec", short_id, "true")
    assert outside.played.execs.pop().task == outside.web


def test_exec_suggests_services_outside_a_project(outside):
    assert "(did you mean blog_web or shop_web?)" in outside("exec", "web", "true", code=1).stderr


@pytest.mark.parametrize(("options", "tty"), [([], True), (["-T"], False)])
def test_exec_on_a_terminal_assumes_it(shop, options, tty):
    main, terminal = pty.openpty()
    command = [sys.executable, "-m", "cli.main", "--run-dir", shop.run_dir, "exec", *options, "web", "sh"]
    try:
        subprocess.run(command, stdin=terminal, stdout=terminal, stderr=terminal, check=True, timeout=120)
    finally:
        os.close(terminal)
        os.close(main)
    assert shop.played.execs.pop().tty is tty
    shop("exec", "web", "sh")
    assert not shop.played.execs.pop().tty


@pytest.mark.parametrize(
    ("line", "offered"),
    [
        ("logs w", ["web"]),
        ("exec d", ["db"]),
        ("service ps c", ["cache"]),
        ("service ps shop_w", ["shop_web"]),
        ("service rm w", []),
        ("volume inspect d", ["data"]),
        ("stack logs w", ["web"]),
        ("stack logs web d", ["db"]),
        ("stack restart blog f", ["feed"]),
        ("stack ps b", ["blog"]),
        ("logs -p blog ", ["feed", "web"]),
        ("-p blog service scale f", ["feed"]),
    ],
)
def test_completion_offers_short_names(shop, line, offered, monkeypatch):
    monkeypatch.setattr("cli.completers.TIMEOUT", DEADLINE)
    *words, incomplete = line.split(" ")
    shell = ShellComplete(cli, {}, "pyswarm", "_PYSWARM_COMPLETE")
    items = shell.get_completions(["--run-dir", str(shop.run_dir), *words], incomplete)
    assert [item.value for item in items] == offered


def test_p_does_not_hide_another_option():
    def walk(command):
        yield command
        if isinstance(command, click.Group):
            context = click.Context(command)
            for name in command.list_commands(context):
                yield from walk(command.get_command(context, name))

    assert [
        command.name for command in walk(cli) if sum("-p" in param.opts for param in command.params) > 1
    ] == []


def test_help_begins_with_the_everyday_commands(capsys):
    assert (run(["--help"]), run([])) == (0, 2)
    full, brief = capsys.readouterr()
    for text in (full, brief):
        heading, *rows = text.split("\n\n")[3].splitlines()
        names = [row.split()[0] for row in rows]
        assert heading == "Everyday Commands:" and "deploy" in names and len(names) <= 8
    assert "unlock-key" in full and "unlock-key" not in brief


@pytest.mark.parametrize(
    ("options", "data", "passed", "warned"),
    [(["-T"], "x", True, False), (["-i"], "x", True, False), ([], "x", False, True), ([], "", False, False)],
)
def test_exec_does_not_drop_input_silently(shop, tmp_path, options, data, passed, warned):
    (dump := tmp_path / "dump.sql").write_text(data)
    command = [sys.executable, "-m", "cli.main", "--run-dir", shop.run_dir, "exec", *options, "web", "psql"]
    with dump.open() as stdin:
        done = subprocess.run(command, stdin=stdin, capture_output=True, text=True, check=True, timeout=120)
    assert (shop.played.execs.pop().stdin, "add -i" in done.stderr) == (passed, warned)


@pytest.mark.parametrize(
    ("directory", "env", "cause"),
    [
        ("博客", "", "cannot derive a project name"),
        ("app", "COMPOSE_PROJECT_NAME=KAST", '"KAST" must consist'),
    ],
)
def test_a_project_without_a_valid_name_says_so(outside, tmp_path, monkeypatch, directory, env, cause):
    (root := tmp_path / directory).mkdir()
    (root / "compose.yml").write_text(FILES["blog"])
    (root / ".env").write_text(env)
    monkeypatch.chdir(root)
    assert cause in outside("stack", "status", code=2).stderr


def volume_parameters(command=cli, words=()):
    """Yield the command line and the parameter for each place where a command takes a volume's name."""
    context = click.Context(command)
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            yield from volume_parameters(command.get_command(context, name), (*words, name))
    for param in command.params:
        is_in_volume_group = words[:1] == ("volume",) and param.name in (
            "ref",
            "refs",
            "volumes",
            "source",
            "target",
        )
        has_volumes = "volume" in getattr(param, "meanings", ()) or "VOLUME" in (param.metavar or "")
        if is_in_volume_group or has_volumes:
            yield words, command, param


def test_every_command_that_reads_a_volume_takes_its_short_name(shop, monkeypatch):
    class Resolved(BaseException):
        pass

    async def stop_after_resolving(client, values):
        raise Resolved(await resolve(client, values))

    for command in ("why", "inspect"):  # these take names of several kinds, and look them up later
        assert "shop_data" in shop(command, "data", code=None).stdout
    resolve, checked = app._resolve_arguments, set()
    monkeypatch.setattr(app, "_resolve_arguments", stop_after_resolving)
    for words, command, param in volume_parameters():
        if words in (("stack", "restore"), ("stack", "copy")):  # the leader looks these up in the stack
            continue
        # The others name a new volume, one of Docker's, or one whose data they delete.
        if words in (("volume", "create"), ("volume", "purge"), ("migrate",), ("why",)) or getattr(
            param, "deletes", False
        ):
            continue
        arguments = [
            p for p in command.params if isinstance(p, click.Argument) and (p.required or p is param)
        ]
        option = [param.opts[0], "data"] if isinstance(param, click.Option) else []
        with pytest.raises(Resolved) as raised:
            shop(*words, *option, *("data" if argument is param else "x" for argument in arguments))
        assert raised.value.args[0][param.name] in ("shop_data", ("shop_data",)), words
        checked.add(" ".join(words))
    assert {"volume extract", "volume restore", "volume backup", "database load"} <= checked
