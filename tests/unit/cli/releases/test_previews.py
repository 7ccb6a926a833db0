"""`deploy --preview`: what a copy of a project gets, and how it goes."""

from __future__ import annotations

import asyncio
import json

import pytest

from manager.notifications.watcher import _report_deploys
from manager.routing.targets import proxy_service
from pyswarm.objects import Certificate, CertificateSource, Channel, NodeState, Preview, StackPreviews
from pyswarm.sops import encrypted_names
from tests import sops_files
from tests.unit.previews import PREVIEWS, cleaning, deploy_preview, running_with_domains, write_shop
from tests.unit.stack_releases import CRASH, NODES, service, specs, write
from tests.unit.timing import DEADLINE


@pytest.fixture
def manager(tmp_path):
    with running_with_domains(tmp_path / "run") as manager:
        yield manager


def previews(manager) -> list[Preview]:
    return manager.objects(lambda view: [p for record in view.all(StackPreviews) for p in record.previews])


def test_a_preview_has_its_own_hosts_volumes_and_passwords(manager, project):
    write_shop(project)
    manager("deploy")
    before = specs(manager)
    outcome = json.loads(deploy_preview(manager, "feature/Login", "--format", "json").stdout)
    assert outcome["stack"] == "shop--feature-login"
    assert outcome["url"] == "https://feature-login-shop.try.test"
    assert outcome["services"]["api"] == ["https://feature-login-shop-api.try.test"]
    after = specs(manager)
    assert {name: after[name] for name in before} == before
    web, db = after["shop--feature-login_web"], after["shop--feature-login_db"]
    assert (web.mode.replicas, web.endpoint.ports, web.domains[0].port) == (1, (), 8080)
    assert db.task.container.mounts[0].source == "shop--feature-login_data"
    assert db.task.container.env[0] != before["shop_db"].task.container.env[0]
    assert "API=https://feature-login-shop-api.try.test" in web.task.container.env
    assert "PYSWARM_PREVIEW_URL=https://feature-login-shop.try.test" in web.task.container.env
    assert "shop--feature-login_report" not in after
    assert "is up to date" in deploy_preview(manager, "feature/Login", "-q").stdout


def test_a_plan_creates_nothing(manager, project):
    write_shop(project)
    assert "shop--a_web" in manager("stack", "plan", "--preview", "a").stdout
    assert not previews(manager)


def test_a_published_http_port_stands_in_for_a_domain(manager, project):
    services = {
        "web": service(ports=["8000:80"]),
        "db": service(ports=["5432"]),
        "admin": service(ports=["127.0.0.1:81:80"]),
    }
    write(project, services, name="shop", **PREVIEWS)
    assert json.loads(deploy_preview(manager, "a", "--format", "json").stdout)["urls"] == [
        "https://a-shop.try.test"
    ]


def test_the_override_file_and_the_shared_variables_apply_only_to_previews(manager, project):
    write(project, {"web": service(environment=["MAIL=${MAIL:?}"])}, name="shop", **PREVIEWS)
    (project / "compose.preview.yml").write_text("services: {web: {environment: [SEED=1]}}")
    manager("stack", "env", "set", "shop", "MAIL=real")
    manager("deploy")
    assert "stack env set --previews shop MAIL=VALUE" in deploy_preview(manager, "a", code=1).stderr
    manager("stack", "env", "set", "--previews", "shop", "MAIL=fake")
    deploy_preview(manager, "a")
    assert specs(manager)["shop_web"].task.container.env == ("MAIL=real",)
    assert {"MAIL=fake", "SEED=1"} <= set(specs(manager)["shop--a_web"].task.container.env)


def test_productions_settings_make_existing_previews_private(manager, project):
    write_shop(project)
    deploy_preview(manager, "a")
    write_shop(project, allow="192.0.2.0/24")
    manager("deploy")
    (route,) = manager.objects(lambda view: proxy_service(view, view.service_named("shop--a_web"), "").routes)
    assert route.allow == ("192.0.2.0/24",)
    assert route.response_headers == {"X-Robots-Tag": "noindex, nofollow"}


def test_a_preview_never_takes_an_ordinary_stacks_name(manager, project):
    write(project, {"web": service()}, name="shop--a")
    manager("deploy")
    write_shop(project)
    assert json.loads(deploy_preview(manager, "a", "--format", "json").stdout)["stack"] == "shop--a-2"


def test_the_limit_refuses_only_new_previews(manager, project):
    write_shop(project, limit=1)
    deploy_preview(manager, "a")
    assert "limit of 1 previews" in deploy_preview(manager, "b", code=1).stderr
    deploy_preview(manager, "a")


def test_status_lists_previews_under_their_stack(manager, project):
    write_shop(project)
    manager("deploy")
    deploy_preview(manager, "a")
    (stack,) = json.loads(manager("status", "--format", "json").stdout)["stacks"]
    assert [each["preview"]["name"] for each in stack["previews"]] == ["a"]
    for command in (["status"], ["status", "shop"], ["status", "shop--a"], ["preview", "ls"]):
        assert "https://a-shop.try.test" in manager(*command).stdout


def test_removal_and_expiry_leave_no_object(manager, project):
    write_shop(project)
    manager("deploy")
    before = manager.objects(lambda view: {(type(obj), obj.id) for obj in view.objects()})
    deploy_preview(manager, "a")
    deploy_preview(manager, "b")
    with cleaning(manager):
        manager("preview", "rm", "shop", "a", "shop--a")
        assert [preview.name for preview in previews(manager) if preview.state == "active"] == ["b"]
        write_shop(project, expire_after="1s")
        manager("deploy")
        (down,) = (node for node in NODES if node.status.state == NodeState.DOWN)
        waiting = [("cleared", (down.id,))] * 2
        manager.wait_for(
            lambda view: (
                [(p.state, p.nodes) for p in view.get(StackPreviews, "shop").previews] == waiting or None
            )
        )
        manager("node", "rm", "--force", down.id)
        manager.wait_for(lambda view: not view.get(StackPreviews, "shop").previews or None)
    left = manager.objects(lambda view: [obj for obj in view.objects() if (type(obj), obj.id) not in before])
    assert [obj for obj in left if "shop--" in repr(obj)] == []
    forgotten = [arguments for verb, arguments in manager.played.asked if verb == "preview.forget"]
    assert {tuple(arguments["volumes"]) for arguments in forgotten} == {("shop--a_data",), ("shop--b_data",)}


def test_only_a_previews_successes_are_notified_with_their_links(manager, project):
    manager("notification", "add", "--stack", "shop", "team", "json://localhost:9/")
    write_shop(project)
    deploy_preview(manager, "a")
    write(project, {"web": service(**CRASH)}, name="shop", **PREVIEWS)
    deploy_preview(manager, "b", code=1)
    manager._call(_report_deploys)
    (notice,) = manager.objects(lambda view: next(view.all(Channel)).outbox)
    assert notice.title == "shop: preview a is live"
    assert notice.body.startswith("https://a-shop.try.test\nhttps://a-shop-api.try.test\n")


def test_an_exported_preview_is_deployed_as_that_preview(manager, project, monkeypatch):
    write(project, {"web": service()}, name="shop", **PREVIEWS)
    deploy_preview(manager, "fix/a")
    command = manager("stack", "export", "shop--fix-a", "-o", "out").stderr.splitlines()[-1]
    assert command.endswith("--preview fix/a shop")
    monkeypatch.chdir("out")
    assert "is up to date" in manager(*command.split()[1:]).stdout


def test_productions_encrypted_secret_is_not_a_previews_password(manager, project):
    write(
        project, {"web": service(secrets=["key"])}, name="shop", secrets={"key": {"file": "key"}}, **PREVIEWS
    )
    recipient = manager("stack", "key", "shop").stdout.strip()
    (project / "key").write_text(sops_files.encrypted_to(recipient, "app.env"))
    advice = deploy_preview(manager, "a", code=1).stderr
    assert "compose.preview.yml" in advice and "sops --decrypt" not in advice
    (project / "compose.preview.yml").write_text("secrets: {key: {file: other}}")
    (project / "other").write_text("test")
    deploy_preview(manager, "a")


def test_the_previews_variables_replace_productions_encrypted_dotenv(manager, project):
    text = sops_files.encrypted_to(manager("stack", "key", "shop").stdout.strip(), "app.env")
    (project / ".env").write_text(text)
    name = min(encrypted_names(text))
    write(project, {"web": service(environment=[f"KEY=${name}"])}, name="shop", **PREVIEWS)
    assert "env set --previews shop" in deploy_preview(manager, "a", code=1).stderr
    manager("stack", "env", "set", "--previews", "shop", f"{name}=test")
    deploy_preview(manager, "a")
    assert "KEY=test" in specs(manager)["shop--a_web"].task.container.env


def test_a_removed_preview_leaves_its_acme_certificate(manager, project):
    write(project, {"web": service()}, name="shop", **PREVIEWS)
    deploy_preview(manager, "a")
    issued = Certificate(
        id="a-shop.try.test", source=CertificateSource(kind="acme"), not_after=4e9, unused=True
    )
    storing = manager._controller.submit(lambda tx: tx.put(issued))
    asyncio.run_coroutine_threadsafe(storing, manager._loop).result(DEADLINE)
    with cleaning(manager):
        manager("preview", "rm", "shop", "a")
    assert manager.objects(lambda view: view.get(Certificate, issued.id))
