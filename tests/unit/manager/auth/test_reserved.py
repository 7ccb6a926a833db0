"""What operators must leave to the cluster: the secrets and hosts that its settings name, and the proxy's ports."""

import dataclasses
import inspect
import typing
from dataclasses import replace

import pytest

from manager.auth import reserved_secrets
from manager.auth.builds import sandboxed
from manager.auth.command_permissions import may_enter
from manager.auth.rbac import Access
from manager.releases.git import sources
from manager.releases.git.builds import confined
from pyswarm.api import Empty, RemoveRequest, SpecBox, UpdateRequest
from pyswarm.api.node_commands import BuildImage, BuildInSandbox
from pyswarm.errors import Conflict, InUse, PermissionDenied
from pyswarm.objects import GitSettings, GitSource, Grant, Service, Task
from pyswarm.specs import (
    STACK_LABEL,
    AcmeSettings,
    BackupSpec,
    ClusterSpec,
    Driver,
    EndpointSpec,
    ExternalCA,
    FileReference,
    PortConfig,
    SecretSpec,
    ServiceMode,
    SsoProvider,
    SsoSettings,
    VolumeSpec,
    with_container,
)
from tests.unit.leader import task
from tests.unit.manager.auth.rbac_cluster import ROOT, SHOP, cluster, of, service
from tests.unit.manager.domains.routed_specs import routed
from tests.unit.manager.releases.staged_shop import FACTORY

pytestmark = pytest.mark.usefixtures("cheap_hashing")

OPERATOR = Grant(role="operator")
KEY = SecretSpec(name="key", data=b"value")
BACKUP = BackupSpec(to="/backups", secret="key")
MOUNTING = service(secrets=(FileReference(source_name="key", target="key"),))
each_setting = pytest.mark.parametrize(
    "setting", [{"backup": BACKUP}, {"acme": AcmeSettings(eab_key_id="id", eab_secret="key")}], ids=list
)


async def configure(c, **settings):
    spec = replace((await c.api.info(Empty(), ROOT)).cluster.spec, **settings)
    await c.api.update(UpdateRequest(kind="cluster", id="c1", spec=SpecBox(cluster=spec)), ROOT)


async def relabel(c, peer, **labels):
    spec = SpecBox(secret=replace(KEY, labels=labels))
    await c.api.update(UpdateRequest(kind="secret", id="key", spec=spec), peer)


def documented_fields(cls):
    """Yield the name and source text of every field of a settings class and of the classes inside it."""
    source, hints = inspect.getsource(cls), typing.get_type_hints(cls)
    names = [field.name for field in dataclasses.fields(cls) if f"\n    {field.name}:" in source]
    starts = [source.index(f"\n    {name}:") for name in names]
    for name, start, end in zip(names, starts, [*starts[1:], None], strict=True):
        yield name, source[start:end]
        for inner in filter(dataclasses.is_dataclass, (hints[name], *typing.get_args(hints[name]))):
            yield from documented_fields(inner)


def test_every_setting_that_mentions_a_secret_is_named_so_that_it_reserves_it():
    names = [name for name, text in documented_fields(ClusterSpec) if "secret" in text.lower()]
    assert names and all(map(reserved_secrets.names_secrets, names)), names


@each_setting
async def test_only_an_administrator_uses_or_changes_a_reserved_secret(setting):
    async with cluster() as c:
        ann = await c.user("ann", OPERATOR)
        await c.create(ROOT, secret=KEY)
        await configure(c, **setting)
        for attempt in (
            lambda: c.create(ann, service=MOUNTING),
            lambda: c.create(ann, service=routed(service(), "a.test", basic_auth="key")),
            lambda: c.create(ann, service=routed(service(), "a.test", tls="secret", certificate="key")),
            lambda: c.create(ann, volume=of("shop", "data", VolumeSpec, backup=BACKUP)),
            lambda: c.deploy(ann, "shop", secrets=(replace(KEY, labels={STACK_LABEL: "shop"}),)),
            lambda: relabel(c, ann, a="b"),
        ):
            with pytest.raises(PermissionDenied, match="requires the admin role"):
                await attempt()
        with pytest.raises(InUse if "backup" in setting else PermissionDenied):
            await c.api.remove(RemoveRequest(kind="secret", ref="key"), ann)

        view, factory = c.leader.controller.state.view, c.leader.parts.factory
        source = GitSource(id="shop", settings=GitSettings(url="https://git.test/a", secret="key"))
        assert sources.credentials(view, factory, source, 0) == KEY.data
        with pytest.raises(PermissionDenied, match="secret key"):
            sources.credentials(view, factory, replace(source, author_id=ann.node_id), 0)


@each_setting
async def test_a_secret_stays_reserved_after_its_setting_has_ended(setting):
    async with cluster() as c:
        await c.create(ROOT, secret=KEY)
        await configure(c, **setting)
        await configure(c, backup=BackupSpec(to="", secret=""), acme=AcmeSettings())
        await relabel(c, ROOT, a="b")
        ann = await c.user("ann", OPERATOR)
        with pytest.raises(PermissionDenied, match="secret key"):
            await c.create(ann, service=MOUNTING)
        with pytest.raises(PermissionDenied, match="secret key"):
            await c.api.remove(RemoveRequest(kind="secret", ref="key"), ann)
        await c.api.remove(RemoveRequest(kind="secret", ref="key"), ROOT)


@pytest.mark.parametrize("order", [1, -1])
async def test_another_secret_with_the_backups_password_is_reserved(order):
    async with cluster() as c:
        await c.create(ROOT, secret=SecretSpec(name="current", data=b"RESTIC_PASSWORD=one"))
        for step in (
            lambda: configure(c, backup=replace(BACKUP, secret="current")),
            lambda: c.create(
                ROOT, secret=replace(KEY, data=b"AWS_ACCESS_KEY_ID=2\r\nRESTIC_PASSWORD=one\r\n")
            ),
        )[::order]:
            await step()
        with pytest.raises(PermissionDenied, match="secret key"):
            await c.create(await c.user("ann", OPERATOR), service=MOUNTING)


async def test_a_service_with_a_reserved_secret_is_privileged():
    async with cluster() as c:
        await c.create(ROOT, secret=KEY)
        web = await c.create(ROOT, service=MOUNTING)
        await configure(c, backup=BACKUP)  # allowed, because there is no operator yet
        ann = await c.user("ann", OPERATOR)
        await c.update(ann, web, replace(web.spec, mode=ServiceMode(replicas=2)))
        with pytest.raises(PermissionDenied, match="secret key"):
            await c.update(ann, web, service(secrets=web.spec.task.container.secrets, command=("cat",)))
        running = replace(task("t1", "n1"), spec=web.spec.task)
        assert not may_enter(Access(grants=(OPERATOR,)), c.leader.controller.state.view, running)
        await c.update(ann, web, service())


async def test_an_operator_cannot_create_a_secret_that_a_setting_awaits():
    async with cluster() as c:
        await configure(c, acme=AcmeSettings(eab_key_id="id", eab_secret="key"))
        with pytest.raises(PermissionDenied, match=r"acme\.eab_secret"):
            await c.create(await c.user("ann", OPERATOR), secret=KEY)


@each_setting
@pytest.mark.parametrize("exposure", ["created", "taken out of a stack", "mounted"])
async def test_a_setting_cannot_name_a_secret_that_an_operator_may_know(setting, exposure):
    async with cluster() as c:
        ann = await c.user("ann", OPERATOR)
        if exposure == "created":
            await c.create(ann, secret=KEY)
        elif exposure == "mounted":
            await c.create(ROOT, secret=KEY)
            await c.create(ann, service=MOUNTING)
        else:
            await c.create(ann, secret=replace(KEY, labels={STACK_LABEL: "shop"}))
            await relabel(c, ann)
        with pytest.raises(Conflict, match="shop_web" if exposure == "mounted" else "operator ann"):
            await configure(c, **setting)


def on_host(spec, *ports):
    published = (PortConfig(target_port=80, published_port=port, publish_mode="host") for port in ports)
    return replace(spec, endpoint=EndpointSpec(ports=tuple(published)))


@pytest.mark.parametrize("port", [80, 443])
async def test_only_an_administrator_publishes_the_proxys_ports_in_host_mode(port):
    async with cluster() as c:
        ann = await c.user("ann", SHOP)
        with pytest.raises(PermissionDenied, match=f"port {port} in host mode"):
            await c.create(ann, service=on_host(service(), port))
        web = await c.create(ROOT, service=on_host(service(), port))
        await c.update(ann, web, on_host(service(replicas=2, command=("new",)), port, 8080))
        with pytest.raises(PermissionDenied, match="in host mode"):
            await c.update(ann, web, on_host(service(), 80, 443))


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("user", ["service", "web UI"])
async def test_domains_and_the_proxys_ports_conflict_in_host_mode(user, order):
    async with cluster() as c:
        domain = {
            "service": lambda: c.create(ROOT, service=routed(service(), "a.test")),
            "web UI": lambda: configure(c, ui_domain="ui.test"),
        }
        first, second = [domain[user], lambda: c.create(ROOT, service=on_host(service("edge"), 80))][::order]
        await first()
        with pytest.raises(Conflict, match="edge_web publishes port 80"):
            await second()


async def test_services_that_already_conflict_in_host_mode_can_be_scaled_and_deployed():
    async with cluster() as c:
        await configure(c, ui_domain="ui.test")
        web = await c.create(ROOT, service=routed(service(), "a.test"))
        edge = Service(id="edge", spec=on_host(service(name="edge"), 80, 443))
        await c.leader.put(edge)
        ann = await c.user("ann", SHOP)
        for running in (web, edge):
            await c.update(ann, running, replace(running.spec, mode=ServiceMode(replicas=2)))
        await c.deploy(ann, "shop", routed(service(replicas=3), "a.test"), edge.spec)


async def store_settings(c, **settings):
    """Skip the checks of the settings, which would contact their hosts."""
    await c.leader.controller.submit(
        lambda tx: tx.put(replace(tx.view.cluster, spec=replace(tx.view.settings, **settings)))
    )


SSO = SsoSettings(provider=SsoProvider(issuer="https://ID.corp.test.:443/realm"))


@pytest.mark.parametrize(
    "setting",
    [
        {"sso": SSO},
        {"sso": SsoSettings(endpoints=("https://id.corp.test/keys",))},
        {"acme": AcmeSettings(directory="https://id.corp.test/acme")},
        {"external_cas": (ExternalCA(url="https://id.corp.test/sign"),)},
        {"backup": replace(BACKUP, to="s3:id.corp.test/bucket")},
        {"backup": replace(BACKUP, to="rest:https://ann:word@id.corp.test/")},
        {"default_log_driver": Driver(name="syslog", options={"syslog-address": "tcp+tls://id.corp.test"})},
    ],
)
async def test_only_an_administrator_takes_a_host_that_a_setting_trusts(setting):
    async with cluster() as c:
        ann = await c.user("ann", OPERATOR)
        await store_settings(c, **setting)
        for address in ("id.corp.test", "id.corp.test/token", "*.corp.test", "*.corp.test/token"):
            with pytest.raises(PermissionDenied, match="reserved for the cluster's setting"):
                await c.deploy(ann, "shop", routed(service(), address))
        await c.create(ann, service=routed(service(), "shop.corp.test"))
        await c.create(ROOT, service=routed(service("auth"), "id.corp.test"))


async def test_no_setting_begins_to_trust_a_host_where_an_operator_has_a_path():
    async with cluster() as c:
        ann = await c.user("ann", OPERATOR)
        await c.create(ROOT, service=routed(service("ca"), "ca.corp.test"))
        await c.create(ann, service=routed(service("blog"), "ca.corp.test/acme"))
        with pytest.raises(Conflict, match="blog_web, ca_web share it"):
            await configure(c, acme=AcmeSettings(directory="https://ca.corp.test/acme"))


async def test_an_operator_can_only_scale_a_service_at_a_reserved_host():
    async with cluster() as c:
        ann = await c.user("ann", OPERATOR)
        provider = await c.create(ROOT, service=routed(service(), "id.corp.test"))
        wildcard = await c.create(ann, service=routed(service("blog"), "*.corp.test"))
        await store_settings(c, sso=SSO)
        for attempt in (
            lambda: c.update(ann, provider, routed(service(user="other"), "id.corp.test")),
            lambda: c.update(ann, provider, service()),
            lambda: c.api.remove(RemoveRequest(kind="service", ref=provider.id), ann),
        ):
            with pytest.raises(PermissionDenied, match="reserved for the cluster's setting"):
                await attempt()
        await c.update(ann, provider, replace(provider.spec, mode=ServiceMode(replicas=2)))
        await c.update(
            ann, wildcard, routed(service("blog", user="other"), "*.corp.test", "*.corp.test/admin")
        )
        access, view = Access("ann", grants=(OPERATOR,)), c.leader.controller.state.view
        assert not may_enter(access, view, Task(id="t1", service_id=provider.id))
        assert may_enter(access, view, Task(id="t2", service_id=wildcard.id))


async def test_an_operator_cannot_mount_a_secret_of_the_service_at_a_reserved_host():
    async with cluster() as c:
        ann = await c.user("ann", OPERATOR)
        await c.create(ROOT, secret=SecretSpec(name="key", data=b"1"))
        key = (FileReference(source_name="key"),)
        await c.create(ROOT, service=routed(with_container(service(), secrets=key), "id.corp.test"))
        await store_settings(c, sso=SSO)
        with pytest.raises(PermissionDenied, match="secret key, which is reserved"):
            await c.create(ann, service=with_container(service("reader"), secrets=key))


@pytest.mark.parametrize("builder, image", [("operator", "shop-web"), ("repository", "blog-web")])
async def test_only_an_administrator_builds_the_image_of_the_service_at_a_reserved_host(builder, image):
    def build(view):
        command = BuildImage(context="-", stack="blog", tags=(image,)).command()
        if builder == "repository":
            return confined(view, FACTORY, command)
        return sandboxed(Access("ann", grants=(SHOP,)), view, command, {})

    async with cluster() as c:
        source = GitSource(id="blog", settings=GitSettings(url="/blog.git"))
        await c.leader.controller.submit(lambda tx: tx.put(source))
        await c.create(ROOT, service=routed(service(image=image), "id.corp.test"))
        assert build(c.leader.controller.state.view).verb == BuildInSandbox.verb
        await store_settings(c, sso=SSO)
        with pytest.raises(PermissionDenied, match=f"may not build {image}"):
            build(c.leader.controller.state.view)
