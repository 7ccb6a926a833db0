"""The values of `x-pyswarm.generate`: made once, kept, and hidden."""

import asyncio
import json
import re
from dataclasses import replace
from random import Random

import pytest

from compose.deployment import request_of
from compose.errors import ComposeErrors
from deployer.deployment import Deployment, Options, deploy
from deployer.loading import load
from pyswarm.api import GenerateVariablesRequest, SaveUserRequest, VariableRecipe
from pyswarm.client import Client
from pyswarm.errors import Invalid
from pyswarm.objects import Cluster, Grant, Secret, StackVariables
from pyswarm.rules.stacks.generated_values import PLACEHOLDER, make_value
from pyswarm.transport.rpc import Peer
from tests import sops_files
from tests.unit.leader_parts import call
from tests.unit.service_data import POSTGRES_16, report_content
from tests.unit.stack_releases import NODES, running, service, specs, write
from tests.unit.web_client import web_client_over

DEPLOY = ("stack", "deploy")
USES = {"environment": ["KEY=${KEY:?}"]}


def write_app(project, generate=("KEY",), others=None, **web) -> None:
    write(
        project,
        {"web": service(**(web or USES)), **(others or {})},
        name="shop",
        volumes={"data": {}},
        secrets={name: {"environment": "KEY"} for name in web.get("secrets", ())},
        configs={"site": {"content": "key ${KEY:-}"}},
        **{"x-pyswarm": {"generate": generate}},
    )


def stored(manager) -> str:
    return manager("stack", "env", "ls", "shop", "--reveal", "--format", "{{.Value}}").stdout.strip()


def deployed(manager) -> str:
    return specs(manager)["shop_web"].task.container.env[0].removeprefix("KEY=")


def with_client(manager, work):
    async def run():
        async with Client(f"unix:{manager.run_dir}/pyswarm.sock") as client:
            return await work(client)

    return asyncio.run(run())


@pytest.mark.parametrize(
    ("alphabet", "pattern"),
    [
        ("alphanumeric", r"[A-Za-z0-9]{8}"),
        ("lowercase", r"[a-z]{8}"),
        ("hex", r"[0-9a-f]{8}"),
        ("symbols", r"(?=.*[a-z])(?=.*[A-Z])(?=.*\d)(?=.*[-_.])\w[\w.-]{7}"),
        ("base64", r"[\w+/]{11}="),
    ],
)
def test_alphabets(alphabet, pattern):
    assert all(re.fullmatch(pattern, make_value(8, alphabet, Random(seed))) for seed in range(50))


@pytest.mark.parametrize(
    "generate",
    [
        "KEY",
        *([entry] for entry in ("${KEY}", "A=1", "", "HOME", 1, None, {}, [])),
        *([{"name": "KEY", **keys}] for keys in ({"length": 7}, {"alphabet": "x"}, {"size": 9})),
        ["KEY", {"name": "KEY", "length": 9}],
        ["KEY"] * 201,
    ],
)
def test_a_bad_entry_is_reported_with_its_line(project, generate):
    write_app(project, generate)
    with pytest.raises(ComposeErrors, match=r"compose.yml:\d+:\d+: x-pyswarm.generate"):
        load(project)


def test_override_and_included_files_add_their_variables(project):
    write(project, {"web": service(**USES)}, include=["db.yml"])
    (project / "compose.override.yml").write_text("x-pyswarm: {generate: [KEY]}")
    (project / "db.yml").write_text(
        "x-pyswarm: {generate: [DB]}\nservices: {db: {image: a, command: '${DB:?}'}}"
    )
    assert load(project).project.ungenerated == ["DB", "KEY"]


def test_a_plan_stores_nothing_and_a_deploy_fills_a_secret(swarm, project):
    write_app(project, [{"name": "KEY", "length": 64, "alphabet": "hex"}], secrets=["key"])
    for command in (("stack", "plan"), ("stack", "plan", "--build"), (*DEPLOY, "--dry-run")):
        assert "generates and stores KEY" in swarm(*command).stderr
    assert not stored(swarm)
    swarm(*DEPLOY)
    [secret] = swarm.objects(lambda view: list(view.all(Secret)))
    assert re.fullmatch("[0-9a-f]{64}", stored(swarm))
    assert swarm.parts.factory.content(secret).decode() == stored(swarm)
    assert "is up to date (revision 1)" in swarm(*DEPLOY).output


def test_a_value_outlasts_a_failed_first_deploy_a_rollback_a_removal_and_its_leader(swarm, project, tmp_path):
    write_app(project, environment=["KEY", "CRASH=1"], restart="no")
    output = swarm(*DEPLOY, "--atomic", code=1).output
    value = stored(swarm)
    assert len(value) == 32 and value not in output
    for version in (1, 2):
        write_app(project, [{"name": "KEY", "length": 10 * version}], version=version, **USES)
        swarm(*DEPLOY)
    swarm("stack", "rollback", "shop")
    assert deployed(swarm) == value
    swarm("stack", "rm", "-d", "shop")
    record = swarm.objects(lambda view: view.get(StackVariables, "shop"))
    with running(tmp_path / "new", Cluster(id="c" * 25), *NODES, record) as restored:
        restored(*DEPLOY, "--accept", "variables-inherited")
        assert deployed(restored) == value


def test_simultaneous_first_deploys_get_the_same_value(swarm, project):
    write_app(project, volumes=["data:/data"], **USES)

    async def race(client):
        first, second, late = [await Deployment.prepare(client, load(project)) for _ in range(3)]
        await asyncio.gather(first.generate(), second.generate())
        await first.submit()
        await late.generate()
        return {deployment.stack.specs.services[0].task.container.env for deployment in (first, second, late)}

    assert with_client(swarm, race) == {(f"KEY={stored(swarm)}",)}


@pytest.mark.parametrize("use", [USES, {"secrets": ["key"]}, {"configs": ["site"]}, {"env_file": ".env"}])
def test_no_value_is_made_silently_for_an_existing_database(swarm, project, use):
    (project / ".env").write_text("KEY=\n")
    write_app(project, [], volumes=["data:/data"])
    swarm(*DEPLOY)
    report_content(swarm, "shop_web", "/data", POSTGRES_16)
    write_app(project, volumes=["data:/data"], **use)
    error = swarm(*DEPLOY, code=1).stderr
    assert "volume shop_data may hold data" in error and not stored(swarm)
    assert "generates and stores" not in error
    swarm(*re.findall("`pyswarm (.*?)`", error)[-1].split())
    swarm(*DEPLOY)


def test_another_services_volume_is_no_obstacle_and_a_bind_gets_a_warning(swarm, project):
    others = {"db": service(volumes=["data:/data"])}
    write_app(project, [], others, version=1)
    swarm(*DEPLOY)
    write_app(project, others=others, volumes=["/srv:/files"], **USES)
    assert "if /files of shop_web has data" in swarm(*DEPLOY).stderr


@pytest.mark.parametrize("use", [USES, {"secrets": ["key"]}])
@pytest.mark.parametrize("in_shell", [False, True])
def test_a_local_value_that_goes_missing_is_not_replaced(swarm, project, monkeypatch, use, in_shell):
    write_app(project, **use)
    for value, code in (("mine", 0), ("", 1)):
        if in_shell:
            monkeypatch.setenv("KEY", value)
        else:
            (project / ".env").write_text(f"KEY={value}")
        output = swarm(*DEPLOY, code=code).stderr
    assert "it had one in revision 1" in output and not stored(swarm)


def test_an_encrypted_value_counts_as_a_local_one(swarm, project):
    key = swarm("stack", "key", "shop").stdout.strip()
    (project / ".env").write_text(sops_files.encrypted_to(key, "app.env"))
    write_app(project, ["KEY", "PASSWORD"], environment=["KEY=$KEY/$PASSWORD"])
    swarm(*DEPLOY)
    assert deployed(swarm) == f"{stored(swarm)}/opensesame"
    (project / ".env").unlink()
    assert "it had one in revision 1" in swarm(*DEPLOY, code=1).stderr


def test_a_deploy_does_not_blank_the_value_of_a_missing_encrypted_file(swarm, project):
    key = swarm("stack", "key", "shop").stdout.strip()
    (project / ".env").write_text(sops_files.encrypted_to(key, "app.env"))
    write_app(project, environment=["KEY=$KEY/$PASSWORD"])
    swarm(*DEPLOY)
    (project / ".env").unlink()
    assert "would blank PASSWORD, which" in swarm(*DEPLOY, code=1).stderr


def test_a_file_with_a_warning_gets_its_values(swarm, project):
    write_app(project, environment=["KEY=$KEY", "OPTIONAL=$NOT_SET"])
    for _ in range(2):
        assert "NOT_SET" in swarm(*DEPLOY).stderr
        assert deployed(swarm) == stored(swarm)


def test_an_empty_value_counts_as_none(swarm, project, monkeypatch):
    write_app(project)
    monkeypatch.setenv("KEY", "")
    (project / ".env").write_text("KEY=\n")
    values = set()
    for flags in ((), ("--env-file", ".env")):
        note = swarm("stack", "env", "set", "shop", "--env-file", ".env").stderr
        assert ("KEY keeps its value" in note) == bool(values)
        assert "override" not in swarm(*DEPLOY, *flags).stderr
        values |= {stored(swarm), deployed(swarm)}
    assert [len(value) for value in values] == [32]


def test_no_output_shows_a_value_even_after_its_rotation(swarm, project, caplog, monkeypatch):
    values, output = [], ""
    for version in (1, 2):
        swarm("stack", "env", "unset", "shop", "--all")
        output += swarm("stack", "env", "generate", "shop", "KEY", "--length", "200").output
        values.append(stored(swarm))
        write_app(project, command=f"run{version} $KEY", configs=["site"], **USES)
        for command in ("plan", "plan --format json", "deploy"):
            output += swarm("stack", *command.split()).output
    for command in ("history shop", "diff shop 1 2", "rollback --dry-run shop", "export shop -o out"):
        output += swarm("stack", *command.split()).output
    exported = (project / "out/variables.sh").read_text()
    write_app(project, ports=["$KEY"], stop_grace_period="$KEY")
    output += swarm(*DEPLOY, code=1).output
    write_app(project, [], version=3)
    output += swarm("stack", "plan").output + exported + caplog.text
    assert PLACEHOLDER in output and not any(value[:12] in output for value in values)

    monkeypatch.setenv("KEY", exported.strip().partition("=")[2])
    swarm(*DEPLOY, "./out")
    assert deployed(swarm) == values[1]


def test_a_placeholder_is_never_deployed(swarm, project):
    write_app(project)
    for command in ("up -d", "create", "run web"):
        assert "only a placeholder" in swarm("compose", *command.split(), code=1).stderr
    stack = load(project)
    with pytest.raises(Invalid, match="only a placeholder"):
        with_client(swarm, lambda client: client.deploy(request_of(stack.specs)))
    edited = replace(stack, specs=replace(stack.specs, external_configs=("other",)))
    with pytest.raises(Invalid, match="changed after loading"):
        with_client(swarm, lambda client: deploy(client, edited, Options(wait=False)))
    assert not specs(swarm) and not stored(swarm)


def test_an_operators_generated_value_has_only_that_operators_rights(swarm, project):
    user = SaveUserRequest(name="ann", grants=(Grant(role="operator", stack="shop"),), create=True)
    ann = Peer("user", call(swarm, swarm.control.save_user(user, Peer("admin"))).id)
    recipes = (VariableRecipe(name="KEY", length=8, alphabet="hex"),)
    call(
        swarm, swarm.control.generate_variables(GenerateVariablesRequest(stack="shop", recipes=recipes), ann)
    )
    write_app(project, [], volumes=["/srv${KEY:+/..}:/host"])
    assert "rights of ann" in swarm(*DEPLOY, code=5).stderr


async def test_the_web_ui_generates_a_value_instead_of_asking_for_it(tmp_path):
    text = json.dumps({"services": {"web": service(**USES)}, "x-pyswarm": {"generate": ["KEY"]}})
    body = {"stack": "shop", "files": {"compose.yml": text}}
    async with web_client_over(tmp_path) as ui:
        assert not (await ui("POST", "/api/compose/plan", body))["missing_variables"]
        assert "KEY" not in str(await ui("GET", "/api/stacks/shop/variables"))
        await ui("POST", "/api/compose/deploy", body)
        assert len((await ui("GET", "/api/stacks/shop/variables/KEY"))["value"]) == 32


def test_a_note_says_that_a_local_value_is_not_stored(swarm, project):
    write_app(project)
    (project / ".env").write_text("KEY=changeme")
    assert "neither generated nor stored: KEY" in swarm("stack", "plan").stderr
    swarm("stack", "env", "generate", "shop", "KEY")
    assert "neither generated" not in swarm("stack", "plan").stderr


def test_an_exports_placeholder_for_a_secret_is_no_override(swarm, project, monkeypatch):
    write(project, {"web": service(secrets=["key"])}, name="shop", secrets={"key": {"environment": "KEY"}})
    swarm("stack", "env", "generate", "shop", "KEY")
    swarm(*DEPLOY)
    swarm("stack", "export", "shop", "-o", "out")
    monkeypatch.setenv("KEY", (project / "out/variables.sh").read_text().strip().partition("=")[2])
    assert "override stored" not in swarm(*DEPLOY, "./out").stderr
