"""What the leader makes of a stack's temporary copy, and how that ends. tests/e2e fills one with real data."""

import asyncio
import subprocess
from dataclasses import replace

import pytest

from compose import dotenv
from manager.notifications.watcher import _report_deploys
from pyswarm.api import ALL_RISKS, CopyStackRequest, PlanRefreshRequest, ReplacementRequest
from pyswarm.errors import Conflict, NotFound
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Channel, Config, Meta, NodeState, Secret, Volume
from pyswarm.operations.copies import temporary
from pyswarm.rules.stacks.generated_values import list_texts
from tests.unit.previews import cleaning, deploy_preview, running_with_domains, write_shop
from tests.unit.restore_points import ask, mark_stored, run
from tests.unit.service_data import DATA, POSTGRES_16, postgres, report_content
from tests.unit.stack_releases import NODES, service, specs, write

DOTENV = """DB_USER=shopper
DB_PASSWORD=pw-of-production
DATABASE_URL=postgres://shopper:pw-of-production@db:5432/shopper
NODE_ENV=production
PAYMENT_KEY=live-payment-key
SIGNING_KEY=0123456789abcdef0123456789abcdef
MAILER=mail.example.com
"""


@pytest.fixture
def swarm(tmp_path):
    with running_with_domains(tmp_path / "run") as swarm:
        (down,) = (node for node in NODES if node.status.state == NodeState.DOWN)
        swarm("node", "rm", "--force", down.id)  # a removal would wait for it
        yield swarm


def deploy(swarm):
    run(swarm, "deploy -d --yes")
    swarm.wait_for(lambda view: view.revisions("shop")[-1].state == "succeeded" or None)


@pytest.fixture
def shop(swarm, project):
    (project / ".env").write_text(DOTENV)
    (project / "token").write_text("token-of-production\n")
    (project / "settings.ini").write_text("key = config-of-production\n")
    web = service(
        env_file=".env",
        environment={
            "SIGN": "${SIGNING_KEY:?}",
            "MAIL": "${MAILER:-sink}",
            "SESSION": "$SESSION",
            "A": "as-written",
        },
        command="serve --key=${PAYMENT_KEY} --mode=app-${NODE_ENV}",
        hostname="${PAYMENT_KEY}",
        extra_hosts=["${MAILER}=10.0.0.5", "files=10.0.0.6"],
        ports=["8000:80"],
        volumes=["uploads:/uploads", "/srv/files:/files", "/etc/localtime:/etc/localtime:ro"],
        secrets=["token"],
        configs=["settings"],
        depends_on=["db"],
    )
    db = postgres(16) | {"environment": {"POSTGRES_USER": "$DB_USER", "POSTGRES_PASSWORD": "$DB_PASSWORD"}}
    top = {
        "volumes": {"data": {"name": "shopdata"}, "uploads": {}},
        "secrets": {"token": {"file": "token"}},
        "configs": {"settings": {"file": "settings.ini"}},
        "x-pyswarm": {"generate": ["SESSION"]},
    }
    write(project, {"web": web, "db": db, "agent": service(privileged=True)}, name="shop", **top)
    deploy(swarm)
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    return swarm


def copy(swarm, action="create", **fields):
    request = CopyStackRequest(stack="probe", original="shop", action=action)
    return ask(swarm, lambda client: client.copy_stack(replace(request, **fields)))


def read_env(swarm, name):
    return dict(entry.split("=", 1) for entry in specs(swarm)[name].task.container.env)


def read_files(swarm):
    files = swarm.objects(lambda view: [f for k in (Secret, Config) for f in view.stack("probe").members(k)])
    return set(map(swarm.parts.factory.content, files))


def test_a_copy_is_not_announced_as_a_live_preview(shop):
    shop("notification", "add", "--stack", "shop", "team", "json://localhost:9/")
    copy(shop)
    shop.wait_for(lambda view: view.revisions("probe")[-1].state == "succeeded" or None)
    shop._call(_report_deploys)
    assert not shop.objects(lambda view: next(view.all(Channel)).outbox)


def test_a_copy_has_settings_and_passwords_of_its_own_but_no_value_of_the_original(shop):
    plan = copy(shop)
    web, db, session = (
        read_env(shop, "probe_web"),
        read_env(shop, "probe_db"),
        read_env(shop, "shop_web")["SESSION"],
    )
    assert web["DATABASE_URL"] == f"postgres://shopper:{db['POSTGRES_PASSWORD']}@db:5432/shopper"
    assert (web["NODE_ENV"], web["A"], db["POSTGRES_USER"]) == ("production", "as-written", "shopper")
    assert (web["PAYMENT_KEY"], web["MAIL"]) == ("", "sink")
    assert len(bytes.fromhex(web["SIGN"])) == 16 and len(web["SESSION"]) == len(session)
    assert specs(shop)["probe_web"].task.container.args == ("serve", "--key=", "--mode=app-production")
    assert specs(shop)["probe_web"].task.container.hosts == ("10.0.0.6 files",)
    files = read_files(shop)
    own = [spec for spec in specs(shop).values() if stack_of(spec) == "probe"]
    text = str([*list_texts(own), *files])
    assert len(files) == 2
    assert not [value for value in ("of-production", "live-payment", "0123456789", session) if value in text]
    assert {"DB_PASSWORD", "MAILER", "PAYMENT_KEY", "SESSION", "SIGNING_KEY"} <= set(plan.withheld_variables)
    assert plan.withheld_files == ("config shop_settings", "secret shop_token")


def test_an_app_starts_on_what_its_copy_gets_from_an_env_file(swarm, project):
    kept = {
        "TZ": "Europe/Berlin",
        "DJANGO_SETTINGS_MODULE": "site.settings.live",
        "DB_CONNECTION": "pgsql",
        "REQUIRE_PASSWORD": "true",
        "POSTGRES_PASSWORD": "postgresql",
        "DATABASE_URL": "postgresql://db:5432",
    }
    renewed = {"SECRET_KEY": "signs-sessions", "APP_KEY": "base64:bWFkZSB1cA==", "ADMIN_PIN": "4711"}
    (project / ".env").write_text(dotenv.render(kept | renewed))
    write(project, {"web": service(env_file=".env"), "db": service()}, name="shop")
    deploy(swarm)
    assert set(copy(swarm).withheld_variables) == renewed.keys()
    env = read_env(swarm, "probe_web")
    assert kept.items() <= env.items() and env["APP_KEY"].startswith("base64:")
    assert all(env[name] not in ("", value) for name, value in renewed.items())


def test_the_projects_name_is_no_value(swarm, project):
    write(project, {"web": service(environment={"FROM": "${COMPOSE_PROJECT_NAME}@mail.test"})})
    run(swarm, "deploy -d -p shop")
    swarm.wait_for(lambda view: view.revisions("shop")[-1].state == "succeeded" or None)
    copy(swarm)
    assert read_env(swarm, "probe_web")["FROM"] == "shop@mail.test"


@pytest.mark.parametrize("bind", ["./.env:/app/.env:ro", ".:/app:ro"])
def test_a_mounted_env_file_has_the_copys_values(swarm, project, bind):
    (project / ".env").write_text(DOTENV)
    db = service(environment={"POSTGRES_USER": "$DB_USER", "POSTGRES_PASSWORD": "$DB_PASSWORD"})
    write(project, {"web": service(volumes=[bind]), "db": db}, name="shop")
    deploy(swarm)
    assert "PAYMENT_KEY" in copy(swarm).withheld_variables
    container, (text,) = specs(swarm)["probe_web"].task.container, read_files(swarm)
    assert [file.target for file in container.secrets] == ["/app/.env"]
    assert "/app/.env" not in [mount.target for mount in container.mounts]
    assert f"DB_PASSWORD={read_env(swarm, 'probe_db')['POSTGRES_PASSWORD']}\n" in text.decode()
    assert b"PAYMENT_KEY=" in text and b"live-payment" not in text and b"of-production" not in text


def test_the_advised_commands_pass_values_on(shop):
    assert "env set shop --copies --from shop NAME" in run(shop, "stack copy shop probe --dry-run")
    run(shop, "stack env set shop --copies --from shop PAYMENT_KEY DB_PASSWORD shop_token")
    run(shop, "stack env set probe SIGNING_KEY=own")
    assert "PAYMENT_KEY" not in run(shop, "stack env ls --previews shop")
    plan = copy(shop)
    web = read_env(shop, "probe_web")
    assert (web["PAYMENT_KEY"], web["SIGN"]) == ("live-payment-key", "own")
    assert read_env(shop, "probe_db")["POSTGRES_PASSWORD"] == "pw-of-production"
    assert "PAYMENT_KEY" not in plan.withheld_variables and plan.withheld_files == ("config shop_settings",)
    run(shop, "stack env set shop --copies --from shop shop_settings")
    assert not copy(shop, "start").withheld_files
    assert read_files(shop) >= {b"token-of-production\n", b"key = config-of-production\n"}


def test_the_values_for_copies_end_with_their_stack(shop):
    run(shop, "stack env set shop --copies --from shop PAYMENT_KEY")
    run(shop, "stack rm --detach=false shop")
    deploy(shop)
    assert "PAYMENT_KEY" in copy(shop, "plan").withheld_variables
    run(shop, "stack rm --detach=false --volumes --accept all shop")
    assert "PAYMENT_KEY" not in run(shop, "stack env ls --copies shop")


@pytest.mark.needs("git")
def test_a_config_that_git_has_is_code(shop, project):
    for command in ("init -q", "add settings.ini"):
        subprocess.run(["git", *command.split()], cwd=project, check=True)
    (project / ".env").write_text(f"{DOTENV}NEW=1\n")
    deploy(shop)
    assert copy(shop, "plan").withheld_files == ("secret shop_token",)


def test_a_scrub_runs_although_its_service_is_not_wanted(swarm, project):
    web = service(depends_on=["db"], **{"x-pyswarm": {"scrub": "anonymize"}})
    write(project, {"web": web, "db": postgres(16)}, name="shop", volumes={"data": {}})
    deploy(swarm)
    assert not copy(swarm, "plan", skips_scrub=True).scrubbing
    assert copy(swarm, only=("db",)).scrubbing == ("probe_web",) and specs(swarm)["probe_web"].stopped
    assert not copy(swarm, "start", only=("db",)).scrubbing


def test_a_migration_starts_the_services_that_it_needs(swarm, project):
    web = service(depends_on=["cache"], **{"x-pyswarm": {"pre_deploy": "migrate"}})
    write(project, {"web": web, "cache": service()}, name="shop")
    deploy(swarm)
    run(swarm, "stack copy shop probe")
    assert not specs(swarm)["probe_cache"].stopped and not specs(swarm)["probe_web"].stopped


def test_a_failed_migration_leaves_a_stopped_dependency_its_version(swarm, project):
    write(project, {"web": service(depends_on=["cache"]), "cache": service()}, name="shop")
    deploy(swarm)
    cache = swarm.objects(lambda view: view.service_named("shop_cache"))
    ask(swarm, lambda client: client.amend(cache, lambda spec: replace(spec, stopped=True)))
    before = specs(swarm)["shop_cache"].task
    web = service(depends_on=["cache"], environment=["CRASH=1"], **{"x-pyswarm": {"pre_deploy": "migrate"}})
    write(project, {"web": web, "cache": service(2)}, name="shop")
    assert "pre_deploy" in run(swarm, "deploy", 1)
    assert specs(swarm)["shop_cache"].task == before


def test_only_the_database_runs_until_the_start_and_nothing_is_shared(shop):
    plan = copy(shop)
    web, db = specs(shop)["probe_web"], specs(shop)["probe_db"]
    assert web.stopped and not db.stopped and not web.endpoint.ports
    assert shop.objects(lambda view: view.stack("probe").closure).original == "shop"
    mounts = (*web.task.container.mounts, *db.task.container.mounts)
    assert [mount.type for mount in mounts if mount.source.startswith("probe_")] == ["volume"] * len(mounts)
    assert db.task.container.oom_score_adj == 1000
    assert "agent is left out" in plan.left_out[0] and "lacks /etc/localtime" in plan.left_out[1]
    copy(shop, "start")
    assert specs(shop)["probe_db"] == db and specs(shop)["probe_web"] == replace(web, stopped=False)


def test_an_external_volume_becomes_the_copys_own_and_gets_its_data(swarm, project):
    run(swarm, "volume create legacy")
    write(
        project,
        {"web": service(volumes=["legacy:/files"])},
        name="shop",
        volumes={"legacy": {"external": True}},
    )
    deploy(swarm)
    mark_stored(swarm)
    assert copy(swarm).has_data
    assert "probe_legacy is replaced by a copy of legacy" in run(
        swarm, "stack restore probe --from shop --dry-run"
    )


def test_only_takes_what_a_service_needs(shop):
    assert copy(shop, "plan", only=("db",)).services == ("probe_db",)
    assert copy(shop, "plan", only=("web",)).services == ("probe_db", "probe_web")
    with pytest.raises(NotFound, match="no service dbb"):
        copy(shop, only=("dbb",))


@pytest.mark.parametrize("before", ["volume create probe_data", "user create ann --role viewer=probe"])
def test_a_copy_adopts_no_data_and_no_role(shop, before):
    run(shop, before)
    for name in ("probe", "shop"):
        with pytest.raises(Conflict, match="in use"):
            copy(shop, stack=name)


def test_a_copy_is_listed_kept_and_removed_whole(shop):
    copy(shop)
    assert "in 2" in run(shop, "stack ls") and "probe copy" in run(shop, "status shop")
    assert "temporary copy" in run(shop, "deploy -d -p probe", 1)
    run(shop, "stack keep probe")
    assert "never" in run(shop, "stack ls")
    with cleaning(shop):
        run(shop, "stack rm probe")
    assert not shop.objects(lambda view: [obj for obj in view.objects() if stack_of(obj) == "probe"])
    copy(shop)


@pytest.mark.parametrize("saves_at_stop", [False, True])
def test_a_copy_gets_the_data_of_an_anonymous_volume_on_its_services_node(swarm, project, saves_at_stop):
    node, ready = "z" * 25, next(node for node in NODES if node.status.state == NodeState.READY)
    swarm._call(lambda tx: tx.put(replace(ready, id=node, meta=Meta())))
    cache = service(volumes=["/data"], deploy={"placement": {"constraints": [f"node.id=={node}"]}})
    write(project, {"cache": cache}, name="shop")
    deploy(swarm)
    report_content(swarm, "shop_cache", "/data", written_volumes=("/data",))
    mark_stored(swarm)
    copy(swarm)
    if saves_at_stop:
        copy(swarm, "start")
    plan = ask(swarm, lambda client: client.plan_refresh(PlanRefreshRequest(stack="probe", source="shop")))
    [name] = (volume.name for volume in plan.volumes)
    request = ReplacementRequest(id="first000", stack="probe")
    begin = replace(request, action="begin", volumes=(name,), source_stack="shop")
    ask(swarm, lambda client: client.replacement(begin))
    swarm.wait_for(lambda view: view.by_name(Volume, name).replacement.state == "open" or None)
    if saves_at_stop:
        report_content(swarm, "probe_cache", "/data", written_volumes=("/data",))
    commit = replace(request, action="commit", accepted_risks=(ALL_RISKS,))
    ask(swarm, lambda client: client.replacement(commit))
    volume = swarm.objects(lambda view: view.by_name(Volume, name))
    assert (volume.owner.service, volume.node_id) == ("probe_cache", node)


def test_an_interrupted_copy_is_removed(shop, monkeypatch):
    async def interrupt(*_):
        raise asyncio.CancelledError

    async def make(client):
        request = CopyStackRequest(stack="probe", original="shop")
        with pytest.raises(asyncio.CancelledError):
            await temporary.copy_stack(client, request, await temporary.plan_copy(client, request))

    monkeypatch.setattr(temporary, "fill_copy", interrupt)
    ask(shop, make)
    assert shop.objects(lambda view: view.stack("probe").preview).state == "removing"


def test_the_name_of_an_earlier_copy_can_be_freed_as_advised(shop):
    copy(shop)
    assert "`pyswarm stack rm probe`" in run(shop, "stack copy shop probe", 1)
    with cleaning(shop):
        run(shop, "stack rm -d probe")
        copy(shop)


def test_a_kept_copy_outlasts_its_original(shop):
    for name in ("probe", "other"):
        copy(shop, stack=name)
    run(shop, "stack keep probe")
    assert "Kept the copy probe" in run(shop, "stack rm -d --yes shop")
    states = shop.objects(lambda view: {each.stack: each.state for each in view.stack("shop").previews})
    assert states == {"probe": "active", "other": "removing"}


def test_the_outcome_says_that_a_copy_is_scrubbed(swarm, project):
    write(project, {"web": service(**{"x-pyswarm": {"scrub": "anonymize"}})}, name="shop")
    deploy(swarm)
    assert "probe is a scrubbed copy" in run(swarm, "stack copy shop probe")
    assert "plain is a copy" in run(swarm, "stack copy shop plain --no-scrub")


def test_a_copy_expires(shop):
    with cleaning(shop):
        copy(shop, lifetime=1.0)
        shop.wait_for(lambda view: not view.stack("shop").previews or None)


def test_a_copy_gets_preview_hosts_and_no_preview_of_its_name_takes_it(swarm, project):
    write_shop(project)
    deploy(swarm)
    copy(swarm)
    copy(swarm, "start")
    assert [route.host for route in specs(swarm)["probe_web"].domains] == ["probe-shop.try.test"]
    deploy_preview(swarm, "probe", "-d")
    assert "shop--probe_web" in specs(swarm)
