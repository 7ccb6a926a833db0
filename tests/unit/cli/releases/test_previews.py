"""`deploy --preview`: what a copy of a project gets, and how it goes."""

import json
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from compose.builds import Build
from compose.convert import StackSpecs
from deployer.previews.conversion import _with_own_images
from manager.auth.rbac import Access
from manager.bundles.shares import OverShare, check_share
from manager.core.sealed import pack
from manager.domains.routing import certificate_sources
from manager.domains.routing.previews import apply_settings
from manager.domains.routing.targets import proxy_service
from manager.notifications.watcher import _report_deploys
from manager.releases import contents
from pyswarm.errors import Conflict
from pyswarm.objects import (
    Certificate,
    CertificateSource,
    Channel,
    ChunkSummary,
    NodeState,
    Preview,
    PreviewSettings,
    Secret,
    StackPreviews,
    StoredBundle,
)
from pyswarm.rules.stacks.previews import owns_host
from pyswarm.sops import encrypted_names
from pyswarm.specs import Route, ServiceSpec, marked_as_built, with_container
from pyswarm.status.stored_phrases import with_phrases
from tests import sops_files
from tests.unit.manager.migrations.stores import upgrade_manager
from tests.unit.previews import PREVIEWS, cleaning, deploy_preview, running_with_domains, write_shop
from tests.unit.stack_releases import CRASH, NODES, service, specs, write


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


def test_only_a_previews_links_and_warnings_are_notified(manager, project):
    manager("notification", "add", "--stack", "shop", "team", "json://localhost:9/")
    write_shop(project)
    deploy_preview(manager, "a")
    write(project, {"web": service(**CRASH)}, name="shop", **PREVIEWS)
    deploy_preview(manager, "b", code=1)
    manager._call(_report_deploys)
    (notice,) = manager.objects(lambda view: next(view.all(Channel)).outbox)
    assert notice.title == "shop: preview a is live"
    assert notice.body.startswith("https://a-shop.try.test\nhttps://a-shop-api.try.test\n")

    (failed,) = manager.objects(lambda view: view.revisions("shop--b"))
    warned = with_phrases(replace(failed, reported=False, new_warnings=("KEY is not set",)), "KEY is not set")
    manager._call(lambda tx: tx.put(warned))
    manager._call(_report_deploys)
    _, notice = manager.objects(lambda view: next(view.all(Channel)).outbox)
    assert notice.title == "shop--b: revision 1 has new warnings"
    assert notice.body == "Deploy.\nWarning: KEY is not set"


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


@pytest.mark.parametrize(
    "settings", [{"environment": ["A=${MAIL:?like HOST}"]}, {"image": "$MAIL"}, {"secrets": ["mail"]}]
)
def test_an_error_advises_only_the_variables_that_the_preview_lacks(manager, project, settings):
    write(
        project,
        {"web": service(**settings)},
        name="shop",
        secrets={"mail": {"environment": "MAIL"}},
        **PREVIEWS,
    )
    manager("stack", "env", "set", "shop", "MAIL=real", "HOST=unused")
    assert "stack env set --previews shop MAIL=VALUE`" in deploy_preview(manager, "a", code=1).stderr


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
    manager._call(lambda tx: tx.put(issued))
    with cleaning(manager):
        manager("preview", "rm", "shop", "a")
    assert manager.objects(lambda view: view.get(Certificate, issued.id))


def read_route(manager):
    return manager.objects(lambda view: proxy_service(view, view.service_named("shop--a_web"), "").routes[0])


def write_site(project, guards, **settings):
    web = service(**{"x-pyswarm": {"domains": [{"host": "shop.test", **guards}]}})
    write(
        project, {"web": web}, name="shop", **{"x-pyswarm": {"previews": {"domain": "try.test", **settings}}}
    )


def store_spec(manager, spec):
    """Replace a service's spec without the checks of an update."""
    manager.note(manager.objects(lambda view: view.service_named(spec.name)), spec=spec)


def test_labels_and_gpus_stay_behind(manager, project):
    gpu = {"generic_resources": [{"discrete_resource_spec": {"kind": "gpu", "value": 1}}]}
    deploy = {"labels": {"traefik.enable": "true"}, "resources": {"reservations": gpu}}
    write(project, {"web": service(labels={"prometheus-job": "x"}, deploy=deploy)}, name="shop", **PREVIEWS)
    said = deploy_preview(manager, "a", "-d").stderr
    assert "prometheus-job, traefik" in said and "Traefik" not in said
    spec = specs(manager)["shop--a_web"]
    assert spec.labels["traefik.enable"] == spec.task.container.labels["traefik.enable"] == "false"
    assert "prometheus" not in repr(spec) and not spec.task.resources.reservations.generic


def test_a_preview_from_earlier_rules_and_settings_stays_operable(manager, project):
    write_site(project, {})
    deploy_preview(manager, "a")
    store_spec(manager, with_container(specs(manager)["shop--a_web"], labels={"team": "a"}))
    write_site(project, {}, domain="new.test", tls="cluster")
    manager("deploy")
    manager("service", "update", "-d", "--force", "shop--a_web")
    manager("service", "scale", "-d", "shop--a_web=0")
    manager("service", "update", "-d", "--container-label-add", "team=b", "shop--a_web", code=1)


def test_no_preview_owns_the_host_of_another(manager, project):
    for stack, name in (("shop", "a"), ("shop-api", "a"), ("shop", "a-shop")):
        write(project, {"web": service()}, name=stack, **PREVIEWS)
        deploy_preview(manager, name, "-d")
    made = previews(manager)
    assert all(owns_host(one, other.host) == (one == other) for one in made for other in made)


def test_a_deploy_names_lost_variables_and_productions_hosts(manager, project):
    web = service(environment=["URL=https://u:p@shop.test/"], **{"x-pyswarm": {"domains": ["shop.test"]}})
    write(project, {"web": web}, name="shop", **PREVIEWS)
    manager("stack", "env", "set", "shop--a", "DEBUG=1")
    said = deploy_preview(manager, "a", "-d").stderr
    assert "do not apply to shop--a-2" in said and "production's host shop.test" in said


@pytest.mark.parametrize(("own", "served"), [("192.0.2.8/32", ("192.0.2.8/32",)), ("10.0.0.0/8", ())])
def test_a_visitor_must_be_on_both_allow_lists(manager, project, own, served):
    write_site(project, {"allow": [own]}, allow="192.0.2.0/24")
    deploy_preview(manager, "a", "-d")
    route = read_route(manager)
    assert (route.allow, route.allows_nobody) == (served, not served)


def test_an_old_branch_of_a_private_app_is_private(manager, project):
    write_site(project, {})
    deploy_preview(manager, "a", "-d")
    write_site(project, {"allow": ["192.0.2.0/24"]})
    manager("deploy", "-d")
    assert read_route(manager).allow == ("192.0.2.0/24",)
    (project / "users").write_text("ann:$6$salt$" + "a" * 86)
    web = service(**{"x-pyswarm": {"domains": [{"host": "shop.test", "basic_auth": "users"}]}})
    write(project, {"web": web}, name="shop", secrets={"users": {"file": "users"}}, **PREVIEWS)
    manager("deploy", "-d")
    name = read_route(manager).passwords
    assert name and manager.objects(lambda view: view.by_name(Secret, name)) is None


@pytest.mark.parametrize(
    ("production", "branch", "closed"),
    [
        ({"web": "/ /admin!"}, {"web": "/"}, ["/"]),
        ({"web": "/ /admin!"}, {"web": "/ /admin! /admin/users"}, ["/admin", "/admin/users"]),
        ({"web": "/! /hook"}, {"web": "/! /hook /api"}, ["/", "/api"]),
        ({"web": "/", "admin": "/admin!"}, {"web": "/", "office": "/office"}, ["/office"]),
        ({"web": "/", "admin": "/admin!"}, {"web": "/", "admin": "/admin!", "api": "/api"}, ["/admin"]),
    ],
)
def test_a_branch_opens_no_path_that_production_guards(manager, project, production, branch, closed):
    def domain(path):
        return {"host": "shop.test", "path": path.rstrip("!"), "allow": ["192.0.2.1"] * path.count("!")}

    for paths, options in ((production, ()), (branch, ("--preview", "a"))):
        routes = {
            name: [{k: v for k, v in domain(path).items() if v} for path in own.split()]
            for name, own in paths.items()
        }
        write(
            project,
            {name: service(**{"x-pyswarm": {"domains": routes[name]}}) for name in routes},
            name="shop",
            **PREVIEWS,
        )
        manager("deploy", "-d", *options)
    served = manager.objects(lambda view: list(certificate_sources.routes(view)))
    assert sorted(route.path for owner, route in served if owner.preview_of and route.allow) == closed


def test_removing_the_guard_that_a_preview_inherits_is_refused(manager, project):
    write_site(project, {})
    deploy_preview(manager, "a", "-d")
    write_site(project, {"allow": ["192.0.2.0/24"]})
    manager("deploy", "-d")
    write(project, {"web": service()}, name="shop", **PREVIEWS)
    assert "makes a-shop.try.test public" in manager("deploy", "-d", code=4).stderr


@pytest.mark.parametrize(
    ("outer", "own", "admitted"),
    [("*", "ann", "ann"), ("ann bob", "*", "ann bob"), ("ann bob", "bob eve", "bob"), ("ann", "eve", "ann")],
)
def test_a_domains_sign_in_only_narrows_that_of_the_previews(manager, outer, own, admitted):
    settings, route = (
        PreviewSettings(sign_in=tuple(outer.split())),
        Route(host="a.test").with_sign_in(own.split()),
    )
    assert manager.objects(lambda view: apply_settings(view, settings, route)).sign_in == tuple(
        admitted.split()
    )


def test_a_rollback_restores_a_previews_own_settings(manager, project):
    for version, guards in enumerate(({"allow": ["192.0.2.0/24"]}, {})):
        top = {"x-pyswarm": {"previews": {"domain": "try.test", **guards}}}
        write(project, {"web": service(ports=["80"], environment=[f"V={version}"])}, name="blog", **top)
        deploy_preview(manager, "a")
    manager("stack", "rollback", "blog--a")
    assert manager.objects(lambda view: view.stack("blog--a").preview.settings.allow) == ("192.0.2.0/24",)


def test_a_route_that_inherits_two_lists_admits_what_both_do(manager, project):
    write_site(project, {})
    deploy_preview(manager, "a", "-d")
    lists = {"/": ["192.0.2.1", "192.0.2.2"], "/admin": ["192.0.2.2", "192.0.2.3"]}
    domains = [{"host": "shop.test", "path": path, "allow": allow} for path, allow in lists.items()]
    write(project, {"web": service(**{"x-pyswarm": {"domains": domains}})}, name="shop", **PREVIEWS)
    manager("deploy", "-d")
    assert [entry.removesuffix("/32") for entry in read_route(manager).allow] == ["192.0.2.2"]


def test_a_preview_keeps_its_own_settings_until_a_deploy_is_submitted(manager, project, monkeypatch):
    def deploy(guards, code=0):
        top = {"x-pyswarm": {"previews": {"domain": "try.test", **guards}}}
        write(project, {"web": service(ports=["80"])}, name="blog", **top)
        deploy_preview(manager, "a", "-d", code=code)
        return manager.objects(lambda view: view.stack("blog--a").preview.settings.allow)

    assert deploy({"allow": ["192.0.2.0/24"]})
    with monkeypatch.context() as patch:
        patch.setattr(
            "deployer.deployment.Deployment.build", AsyncMock(side_effect=Conflict("the build failed"))
        )
        assert deploy({"allow": []}, code=1)
    assert deploy({})
    assert not deploy({"allow": []})


def test_an_earlier_build_of_production_is_refused(manager, project):
    for tag in "123":
        write(project, {"web": service(image=f"app:{tag}")}, name="shop", **PREVIEWS)
        manager("deploy", "--resolve-image", "never")
    store_spec(manager, marked_as_built(specs(manager)["shop_web"], ["app:3"]))
    write(project, {"web": service(image="app:1")}, name="shop", **PREVIEWS)
    assert (
        "production's build" in deploy_preview(manager, "a", "-d", "--resolve-image", "never", code=5).stderr
    )


def test_a_removed_reviewer_loses_access(manager, project):
    top = {"x-pyswarm": {"previews": {"domain": "try.test", "basic_auth": "users"}}}
    web = service(ports=["80"], secrets=["users"])
    write(project, {"web": web}, name="shop", secrets={"users": {"file": "users"}}, **top)
    for users in ("ann:x", "ann:x\nbob:y", "ann:x"):
        (project / "users").write_text(users)
        manager("deploy")
    deploy_preview(manager, "a", "-d", "--accept", "preview-gets-values")
    name = read_route(manager).basic_auth
    assert manager.objects(lambda view: manager.parts.factory.content(view.by_name(Secret, name))) == b"ann:x"


@pytest.mark.parametrize("image", ["shop-web", "docker.io/library/shop-web:latest"])
def test_productions_name_for_a_build_means_the_previews(image):
    builds = tuple(
        Build(
            service=key,
            image=f"shop--a-{key}",
            context=".",
            dockerfile_inline=text,
            args={},
            labels={},
            additional_contexts={},
            secrets={},
        )
        for key, text in (("web", "FROM scratch"), ("api", f"FROM scratch\nCOPY --from={image} / /"))
    )
    written = StackSpecs(
        stack="shop--a", services=(with_container(ServiceSpec(), image=image),), builds=builds
    )
    converted = _with_own_images(written, Preview(stack="shop--a", of="shop"))
    assert converted.services[0].task.container.image == "shop--a_web:latest"
    assert converted.builds[1].additional_contexts == {image: "docker-image://shop--a_web:latest"}


def test_an_image_that_only_production_builds_is_refused(manager, project):
    write_site(project, {})
    manager("deploy")
    web = specs(manager)["shop_web"]
    store_spec(manager, replace(web, task=replace(web.task, built_image="sha256:1")))
    assert "would use production's build" in deploy_preview(manager, "a", "-d", code=5).stderr


def test_an_update_to_productions_build_is_refused_in_another_spelling(manager, project):
    write_site(project, {})
    manager("deploy")
    deploy_preview(manager, "a", "-d")
    web = with_container(specs(manager)["shop_web"], image="acme/web")
    store_spec(manager, marked_as_built(web, ["acme/web"]))
    result = manager(
        "service",
        "update",
        "-d",
        "--no-resolve-image",
        "--image",
        "localhost/acme/web",
        "shop--a_web",
        code=1,
    )
    assert "would use production's build" in result.stderr


def test_previews_leave_room_for_productions_files(manager, project):
    def upload(tx):
        for stack in ("shop--a", "shop--b"):
            bundle = StoredBundle(id=stack, stack=stack, chunks=(ChunkSummary(id="c", stored=4000),))
            check_share(tx.view, bundle, Access("admin"), 10_000)
            tx.put(bundle)

    write_site(project, {})
    for name in "ab":
        deploy_preview(manager, name, "-d")
    with pytest.raises(OverShare, match="the previews of shop"):
        manager._call(upload)


def test_a_rollback_to_an_older_releases_revision_protects_the_previews_again(manager, project, monkeypatch):
    def deploy(version, **guards):
        top = {"x-pyswarm": {"previews": {"domain": "try.test", **guards}}}
        write(project, {"web": service(environment=[f"V={version}"])}, name="blog", **top)
        manager("deploy")

    with monkeypatch.context() as old:
        old.setattr(
            "manager.releases.history.pack",
            lambda factory, content: pack(factory, replace(content, previews=None)),
        )
        deploy(1, allow=["192.0.2.0/24"])
    upgrade_manager(manager)
    deploy(2)
    manager("stack", "rollback", "blog")
    assert manager.objects(lambda view: contents.snapshot(view, "blog").previews.allow) == ("192.0.2.0/24",)
