"""Which client tells which user about which risk: one table, played against the leader."""

import asyncio
import json
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace
from typing import NamedTuple
from unittest.mock import AsyncMock

import pytest
from aiohttp.test_utils import TestClient, TestServer

from engine_api.app import application
from engine_api.http.request import Backend
from manager.data.requests.changes import bind_volume
from pyswarm import __version__, api
from pyswarm.api import methods
from pyswarm.client import Client, update_request
from pyswarm.errors import Unconfirmed, accept_flags
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import (
    Cluster,
    Grant,
    ManagerStatus,
    NodeReboot,
    NodeState,
    Service,
    TaskState,
    TaskStatus,
    User,
    Volume,
)
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import BackupSpec, DataBackupSpec, Mount, VolumeSpec, with_container
from pyswarm.status.risks import risk_id
from pyswarm.transport.consent import Consent
from pyswarm.transport.rpc import Peer
from tests.golden.stage import Stage
from tests.unit.cli_manager import at_terminal
from tests.unit.leader_parts import call
from tests.unit.manager.data.staged_volumes import DATABASE, REPLICATED
from tests.unit.rest_client import Rest
from tests.unit.service_data import POSTGRES_16, image, report_content
from tests.unit.stack_releases import (
    NODES,
    agents,
    pinned,
    report_database,
    report_ports,
    service,
    specs,
    write,
)
from tests.unit.staged_risks import risks_of
from tests.unit.web_client import web_client_over

HOME = NODES[0]
OTHER = replace(NODES[1], status=replace(NODES[1].status, state=NodeState.READY))


def shop(data="data"):
    """The stack `shop` guards /admin of a host whose other paths another team's `site` serves."""
    private = {"host": "a.test", "path": "/admin", "allow": "192.0.2.1"}
    services = {
        "admin": service(**{"x-pyswarm": {"domains": [private]}}),
        "db": service(volumes=[f"{data}:/db"], environment=["POSTGRES_PASSWORD=${PASSWORD}"]),
    }
    backup = {"x-pyswarm": {"backup": {"to": "/backups", "every": "1d", "secret": "restic"}}}
    secrets = {"restic": {"environment": "RESTIC"}}
    return {"name": "shop", "services": services, "volumes": {"data": backup, "new": {}}, "secrets": secrets}


def volume(manager):
    return manager.objects(lambda view: view.by_name(Volume, "shop_data"))


def run_job(manager, project):
    job = service(volumes=["data:/db"], environment=["HANG=1"], deploy={"mode": "replicated-job"})
    write(project, **shop() | {"services": shop()["services"] | {"dump": job}})
    manager("stack", "deploy", "-d")
    (task,) = manager.wait_for(lambda view: [t for t in view.tasks() if t.job_iteration is not None] or None)
    manager.report(task, TaskStatus(state=TaskState.RUNNING))


def change_password(manager, project):
    made_at = SystemClock().now()
    manager.note(volume(manager), backups=replace(volume(manager).backups, at=made_at))
    manager("stack", "env", "set", "shop", "PASSWORD=second")
    manager("stack", "deploy")
    manager.played.answers["volume.backups"] = []


def store_other_password(manager, project):
    report_content(manager, "shop_db", "/db", POSTGRES_16)
    manager("stack", "env", "set", "shop", "PASSWORD=second")


def lose_home(manager, project):
    manager.note(
        HOME, status=replace(HOME.status, state=NodeState.DOWN), spec=replace(HOME.spec, role="worker")
    )


def pause_other(manager, project):
    manager("node", "update", "--availability", "pause", OTHER.id)


def pin_to_home(manager, project):
    manager("service", "update", "-d", "--constraint-add", f"node.id=={HOME.id}", "shop_admin")


def make_two_voters(manager, project):
    for node in (HOME, OTHER):
        manager.note(node, manager_status=ManagerStatus(raft_id=node.id, reachability="reachable"))


def rename_volume(manager, project):
    write(project, **shop("new"))


def run_on_musl(manager, project):
    manager("service", "update", "--image", image("timescale/timescaledb:2-pg16"), "shop_db")
    report_content(manager, "shop_db", "/db", POSTGRES_16)


def listen_on_80(manager, project):
    report_ports(manager, "shop_admin", (80,))


def lose_only_copy(manager, project):
    manager.note(volume(manager), stored_on=HOME.id)
    lose_home(manager, project)


class Row(NamedTuple):
    text: str
    cli: str
    web: tuple
    docker: dict | None = None
    """The fields of shop_db that a Docker client changes, if its API has a response with warnings for this."""
    prepare: object = None
    roles: tuple = ("admin", "operator")
    accept: str = ""
    """The names of the risks that refuse, with commas between them."""


OPENED = "makes a.test/admin public"
ON_GLIBC = image("pgvector/pgvector:pg16")
NEW_MOUNT = {"Type": "volume", "Source": "shop_new", "Target": "/db"}
TO_OTHER = {"node": OTHER.id}
DRAIN = (
    f"node update --availability drain {HOME.id}",
    ("POST", f"/api/nodes/{HOME.id}/availability", {"availability": "drain"}),
)
ROWS = {
    "second writer": Row(
        "several tasks can write to volume shop_data",
        "service scale -d shop_admin=2 shop_db=2",
        ("POST", "/api/services/shop_db/scale", {"replicas": 2}),
        docker={"Mode": {"Replicated": {"Replicas": 2}}},
    ),
    "guard's service removed": Row(
        OPENED,
        "service rm shop_db shop_admin",
        ("DELETE", "/api/services/shop_admin"),
        accept="domain-opened",
    ),
    "guard's stack removed": Row(
        OPENED, "stack rm -d shop", ("DELETE", "/api/stacks/shop"), accept="domain-opened"
    ),
    "data left": Row(
        "stays in volume shop_data",
        "stack deploy -d",
        ("POST", "/api/compose/deploy", {"stack": "shop", "files": {"compose.yml": json.dumps(shop("new"))}}),
        docker={"TaskTemplate": {"ContainerSpec": {"Image": service()["image"], "Mounts": [NEW_MOUNT]}}},
        prepare=rename_volume,
        accept="data-left-in-volume",
    ),
    "password replaced": Row(
        "service shop_db would get another POSTGRES_PASSWORD",
        "stack deploy -d",
        ("POST", "/api/compose/deploy", {"stack": "shop", "files": {"compose.yml": json.dumps(shop())}}),
        prepare=store_other_password,
        accept="old-password-needed",
    ),
    "job stopped": Row(
        "shop_dump is working on",
        f"volume move -d shop_data {OTHER.id}",
        ("POST", "/api/volumes/shop_data/move", TO_OTHER),
        prepare=run_job,
    ),
    "older password restored": Row(
        "was written with another value of PASSWORD",
        "volume restore -d shop_data",
        ("POST", "/api/volumes/shop_data/restore", {"node": HOME.id}),
        prepare=change_password,
    ),
    "cut-off writer": Row(
        "may still be writing to its own copy",
        f"volume update --node {OTHER.id} shop_data",
        ("POST", "/api/volumes/shop_data/fail-over", TO_OTHER),
        prepare=lose_home,
        accept="home-may-still-write,volume-starts-empty",
    ),
    "empty start": Row(
        "shop_data would start empty",
        f"volume update --accept home-may-still-write --node {OTHER.id} shop_data",
        ("POST", "/api/volumes/shop_data/fail-over", TO_OTHER),
        prepare=lose_only_copy,
        accept="volume-starts-empty",
    ),
    "other C library": Row(
        "The two sort text differently",
        f"service update -d --image {ON_GLIBC} shop_db",
        ("POST", "/api/services/shop_db/image", {"image": ON_GLIBC}),
        prepare=run_on_musl,
        accept="sort-order-changes",
    ),
    "closed port": Row(
        "but service shop_admin listens on port 80",
        "service update -d --domain-add host=b.test,port=8000,allow=192.0.2.1 shop_admin",
        ("POST", "/api/services/shop_admin/domains", {"address": "b.test", "port": 8000}),
        prepare=listen_on_80,
        accept="port-closed",
    ),
    "last node drained": Row("no other node is available", *DRAIN, prepare=pause_other, roles=("admin",)),
    "service stranded": Row("shop_admin stops while", *DRAIN, prepare=pin_to_home, roles=("admin",)),
    "quorum needs node": Row("because there are only two", *DRAIN, prepare=make_two_voters, roles=("admin",)),
}


@pytest.fixture
def cluster(tmp_path_factory, project, monkeypatch):
    """Returns a context manager for a cluster with both stacks, in which all clients then have the `role`."""
    caller = SimpleNamespace(peer=Peer("admin"))
    monkeypatch.setattr("tests.unit.cli_manager.identify_local", lambda _: caller.peer)
    monkeypatch.setattr("cli.output.domains.WAIT", 0.0)

    def set_up(manager, role, prepare):
        manager("network", "create", "--driver", "overlay", "--ingress", "ingress")
        pause_other(manager, project)
        write(project, {"web": service(**{"x-pyswarm": {"domains": ["a.test"]}})}, name="site")
        manager("stack", "deploy", "-d")
        manager("stack", "env", "set", "shop", "PASSWORD=first", "RESTIC=RESTIC_PASSWORD=x")
        write(project, **shop())
        manager("stack", "deploy", "-q")
        manager("node", "update", "--availability", "active", OTHER.id)
        if prepare:
            prepare(manager, project)
        if role == "operator":
            ann = api.SaveUserRequest(name="ann", grants=(Grant(role="operator", stack="shop"),), create=True)
            caller.peer = Peer("user", call(manager, manager.control.save_user(ann, caller.peer)).id)

    @asynccontextmanager
    async def running(role="admin", prepare=None):
        async with web_client_over(
            tmp_path_factory.mktemp("m"), Cluster(id="c" * 25), HOME, OTHER, live=True
        ) as ui:
            with agents(ui.manager):
                await asyncio.to_thread(set_up, ui.manager, role, prepare)
            async with Client.local(ui.manager.run_dir / "pyswarm.sock") as client:
                yield SimpleNamespace(ui=ui, manager=ui.manager, client=client)

    return running


def desired(manager):
    """Return everything that a row may change."""
    rest = manager.objects(lambda view: ([node.spec for node in view.nodes()], view.stack("shop").variables))
    return specs(manager), volume(manager).node_id, volume(manager).move, rest


async def run(world, row, *flags, **options):
    return (await asyncio.to_thread(world.manager, *row.cli.split(), *flags, **options)).stderr


async def in_terminal(world, row, monkeypatch):
    before = desired(world.manager)
    at_terminal(monkeypatch)
    assert row.text in await run(world, row, input="n\n", code=130)
    assert desired(world.manager) == before
    shown = await run(world, row, input="y\n")
    assert shown.count("Are you sure") == 1
    return shown


async def in_script(world, row, monkeypatch):
    before = desired(world.manager)
    if row.accept:
        is_dockers = row.cli.startswith(("service", "node", "volume update", "swarm", "secret", "stack rm"))
        refusal = await run(world, row, code=1 if is_dockers else 4)
        assert row.text in refusal and f"`{accept_flags(row.accept.split(','))}`" in refusal
        assert desired(world.manager) == before
    return await run(world, row, *(["--accept", row.accept] if row.accept else []))


async def with_yes(world, row, monkeypatch):
    at_terminal(monkeypatch)
    shown = await run(world, row, "--yes")
    assert shown.count(row.text) == 1
    return shown


async def in_browser(world, row, monkeypatch):
    (method, path, *body), before = row.web, desired(world.manager)
    risks = (await world.ui(method, f"{path}?accepted=another", *body, status=409))["risks"]
    assert desired(world.manager) == before
    await world.ui(method, f"{path}?{'&'.join('accepted=' + risk['id'] for risk in risks)}", *body)
    return str(risks)


async def with_docker(world, row, monkeypatch):
    config = NodeConfig(node_id=HOME.id, cluster_id="c" * 25, run_dir=str(world.manager.run_dir))
    async with TestClient(TestServer(application(Backend(world.client, config, SystemClock())))) as http:
        rest = Rest(world.manager, http)
        found = await rest("GET", "/services/shop_db")
        networks = {"Networks": found["Spec"]["TaskTemplate"]["Networks"]}
        spec = found["Spec"] | row.docker
        spec["TaskTemplate"] = spec["TaskTemplate"] | networks
        path = f"/services/shop_db/update?version={found['Version']['Index']}"
        answer = await rest("POST", path, spec, status=409 if row.accept else 200)
    if row.accept:
        await run(world, row, "--accept", row.accept)
    return str(answer["message" if row.accept else "Warnings"])


def list_cases():
    for name, row in ROWS.items():
        cases = [(with_yes, "admin"), (in_script, "admin")]
        clients = [in_terminal, in_browser, with_docker] if row.docker else [in_terminal, in_browser]
        cases += [(client, role) for client in clients for role in row.roles]
        for client, role in cases:
            yield pytest.param(row, client, role, id=f"{name}-{client.__name__}-{role}")


@pytest.mark.parametrize(("row", "client", "role"), list(list_cases()))
async def test_the_user_learns_the_risk_and_can_make_the_change(cluster, monkeypatch, row, client, role):
    async with cluster(role, row.prepare) as world:
        before = desired(world.manager)
        shown = await client(world, row, monkeypatch)
        assert row.text in shown
        assert "site_web" not in shown
        assert desired(world.manager) != before


@pytest.mark.parametrize("client", [in_terminal, in_browser])
async def test_a_restore_names_a_removed_member_of_the_backup(cluster, monkeypatch, client):
    def back_up_with_log(manager, project):
        backup = {"id": "a" * 64, "time": 1.0, "series": "s", "checksum": "", "provisional": False}
        manager.played.answers["volume.backups"] = [backup | {"group": ["shop_data", "shop_log"]}]

    # This manager runs no restores, so the command would wait for its choice of a backup.
    monkeypatch.setattr("pyswarm.operations.backups.volume_restore._await_choice", AsyncMock())
    row = ROWS["older password restored"]._replace(
        text="shop_log is part of this backup, but is not restored"
    )
    async with cluster("operator", back_up_with_log) as world:
        assert row.text in await client(world, row, monkeypatch)


async def test_the_only_administrator_is_asked_before_she_gives_up_her_role(tmp_path, monkeypatch):
    ann, bob = (User(id=name, name=name, grants=(Grant(role="admin"),)) for name in ("ann", "bob"))
    monkeypatch.setattr("tests.unit.cli_manager.identify_local", lambda _: Peer("user", "ann"))
    async with web_client_over(tmp_path, Cluster(id="c" * 25, users=(ann, bob))) as ui:
        lowering = {"name": "ann", "roles": "viewer"}
        assert (await ui("POST", "/api/users?plan=1", lowering))["risks"] == []
        await ui("POST", "/api/users", {"name": "bob", "roles": "viewer"})
        for request in (("POST", "/api/users", lowering), ("DELETE", "/api/users/ann")):
            assert (await ui(*request, status=409))["risks"][0]["name"] == "last-admin-leaves"
        command = ("user", "update", "--role", "viewer", "ann")
        assert "--accept last-admin-leaves" in (await asyncio.to_thread(ui.manager, *command, code=4)).stderr
        await asyncio.to_thread(ui.manager, *command, "--accept", "last-admin-leaves")


@pytest.mark.parametrize("client", [in_terminal, in_browser])
async def test_removing_a_user_lists_what_to_rotate(cluster, monkeypatch, client):
    def add_user(manager, project):
        manager(
            "user", "create", "eve", "--role", "operator=shop", "--password-stdin", input="a long password"
        )

    row = Row("the stored variables of shop", "user rm eve", ("DELETE", "/api/users/eve"))
    async with cluster(prepare=add_user) as world:
        assert row.text in await client(world, row, monkeypatch)
        assert "eve" not in [user.name for user in world.manager.objects(lambda view: view.cluster.users)]


async def test_a_reboot_waits_for_consent_to_its_pauses(cluster, monkeypatch):
    """It has no place in `ROWS`: its command waits for a machine."""

    def upgrade(manager, project):
        manager.played.answers["node.reboot"] = {}
        manager.note(HOME, description=replace(HOME.description, engine_version=__version__))

    row = Row("shop_db", f"node reboot {HOME.id}", ("POST", f"/api/nodes/{HOME.id}/reboot"))
    async with cluster(prepare=upgrade) as world:
        at_terminal(monkeypatch)
        assert row.text in await run(world, row, input="n\n", code=130)
        assert not world.manager.objects(lambda view: view.node(HOME.id).has_reboot_pending)
        assert row.text in await in_browser(world, row, monkeypatch)
        assert world.manager.objects(lambda view: view.node(HOME.id).has_reboot_pending)


@pytest.mark.parametrize(("age", "texts"), [(300, ["was already rebooted 5 minutes ago"]), (7200, [])])
def test_a_second_reboot_soon_after_the_first_is_a_risk(age, texts):
    rebooted = replace(HOME, reboot=NodeReboot(phase="done", since=1.0))
    risks = risks_of([rebooted], lambda tx: tx.put(replace(HOME, reboot=NodeReboot())), now=1.0 + age)
    assert [risk.text for risk in risks] == [f"{HOME.hostname_or_id} {text}" for text in texts]


DAILY = BackupSpec(to="/backups", secret="restic", every=86400, keep={"daily": "7"})


@pytest.mark.parametrize(
    ("change", "codes"),
    [
        ({"copies": 1, "failover": 0, "backup": None}, ["replicas-end", "backups-end"]),
        ({"copies": 0, "backup": None, "per_node": True}, ["replicas-end", "backups-end"]),
        ({"failover": 0}, ["failover-ends"]),
        ({"before": ()}, ["backup-hook-removed"]),
        ({"backup": replace(DAILY, every=0)}, ["backup-schedule-ends"]),
        ({"backup": replace(DAILY, keep={"daily": "2"})}, ["retention-shortened"]),
        ({"backup": replace(DAILY, keep={"daily": "10"}), "copies": 3}, []),
    ],
)
def test_less_protection_for_a_volume_is_a_risk(change, codes):
    spec = VolumeSpec(name="data", copies=2, failover=60, backup=DAILY, before=("dump",))
    data = Volume(id="v", spec=spec, node_id=HOME.id)
    risks = risks_of([HOME, data], lambda tx: tx.put(replace(data, spec=replace(spec, **change))))
    assert [risk.code for risk in risks] == codes


def write_data_settings(project, settings):
    write(project, **shop() | {"volumes": {"data": {"x-pyswarm": settings}, "new": {}}})


async def test_a_deploy_that_ends_backups_says_so_and_can_be_rolled_back(cluster, project):
    async with cluster() as world:
        before = volume(world.manager).spec
        write_data_settings(project, {"backup": False})
        with agents(world.manager):
            deployed = await asyncio.to_thread(world.manager, "stack", "deploy")
            assert deployed.stderr.count("volume shop_data is no longer backed up") == 1
            await asyncio.to_thread(world.manager, "stack", "rollback", "shop")
        assert volume(world.manager).spec == before


async def test_a_rollback_keeps_the_longer_retention_and_the_hook(cluster, project):
    def deploy_twice(manager, project):
        backup = {"to": "/backups", "secret": "restic"}
        write_data_settings(project, {"backup": backup | {"keep": {"last": 2, "daily": 7}}})
        manager("stack", "deploy", "--accept", "retention-shortened")
        write_data_settings(project, {"backup": backup | {"keep": {"last": 10}}, "before": ["dump"]})
        manager("stack", "deploy", "--accept", "retention-shortened")

    async with cluster(prepare=deploy_twice) as world:
        undone = await asyncio.to_thread(world.manager, "stack", "rollback", "-d", "shop")
        assert "keeps its `before` command" in undone.stderr
        assert volume(world.manager).spec.backup.keep == {"last": "10", "daily": "7"}


def back_up_cluster(manager, project):
    manager("secret", "create", "restic", "-", input="RESTIC_PASSWORD=x")
    record = manager.objects(lambda view: view.cluster)
    schedule = DataBackupSpec(every=86400, keep=DAILY.keep)
    manager.note(record, spec=replace(record.spec, backup=replace(DAILY, to="/all"), data_backup=schedule))


async def test_the_user_is_asked_before_the_clusters_backups_are_reduced(cluster, monkeypatch):
    async with cluster(prepare=back_up_cluster) as world:
        at_terminal(monkeypatch)
        before = (await world.client.cluster()).spec
        for row in (
            Row("from daily=7 to daily=1", "backup --to /all --secret restic --keep daily=1", ()),
            Row("the cluster is no longer backed up", "backup --off", ()),
        ):
            assert row.text in await run(world, row, input="n\n", code=130)
        assert (await world.client.cluster()).spec == before


async def test_an_operator_is_not_told_the_risks_of_the_clusters_backup_settings(cluster):
    async with cluster("operator", back_up_cluster) as world:
        shorter = api.SetUpBackupsRequest(schedule=DataBackupSpec(keep={"daily": "1"}))
        assert not await world.client.check_risks([shorter])


async def test_a_request_accepts_one_risk_by_its_id(cluster):
    async with cluster() as world:
        manager, before = world.manager, desired(world.manager)
        removal = api.RemoveRequest(kind="service", ref="shop_admin")
        (risk,) = await world.client.check_risks([removal])
        for accepted in (None, (), (risk_id(replace(risk, arguments=())),)):
            with pytest.raises(Unconfirmed, match=OPENED):
                call(
                    manager, manager.control.remove(replace(removal, accepted_risks=accepted), Peer("admin"))
                )
        assert desired(manager) == before
        removal = replace(removal, accepted_risks=(risk_id(replace(risk, text="reworded")),))
        assert call(manager, manager.control.remove(removal, Peer("admin"))).risks == (risk,)


async def test_a_risk_that_the_commands_next_write_removes_needs_no_acceptance(cluster):
    async with cluster() as world:
        await asyncio.to_thread(world.manager, "service", "rm", "shop_admin", "site_web")
        assert not {"shop_admin", "site_web"} & world.manager.objects(list_lasting)


def list_lasting(view):
    return {service.spec.name for service in view.services() if not service.pending_delete}


async def test_a_risk_that_arises_after_the_check_is_asked_about_before_the_change(cluster):
    async with cluster() as world:
        asked = []
        consent = Consent(
            pytest.fail, lambda risks: asked.append((risks, desired(world.manager))), checks_first=True
        )
        client = world.client.with_consent(consent)
        db = await client.get(Service, "shop_db")
        await client.expect([update_request(db, db.spec)])
        before = desired(world.manager)
        await client.update(db, with_container(db.spec, mounts=(Mount(source="new", target="/db"),)))
        (((risk,), when_asked),) = asked
        assert risk.argument("volume") == "shop_data"
        assert when_asked == before
        assert desired(world.manager) != before


async def test_a_deploy_that_waits_for_pre_deploy_is_stopped_too(cluster):
    async with cluster() as world:
        renamed = with_container(specs(world.manager)["shop_db"], mounts=(Mount(source="new", target="/db"),))
        migrated = replace(renamed, pre_deploy=("migrate",))
        with pytest.raises(Unconfirmed, match="stays in volume shop_data"):
            await world.client.deploy(api.DeployRequest(stack="shop", services=(migrated,)))


def test_the_advice_for_a_renamed_volume_keeps_its_data(swarm, project):
    deploy_services(swarm, project, {"db": service(volumes=["data:/db"])})
    renamed = {"db": service(volumes=["other:/db"])}
    assert "`name: shop_data`" in deploy_services(swarm, project, renamed, code=4)
    write(project, renamed, name="shop", volumes={"other": {"name": "shop_data"}})
    assert "warning" not in swarm("stack", "deploy").stderr
    assert [mount.source for mount in specs(swarm)["shop_db"].task.container.mounts] == ["shop_data"]


def deploy_services(swarm, project, services, *flags, code=0):
    write(project, services, name="shop", volumes={"data": {}, "other": {}})
    return swarm("stack", "deploy", *flags, code=code).stderr


def test_a_databases_files_get_no_second_server_but_a_sidecar(swarm, project):
    db = service(volumes=["data:/db"])
    deploy_services(swarm, project, {"db": db})
    report_database(swarm, "shop_db")
    assert "second-database-server: " in swarm("service", "scale", "-d", "shop_db=2", code=1).stderr
    refusal = deploy_services(swarm, project, {"db": db, "copy": db}, code=4)
    assert "second-database-server: " in refusal and "renamed, add `--prune`" in refusal
    sidecar = db | {"command": ["backup"]}
    assert "several tasks can write" in deploy_services(swarm, project, {"db": db, "backup": sidecar}, "-d")


@pytest.mark.parametrize(("path", "code"), [("/var/lib/postgresql/data", 4), ("/archive", 0)])
def test_a_new_database_is_known_by_its_image(swarm, project, path, code):
    db = service(image="postgres:16@" + pinned(1).partition("@")[2], volumes=[f"data:{path}"])
    shown = deploy_services(swarm, project, {"db": db, "standby": db}, "-d", code=code)
    assert ("second-database-server: " in shown) == bool(code)


@pytest.mark.parametrize(("successor", "code"), [({}, 0), ({"new": service(volumes=["other:/db"])}, 4)])
def test_pruning_a_service_with_data_is_refused_only_if_a_successor_starts_empty(
    swarm, project, successor, code
):
    deploy_services(swarm, project, {"web": service(), "db": service(volumes=["data:/db"])})
    shown = deploy_services(swarm, project, {"web": service(), **successor}, "--prune", code=code)
    assert shown.count("volume shop_data") >= 1
    assert ("data-left-in-volume: " in shown) == bool(code)


async def test_an_operator_is_not_told_the_name_of_another_teams_job(cluster):
    def run_foreign_job(manager, project):
        command = (
            "service create -d --name audit --mode replicated-job -e HANG=1 --mount src=shop_data,dst=/d "
            "--accept foreign-volume-written"
        )
        manager(*command.split(), service()["image"])
        (task,) = manager.wait_for(
            lambda view: [t for t in view.tasks() if t.service_name == "audit"] or None
        )
        manager.report(task, TaskStatus(state=TaskState.RUNNING))

    async with cluster("operator", run_foreign_job) as world:
        move = api.UpdateRequest(kind="volume", id="shop_data", node=OTHER.id, move=True)
        (risk,) = await world.client.check_risks([move])
        assert "(hidden) is working on" in risk.text
        assert "audit" not in repr(risk)
        await world.client._stub.unary(methods.UPDATE, replace(move, accepted_risks=(risk_id(risk),)))
        assert volume(world.manager).move


@pytest.mark.parametrize(("home_state", "is_advised"), [("up", True), ("down", False)])
def test_a_switch_to_a_replica_suggests_a_move_while_the_home_node_is_up(home_state, is_advised):
    """The web UI offers no such switch, so it is not among the rows."""
    view = Stage(*REPLICATED, f"{home_state} n1").view
    risks = risks_of(view.objects(), lambda tx: bind_volume(tx, view.by_name(Volume, "data"), "n2"))
    assert any("`pyswarm volume move data n2`" in risk.text for risk in risks) == is_advised


@pytest.mark.parametrize(
    ("lines", "node", "advice"),
    [
        (DATABASE, "n2", "`pyswarm volume move data n2`"),
        (DATABASE, "", "`pyswarm volume move data NODE`"),
        ((*DATABASE, "down n1"), "n2", "bring back n1"),
        (DATABASE, "n1", None),
        ((*REPLICATED, "down n1"), "n2", None),
        (("node n1 n2", "volume data"), "n2", None),
    ],
)
def test_an_empty_start_is_a_risk_if_it_gives_up_data(lines, node, advice):
    view = Stage(*lines).view
    objects = [
        replace(obj, stored_on=obj.node_id) if isinstance(obj, Volume) else obj for obj in view.objects()
    ]
    risks = risks_of(objects, lambda tx: bind_volume(tx, tx.view.by_name(Volume, "data"), node))
    texts = [risk.text for risk in risks if risk.code == "volume-starts-empty"]
    assert [advice in text for text in texts] == ([True] if advice else [])


@pytest.mark.parametrize(
    ("path", "has_content", "age", "code"),
    [
        ("/data", False, 600, 0),
        ("/var/cache/app", True, 600, 0),
        ("/data", True, 600, 4),
        ("/data", False, 1, 4),
    ],
)
def test_replacing_a_volume_is_refused_unless_it_is_known_to_hold_nothing(
    swarm, project, path, has_content, age, code
):
    deploy_services(swarm, project, {"web": service(volumes=[f"data:{path}"])})
    report_content(swarm, "shop_web", path, has_content=has_content)
    (task,) = swarm.objects(lambda view: list(view.tasks()))
    swarm.note(task, status=replace(task.status, started_at=SystemClock().now() - age))
    deploy_services(swarm, project, {"web": service(volumes=[f"other:{path}"])}, "-d", code=code)


def test_a_guard_is_bypassed_only_by_a_port_that_other_machines_reach(swarm, project):
    guarded = {"x-pyswarm": {"domains": [{"host": "a.test", "port": 80, "allow": "192.0.2.1", "tls": "off"}]}}
    swarm("network", "create", "--driver", "overlay", "--ingress", "ingress")
    deploy_services(swarm, project, {"web": service(ports=["127.0.0.1:8080:80"], **guarded)}, "-d")
    opened = {"web": service(ports=["8080:80"], **guarded)}
    refusal = "guard-bypassed: service shop_web publishes port 8080, which bypasses the `allow` of a.test"
    assert refusal in deploy_services(swarm, project, opened, "-d", code=4)


def test_a_stack_that_is_created_service_by_service_is_judged_as_new(swarm):
    create = ("service", "create", "-d", "--label", "com.docker.stack.namespace=shop", "--name")
    swarm("network", "create", "--driver", "overlay", "--ingress", "ingress")
    swarm(*create, "shop_web", pinned(1))
    swarm(*create, "shop_db", "--publish", "5432:5432", pinned(1))
    assert (
        "database-port-published: "
        in swarm("service", "update", "--publish-add", "6379:6379", "shop_web", code=1).stderr
    )
