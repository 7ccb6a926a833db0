"""What the leader lets a preview do: hostile files, hostile requests without the deploy library, and later edits."""

import asyncio
from dataclasses import replace

import pytest

from manager.releases.git.builds import confined
from pyswarm.api import DeployRequest, PreviewRequest
from pyswarm.api.node_commands import BuildImage, BuildInSandbox, read
from pyswarm.client import Client
from pyswarm.errors import PyswarmError
from pyswarm.objects import StackPreviews
from pyswarm.rules.stacks.previews import restricted_volume, sandbox_of
from pyswarm.specs import (
    STACK_LABEL,
    Autoscale,
    BackupSpec,
    ContainerSpec,
    CronSchedule,
    Driver,
    EndpointSpec,
    FileReference,
    IpamPool,
    Mount,
    NetworkAttachmentSpec,
    NetworkSpec,
    PortConfig,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    Route,
    SecretSpec,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeSource,
    VolumeSpec,
    with_container,
)
from tests import sops_files
from tests.unit.previews import PREVIEWS, deploy_preview, running_with_domains
from tests.unit.stack_releases import pinned, service, specs, write

OWN = {STACK_LABEL: "shop--a"}
NETWORK = NetworkSpec(name="shop--a_own", labels=OWN)
WEB = ServiceSpec(
    name="shop--a_extra",
    labels=OWN,
    task=TaskSpec(
        container=ContainerSpec(image=pinned(1)), networks=(NetworkAttachmentSpec(target=NETWORK.name),)
    ),
)
VOLUME = restricted_volume(VolumeSpec(name="shop--a_more", labels=OWN))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Production, whose objects are lent to all stacks, and its preview `a`."""
    directory = tmp_path_factory.mktemp("shop")
    lent = {"labels": {"pyswarm.lent-to": "*"}}
    web = service(
        volumes=["data:/data"], secrets=["key"], configs=["site"], **{"x-pyswarm": {"domains": ["shop.test"]}}
    )
    (directory / "key").write_text("production's")
    objects = {
        "volumes": {"data": lent},
        "networks": {"default": lent},
        "secrets": {"key": {"file": "key", **lent}},
        "configs": {"site": {"content": "x", **lent}},
    }
    write(directory, {"web": web}, name="shop", **objects, **PREVIEWS)
    with running_with_domains(directory / "run") as manager:
        manager("network", "create", "--driver", "overlay", "bridge")
        manager("deploy", "-d", str(directory))
        write(directory, {"web": service()}, name="shop")
        deploy_preview(manager, "a", "-d", str(directory))
        yield manager


@pytest.fixture
def manager(cluster):
    """Fails a test that changes production."""

    def production(view):
        kinds = (view.services(), view.networks(), view.volumes(), view.secrets(), view.configs())
        objects = {
            obj.id: obj.spec
            for kind in kinds
            for obj in kind
            if obj.spec.labels.get(STACK_LABEL) != "shop--a"
        }
        return objects, view.get(StackPreviews, "shop").settings

    before = cluster.objects(production)
    yield cluster
    assert cluster.objects(production) == before


def submit(manager, *services, **more):
    async def send():
        async with Client(f"unix:{manager.run_dir}/pyswarm.sock") as client:
            request = DeployRequest(
                stack="shop--a", resolve_image="never", preview=PreviewRequest(stack="shop", name="a")
            )
            return await client.deploy(
                replace(request, **{"services": services or (WEB,), "networks": (NETWORK,), **more})
            )

    return asyncio.run(send())


def with_task(**changes) -> ServiceSpec:
    return replace(WEB, task=replace(WEB.task, **changes))


def external(kind: str, name: str, **use) -> dict[str, object]:
    return {
        "services": {"web": service(**use)},
        kind: {key: {"external": True, "name": name} for key in ("x", "xs")},
    }


@pytest.mark.parametrize(
    ("files", "refusal"),
    [
        (external("volumes", "shop_data", volumes=["xs:/x"]), "preview allow shop volume shop_data"),
        (external("networks", "shop_default", networks=["x"]), "preview allow shop network shop_default"),
        (external("secrets", "shop_key", secrets=["x"]), "preview allow shop secret shop_key"),
        (external("configs", "shop_site", configs=["x"]), "preview allow shop config shop_site"),
        ({"services": {"web": service(volumes=["/var/lib/pyswarm:/x"])}}, "no access to its node"),
        ({"services": {"web": service(use_api_socket=True)}}, "no access to its node"),
        ({"services": {"web": service(privileged=True)}}, "no access to its node"),
        ({"services": {"web": service(network_mode="host")}}, "no access to its node"),
        ({"services": {"web": service(cap_add=["SYS_ADMIN"])}}, "no access to its node"),
        (
            {
                "services": {"web": service(volumes=["xs:/x"])},
                "volumes": {"xs": {"driver_opts": {"type": "none", "o": "bind", "device": "/etc"}}},
            },
            "no access to its node",
        ),
        ({"services": {"web": service(labels={"com.docker.compose.project": "shop"})}}, "not another stack"),
    ],
)
def test_hostile_files_are_refused(manager, project, files, refusal):
    write(project, name="shop", **files)
    assert refusal in deploy_preview(manager, "a", "-d", code=5).stderr


def test_productions_names_become_the_previews_own(manager, project):
    (project / "key").write_text("the branch's")
    domain = {"host": "shop.test", "take_from": "shop_web", "tls": "off"}
    web = service(
        volumes=["xs:/x"],
        secrets=["x"],
        networks=["x"],
        ports=["80:80"],
        **{"x-pyswarm": {"domains": [domain]}},
    )
    objects = {
        "volumes": {"xs": {"name": "shop_data", "x-pyswarm": {"copies": 2}}},
        "networks": {"x": {"name": "shop_default", "ipam": {"config": [{"subnet": "10.0.1.0/24"}]}}},
        "secrets": {"x": {"name": "shop_key", "file": "key"}},
        "x-pyswarm": {"previews": {"domain": "test", "limit": 100}},
    }
    write(project, {"web": web}, name="shop", **objects)
    deploy_preview(manager, "a", "-d")
    spec = specs(manager)["shop--a_web"]
    container = spec.task.container
    assert (container.mounts[0].source, container.secrets[0].source_name) == ("shop--a_xs", "shop--a_x")
    assert spec.domains == (Route(host="a-shop.try.test", port=80),)


def test_only_the_previews_key_decrypts(manager, project):
    write(project, {"web": service(env_file="app.env")}, name="shop")
    for flags, code in (((), 1), (("--previews",), 0)):
        recipient = manager("stack", "key", *flags, "shop").stdout.strip()
        (project / "app.env").write_text(sops_files.encrypted_to(recipient, "app.env"))
        result = deploy_preview(manager, "a", "-d", code=code)
        assert ("stack key --previews shop" in result.stderr) == bool(code)
    assert "ENC[" not in repr(specs(manager)["shop--a_web"])


@pytest.mark.parametrize(
    ("spec", "refusal"),
    [
        (replace(WEB, domains=(Route(host="shop.test", path="/x"),)), "cannot have the domain"),
        (replace(WEB, domains=(Route(host="*.try.test"),)), "cannot have the domain"),
        (replace(WEB, domains=(Route(host="b-shop.try.test"),)), "cannot have the domain"),
        (replace(WEB, domains=(Route(host="shop.test", take_from="shop_web"),)), "cannot have the domain"),
        (replace(WEB, domains=(Route(host="a-shop-x.try.test", tls="cluster"),)), "TLS settings"),
        (
            replace(WEB, domains=tuple(Route(host=f"a-shop-{n}.try.test") for n in range(21))),
            "at most 20 hosts",
        ),
        (
            replace(WEB, endpoint=EndpointSpec(ports=(PortConfig(target_port=80, published_port=81),))),
            "no ports",
        ),
        (replace(WEB, mode=ServiceMode(replicas=2)), "one replica"),
        (replace(WEB, mode=ServiceMode(kind="global")), "one replica"),
        (replace(WEB, autoscale=Autoscale(metric="requests", target=1)), "autoscale"),
        (with_container(WEB, labels={"traefik.enable": "true"}), "no labels for other tools"),
        (with_container(WEB, mac_address="02:00:00:00:00:01"), "mac_address"),
        (replace(WEB, auto_update=60.0), "auto_update"),
        (
            replace(
                with_task(restart=RestartPolicy(condition="none")),
                mode=ServiceMode(kind="replicated-job"),
                cron=CronSchedule(schedule="@daily"),
            ),
            "no schedules",
        ),
        (replace(WEB, name="shop_web"), "must begin with shop--a_"),
        (replace(WEB, labels={STACK_LABEL: "shop"}), "must begin with shop--a_"),
        (with_task(networks=()), "may not use network bridge"),
        (
            with_task(resources=ResourceRequirements(reservations=Resources(memory=1 << 30))),
            "no reservations",
        ),
        (with_container(WEB, mounts=(Mount(source="shop_data", target="/x"),)), "may not use volume"),
        (with_container(WEB, mounts=(Mount(source="unrecorded", target="/x"),)), "may not use volume"),
        (
            with_container(WEB, secrets=(FileReference(source_name="shop_key", target="x"),)),
            "may not use secret",
        ),
        (with_container(WEB, volume_sources=(VolumeSource(service="shop_web"),)), "may not share volumes"),
    ],
)
def test_hostile_services_are_refused_even_from_an_administrator(manager, spec, refusal):
    with pytest.raises(PyswarmError, match=refusal):
        submit(manager, spec)


@pytest.mark.parametrize(
    ("changes", "refusal"),
    [
        ({"volumes": (replace(VOLUME, name="shop_data"),)}, "must begin with shop--a_"),
        ({"volumes": (replace(VOLUME, labels=OWN),)}, "backups"),
        ({"volumes": (replace(VOLUME, copies=2),)}, "copies"),
        ({"volumes": (replace(VOLUME, backup=BackupSpec(to="/backups", secret="shop_key")),)}, "backup"),
        (
            {
                "volumes": (
                    replace(
                        VOLUME,
                        driver=Driver(name="local", options={"type": "none", "o": "bind", "device": "/"}),
                    ),
                )
            },
            "its node",
        ),
        ({"secrets": (SecretSpec(name="shop_key", labels=OWN, data=b"new"),)}, "must begin with shop--a_"),
        (
            {
                "networks": (
                    NETWORK,
                    replace(NETWORK, name="shop--a_n", ipam=(IpamPool(subnet="10.9.9.0/24"),)),
                )
            },
            "subnets",
        ),
        ({"preview": None}, "deploy it with `--preview a`"),
    ],
)
def test_other_hostile_requests_are_refused(manager, changes, refusal):
    with pytest.raises(PyswarmError, match=refusal):
        submit(manager, **changes)


@pytest.mark.parametrize(
    "command",
    [
        ("service", "scale", "-d", "shop--a_extra=2"),
        ("service", "update", "-d", "--publish-add", "81:80", "shop--a_extra"),
        ("service", "update", "-d", "--network-add", "shop_default", "shop--a_extra"),
        ("service", "update", "-d", "--mount-add", "type=bind,src=/,dst=/x", "shop--a_extra"),
    ],
)
def test_later_edits_obey_the_same_rules(manager, command):
    submit(manager)
    assert "a preview" in manager(*command, code=1).stderr


def test_an_administrator_can_allow_an_external_object(manager, project):
    write(project, name="shop", **external("networks", "shop_default", networks=["x"], hostname="db"))
    manager("preview", "allow", "shop", "network", "shop_default")
    deploy_preview(manager, "a", "-d")
    task = specs(manager)["shop--a_web"].task
    assert (task.networks[0].aliases, task.container.hostname) == ((), "")
    assert set(task.networks[1].aliases) >= {"web", "db", "shop_web", "shop-web-1"}
    networks = {"default": {"external": True, "name": "shop_default"}}
    write(project, {"worker": service()}, name="shop", networks=networks)
    assert "cannot use production's web" in deploy_preview(manager, "a", "-d", code=1).stderr
    manager("preview", "allow", "--revoke", "shop", "network", "shop_default")
    write(project, name="shop", **external("networks", "shop_default", networks=["x"], command="other"))
    deploy_preview(manager, "a", "-d", code=5)


def confine(manager, **options):
    node, *_ = manager.objects(lambda view: list(view.nodes()))
    command = BuildImage(context="-", stack="shop--a", **options).command(node.id)
    return manager.objects(lambda view: confined(view, manager.parts.factory, command))


@pytest.mark.parametrize(
    "options",
    [
        {"tags": ("shop-web",)},
        {"tags": ("app:latest",)},
        {"tags": ("shop--a_web", "registry.test/shop--a_web")},
        {"tags": ("shop--ab_web",)},
        {"tags": ("shop--a_web",), "network": "host"},
        {"tags": ("shop--a_web",), "ssh": ("default=/root/.ssh/id",)},
    ],
)
def test_hostile_builds_are_refused(manager, options):
    with pytest.raises(PyswarmError, match="a preview cannot build"):
        confine(manager, **options)


def test_a_build_gets_its_own_sandbox_and_nothing_of_other_deploys(manager):
    build = read(BuildInSandbox, confine(manager, tags=("shop--a_web",)).args)
    assert build.owner == sandbox_of("shop--a", is_preview=True)
    assert build.supplied_bases
