"""Puts a marked value into every place that takes one, and searches every output for it, as each role.

The places are checked against the Compose schema, the specs and the requests, and the outputs against the access table
and the CLI's commands. So a new one fails a test here until it is covered."""

import json
import re
from collections import defaultdict
from dataclasses import replace
from itertools import product

import click
import pytest
import pytest_asyncio

from cli.main import cli
from compose.errors import ComposeErrors
from compose.plan import StackState, plan_stack, render_json
from deployer.loading import load
from pyswarm import api, specs
from pyswarm.api import methods
from pyswarm.errors import Invalid
from pyswarm.objects import INTERNAL_KINDS, KINDS, GitSettings, Service
from pyswarm.plumbing.message import Message
from pyswarm.restic.repository import Repository, run_once
from pyswarm.rules.secrets import values
from pyswarm.transport.wire import fields_of
from tests.lane import free_port
from tests.unit.access import commands, compose_files, table
from tests.unit.access.cluster import NODE, preview_deploy
from tests.unit.access.requests import CALLERS, Engine, Rpc, Web, attempt, filled
from tests.unit.access.valued_cluster import (
    CREDENTIALS,
    SECRETS,
    SETTING,
    SOURCES,
    VALUES,
    ValuedCluster,
    list_texts,
)
from tests.unit.answers import COMMANDS

pytestmark = pytest.mark.needs("git")
in_cluster = pytest.mark.asyncio(loop_scope="module")

OPERATORS = ("owner", "operator", "admin")
USAGE_ERROR = 2
PLANS = ("deploy --dry-run", "stack plan", "stack diff", "stack rollback --dry-run")


def allow(places, users, outputs):
    return product(map(str.strip, outputs.split(",")), users, places)


API_SHOWS = {
    # Clients edit and compare specs, and Docker's API keeps its meaning.
    *allow(
        VALUES,
        OPERATORS,
        """Control.List, Control.Get, Control.Update, Control.Events, Control.RollbackStack, Control.GetRevision,
        task.top, volume.ls, image.history, GET /services, GET /services/shop_web, GET /tasks, GET /tasks/$task,
        GET /networks, GET /networks/, GET /networks/shop_net, GET /secrets, GET /secrets/$secret, GET /configs,
        GET /configs/$config, GET /volumes, GET /volumes/shop_spare, GET /containers/json, GET /containers/$task/json,
        GET /containers/$task/top, GET /images/web/json, GET /images/web/history""",
    ),
    # The user asks: for stored variables, an object's details, the files to edit, or a diff's values.
    *allow(
        VALUES,
        OPERATORS,
        """Control.Variables, GET /api/stacks/shop/variables/STORED, GET /api/objects/secret/$secret,
        GET /api/objects/service/$service, GET /api/objects/task/$task, GET /api/stacks/shop/files,
        GET /api/stacks/shop/revisions/2/diff?reveal=true""",
    ),
    # The web UI's lists have labels and host names.
    *allow(SOURCES, OPERATORS, "WS /api/state"),
    # An operator could read the same in the container.
    *allow(
        VALUES | SECRETS,
        OPERATORS,
        """Control.Logs, GET /services/shop_web/logs?stdout=1, GET /tasks/$task/logs?stdout=1, GET /api/logs,
        GET /containers/$task/logs?stdout=1, GET /api/logs/file, WS /api/logs/follow?of=shop_web,
        GET /api/logs?find=/./""",
    ),
    # `stack export --secrets`.
    *allow(SECRETS, ["admin"], "Control.GetRevision"),
    # Every node serves every domain, with its headers.
    *allow(SOURCES, ["worker"], "Dispatcher.WatchAssignments"),
}
CLI_SHOWS = {
    # Their purpose is to show a spec, a process or an image, as in Docker. The lists have labels and commands.
    *allow(
        VALUES,
        OPERATORS,
        """inspect, service inspect, task inspect, container inspect, network inspect, volume inspect, secret inspect,
        config inspect, image inspect, image history, container top, compose top, stack export,
        ps, compose ps, network ls, volume ls, compose volumes, secret ls, config ls""",
    ),
    # The user asks.
    *allow(
        VALUES,
        OPERATORS,
        """deploy --dry-run --reveal, stack plan --reveal, stack diff --reveal, stack rollback --dry-run --reveal,
        stack env ls --reveal""",
    ),
    # An operator could read the same in the container.
    *allow(VALUES | SECRETS, OPERATORS, "logs, stack logs, compose logs"),
    # They print the user's own files and shell variables, and nothing that the cluster stores.
    *allow(
        VALUES - {"stored", "generated"}, (*CALLERS, "deployer"), "stack config, compose config, stack import"
    ),
}
"""Where a marked value may appear, and must. No output has a credential."""

SETTINGS = """
    blkio_config.device_read_bps.path blkio_config.device_read_iops.path blkio_config.device_write_bps.path
    blkio_config.device_write_iops.path blkio_config.weight_device.path cgroup_parent container_name cpuset
    deploy.placement.preferences.spread device_cgroup_rules devices devices.source devices.target dns dns_opt dns_search
    gpus.capabilities gpus.device_ids gpus.driver group_add image platform ports.app_protocol ports.name pre_start.image
    runtime security_opt tmpfs volumes volumes.consistency volumes.target volumes.volume.subpath x-pyswarm.domains
    x-pyswarm.domains.host x-pyswarm.domains.path x-pyswarm.domains.sign_in x-pyswarm.domains.take_from
"""
"""The Compose attributes that plans show: they name or address something."""

WITHOUT_VALUES = """
    accepted_risks action after allow alphabet backup_group basic_auth build_node built_images cause code commit
    commit_author compose_files copy_to csr definition directory domain edited ended env_files excluded external_addrs
    files format generated generated_variables git_attempt git_given goal hold_task host id idempotency_key issuer key
    kind manifest message name names node node_id node_ids nodes older_files only original originals path paused point
    previews profiles recipe_variables ref rehearsed_images release_task resolve_image restored_services role root route
    scratch secret
    secret_variables service services sign_in skipped_steps snapshot source source_stack stack stacks state
    stored_variables task tasks tls to topics trigger unbuilt_images unset user variable_files verb volume volumes
    working_dir build_sources
"""
"""The names of the requests' text fields that hold no value."""
UNMARKED = {
    "pyswarm writes it": "Argument.value Part.text Reason.text Reason.next_steps Release.build_log Release.git_notes "
    "Release.git_warnings ServiceSpec.asked Mount.bundle PlanBasis.revision PlanBasis.variables PlanBasis.generations",
    "it only passes through to or from a node": "BundleChunk.data ExecInputMessage.data NodeCommand.data "
    "LogSearch.level LogSearch.pattern",
    "the leader takes only the labels that say where kept data is from": "ReplacementRequest.labels",
    "`mill` has one, which its git job sends": "ServiceSpec.pre_deploy ServiceSpec.scrub",
    "viewers read labels that no variable went into": "NodeSpec.labels ClusterSpec.labels",
    "this cluster cannot take it; test_values.py has its rule": "AcmeSettings.directory ExternalCA.url "
    "ClusterSpec.ui_key ContainerSpec.storage_opt DeviceRequest.options Route.open_paths",
}
"""The fields that hold values but get no marked one here, with the reason."""

FURTHER_ROWS = (
    *(Rpc("", "Control.List", api.ListRequest(kind=kind)) for kind in KINDS if kind not in INTERNAL_KINDS),
    Rpc("", "Control.Get", api.GetRequest(kind="cluster", ref="")),
    Rpc("", "Control.Events", api.EventsRequest(snapshot=True)),
    Rpc("", "Control.Events", api.EventsRequest(snapshot=True, brief=True)),
    Rpc("", "Control.Events", api.EventsRequest(after=1, since=1, marked=True, records=True)),
    Rpc("", "Control.Events", api.EventsRequest(after=1, since=1, marked=True, records=True, batches=True)),
    Rpc("", "Control.Logs", api.LogsRequest(batches=True)),
    Rpc("", "Control.Failures", api.FailuresRequest()),
    Rpc("", "Control.Revisions", api.RevisionsRequest(stack="")),
    Rpc("", "Control.GetReleaseLog", api.ReleaseLogRequest(stack="mill")),
    Rpc(
        "",
        "Control.SetUpBackups",
        api.SetUpBackupsRequest(to="/b", secret_data=b"RESTIC_PASSWORD=marked-backup"),
    ),
    Rpc("", "Control.SetUpDns", api.SetUpDnsRequest(secret_data=b"marked-dns")),
    Rpc(
        "", "Control.SetUpSso", api.SetUpSsoRequest(settings=specs.SsoSettings(), client_secret="marked-sso")
    ),
    Rpc("", "Control.BeginSso", api.SsoRequest(browser_secret="marked-password-" * 3)),
    Rpc("", "Control.SignIn", api.SignInRequest(name="ann", password="marked-password")),
    Rpc(
        "",
        "Control.SetPassword",
        api.SetPasswordRequest(password="marked-password", current="marked-password"),
    ),
    Rpc(
        "",
        "Control.GitWebhook",
        api.GitWebhookRequest(stack="mill", token="marked-git", signature="marked-git", body=b"marked-git"),
    ),
    Rpc("", "Control.RotateCA", api.RotateCARequest(cert="marked-password", key="marked-password")),
    Rpc("", "Control.StackKey", api.StackKeyRequest(stack="shop", wrapped_key="marked-password")),
    Rpc(
        "",
        "Control.Exec",
        api.ExecInputMessage(
            start=api.ExecStart(task="$task", argv=("app", "marked-password"), env=("A=marked-password",))
        ),
    ),
    Rpc(
        "",
        "Control.List",
        api.ListRequest(kind="service", filters=(api.Filter(key="label", value="marked-password"),)),
    ),
    Rpc(
        "",
        "Control.ConnectGit",
        replace(table.GIT, settings=GitSettings(url="http://ann:marked-git@$outside/app.git")),
    ),
    Rpc("", "Control.ConnectGit", replace(table.GIT, inputs=api.GitInputs(variables={"A": "marked-stored"}))),
    Rpc(
        "",
        "Control.Deploy",
        replace(
            preview_deploy("shop", "login"),
            release=api.Release(local_values=(api.LocalValue(name="A", value=b"marked-stored2"),)),
        ),
    ),
    Rpc(
        "",
        "Control.Command",
        api.NodeCommand(node=NODE, verb="image.login", args='{"password": "marked-registry"}', eof=True),
    ),
    Engine("", "POST /auth", {"username": "a", "password": "marked-registry", "serveraddress": "$outside"}),
    Web("", "GET /api/objects/service/$service"),
    Web("", "GET /api/objects/task/$task"),
    Web("", "GET /api/stacks/mill/release-log"),
    Web("", "GET /api/stacks/shop/revisions/2/diff?reveal=true"),
    Web("", "GET /api/stacks/shop/variables/STORED"),
)
"""Further arguments for the table's methods, and requests with credentials that end in an error."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    with pytest.MonkeyPatch.context() as monkeypatch:
        async with ValuedCluster(tmp_path_factory.mktemp("v"), monkeypatch) as running:
            yield running


class Search:
    """Collects the marked values in outputs, and compares them with a list of where they may appear."""

    def __init__(self, cluster, allowed):
        self._cluster, self._allowed = cluster, allowed
        self._leaks, self._shown = defaultdict(set), defaultdict(set)

    def read(self, output, user, text):
        needs_settings = user in (*OPERATORS, "worker") and output not in PLANS
        for place in self._cluster.find_places(text) - ({SETTING} if needs_settings else set()):
            if (output, user, place) in self._allowed:
                self._shown[output].add(place)
            else:
                self._leaks[output, user].add(place)

    def check_hidden(self):
        leaks = [f"{output}: {user} read {sorted(places)}" for (output, user), places in self._leaks.items()]
        assert not leaks, "\n".join(leaks)

    def check_shown(self):
        """Prove that the search finds values, and that no exception is listed without need."""
        assert self._shown.keys() == {output for output, _, _ in self._allowed}
        assert set().union(*self._shown.values()) == VALUES | SECRETS


@in_cluster
async def test_rpcs_node_commands_and_routes(cluster):
    search = Search(cluster, API_SHOWS)
    for row in (*table.RPCS, *table.VERBS, *table.ENGINE, *table.WEB, *FURTHER_ROWS):
        sent = replace(row, waits=True) if row.name == "WS /api/backups/new" else row  # `shop` has backups
        deployers = () if row is table.INTERPOLATED else ("deployer",)
        for user in "viewer", *deployers, *(user for user in CALLERS[1:] if user not in row.refused):
            _, text, _ = await attempt(cluster, sent, cluster.callers[user])
            search.read(row.name, user, text)
    search.check_hidden()
    search.check_shown()


def find_command(line):
    """Return the command that a line runs, and its name."""
    command, words = cli, []
    for word in line.split():
        if not isinstance(command, click.Group):
            break
        command = command.get_command(click.Context(command), word)
        words.append(word)
    return command, " ".join(words)


def list_forms(line):
    """Yield a command line in each of its output formats, with nothing truncated."""
    command, name = find_command(line)
    options = {option for param in command.params for option in param.opts}
    start = f"{name} --no-trunc" if "--no-trunc" in options else name
    for form in "", "--format json", "--json", "--pretty":
        if not form or form.split()[0] in options:
            yield f"{start} {form}{line.removeprefix(name)}"


@in_cluster
@pytest.mark.parametrize(
    # A command can only print what the user's RPCs return, which are searched for every role above.
    "user",
    [
        "admin",
        *(
            pytest.param(user, marks=pytest.mark.extended)
            for user in ("viewer", "deployer", "owner", "operator")
        ),
    ],
)
async def test_commands(cluster, user):
    search = Search(cluster, CLI_SHOWS)
    for line in commands.LINES:
        output = " ".join((find_command(line)[1], *re.findall("--dry-run|--reveal", line)))
        for form in list_forms(filled(line, cluster.values)):
            await cluster.restore()
            result = await cluster.run(user, form, "marked-password, and long")
            search.read(output, user, result.stdout + result.stderr)
            assert result.exit_code != USAGE_ERROR, result.stderr
    search.check_hidden()
    if user == "admin":
        search.check_shown()


@in_cluster
async def test_what_the_cluster_reports_by_itself(cluster):
    """Runs after the searches above, so that the log covers their requests too."""
    (notification,) = (message for message in cluster.inbox.messages if "mill" in message["title"])
    assert "got COLOUR=***" in notification["message"]
    assert any("mill" in line for line in cluster.log)
    texts = [message[part] for message in cluster.inbox.messages for part in ("title", "message")]
    assert [
        text for text in (*texts, *cluster.log, *cluster.outputs) if cluster.find_places(text) - {SETTING}
    ] == []


def test_every_command_is_run_or_has_a_reason():
    excused = (name for names in commands.NOT_RUN.values() for name in names.split(", "))
    covered = {find_command(line)[0].callback for line in (*commands.LINES, *excused)}
    assert [name for name, command in COMMANDS.items() if command.callback not in covered] == []


def list_value_fields(cls, enclosing=()):
    """Yield the fields of a request or spec that may hold a value."""
    for field in fields_of(cls):
        if issubclass(field.item, Message):
            if field.item not in enclosing:
                yield from list_value_fields(field.item, (*enclosing, cls))
        elif field.item not in (str, bytes):
            continue
        elif cls.__module__ == specs.__name__:
            if not values.is_shown_in_plans(cls, field.name):
                yield f"{cls.__name__}.{field.name}"
        elif field.name not in WITHOUT_VALUES.split():
            yield f"{cls.__name__}.{field.name}"


@in_cluster
async def test_every_field_that_holds_a_value_gets_a_marked_one(cluster):
    sent = (*cluster.requests, *(row.request for row in FURTHER_ROWS if isinstance(row, Rpc)))
    texts = {text for request in sent for text in list_texts(request)}
    marked = {f"{cls.__name__}.{name}" for cls, name, text in texts if cluster.find_places(text) - {SETTING}}
    requests = {method.request for method in methods.METHOD.values() if method.service == "Control"}
    fields = {field for request in requests for field in list_value_fields(request)}
    assert fields - marked == set(" ".join(UNMARKED.values()).split())
    places = {place for _, _, text in texts for place in cluster.find_places(text)}
    assert places == {*VALUES, *SECRETS, *CREDENTIALS, SETTING} - {"buildsecret"}  # only a build gets that


def test_no_compose_attribute_gets_a_variable_into_an_error_and_only_settings_into_a_plan(tmp_path):
    def load_specs(file, value):
        (tmp_path / "compose.yml").write_text(json.dumps(file, indent=1))
        return load(tmp_path, project_name="shop", environ={"A": value}).specs

    running = StackState(services=(Service(id="a", spec=load_specs(compose_files.BASE, "").services[0]),))
    problems, planned = [], set()
    for attribute, file in compose_files.list_files():
        for value in "marked", "/marked/path", "{{marked}}", "a marked:b,marked=c":
            try:
                stack = load_specs(file, value)
            except ComposeErrors as errors:
                problems.append(errors.pretty())
                continue
            problems += map(str, (*stack.warnings, *stack.advice))
            if "marked" in render_json(plan_stack(stack, running, True)).lower():
                planned.add(attribute.removeprefix("services."))
    assert [text for text in problems if "marked" in text.lower().replace(str(tmp_path), "")] == []
    assert sorted(planned) == SETTINGS.split()


@pytest.mark.needs("restic")
@pytest.mark.parametrize("password", ["marked/a", "marked#a", "marked%", "marked"])
async def test_restics_errors_have_no_password_of_a_destination(password):
    """They end up in statuses and notifications."""
    repository = Repository(
        to=f"rest:http://ann:{password}@127.0.0.1:{free_port()}/", secret="RESTIC_PASSWORD=a"
    )
    with pytest.raises(Invalid) as caught:
        await run_once(repository, "cat", "config")
    assert "marked" not in str(caught.value)
