"""What a deployer's releases, previews and copies may do."""

from dataclasses import replace

import pytest
import pytest_asyncio

from pyswarm import api, objects, specs
from pyswarm.api import methods
from pyswarm.docker.labels import BACKUP_LABEL
from pyswarm.errors import Conflict, PermissionDenied, Unconfirmed
from pyswarm.status.risks import RiskCode, new_risk, risk_id
from tests.unit.access.cluster import (
    NODE,
    SHOP,
    Cluster,
    finish_revisions,
    preview_deploy,
    preview_request,
    shop,
)

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.needs("git")]

BACKUP = specs.BackupSpec(to="", secret="", every=3600.0, keep={"daily": "7"})
VOLUME = specs.VolumeSpec(name="shop_spare", labels=SHOP, copies=3, every=60.0, backup=BACKUP)
WEB = replace(
    shop("hi").services[0],
    scrub=("clean",),
    domains=(specs.Route(host="shop.test", port=80, allow=("10.0.0.0/24",)),),
)
PROTECTED = replace(shop("hi"), services=(WEB,), volumes=(VOLUME,))


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def plain(tmp_path_factory):
    with pytest.MonkeyPatch.context() as monkeypatch:
        async with Cluster(tmp_path_factory.mktemp("p"), monkeypatch) as running:
            yield running


@pytest_asyncio.fixture(loop_scope="module")
async def cluster(plain):
    def set_up_backups(tx):
        settings = replace(
            tx.view.settings,
            backup=specs.BackupSpec(to="/backups", secret="restic"),
            data_backup=specs.DataBackupSpec(every=86400.0, keep=BACKUP.keep),
        )
        tx.put(replace(tx.view.cluster, spec=settings))

    await plain.restore()
    await plain._controller.submit(set_up_backups)
    return plain


async def send(cluster, user, method, request):
    response = await cluster.callers[user].api.unary(method, request)
    await cluster._controller.submit(finish_revisions)
    return response


def with_volume(**changes):
    return replace(PROTECTED, volumes=(replace(VOLUME, **changes),))


def with_web(**changes):
    return replace(PROTECTED, services=(replace(WEB, **changes),))


@pytest.mark.parametrize(
    "lowered",
    [
        with_volume(copies=1, every=0.0),
        with_volume(copies=2),
        with_volume(every=600.0),
        with_volume(backup=replace(BACKUP, every=86400.0)),
        with_volume(backup=replace(BACKUP, keep={"daily": "1"})),
        with_volume(backup=None, labels={**SHOP, BACKUP_LABEL: "false"}),
        with_web(scrub=()),
        with_web(domains=(replace(WEB.domains[0], allow=("10.0.0.0/8",)),)),
    ],
)
async def test_she_lowers_no_protection(cluster, lowered):
    await send(cluster, "admin", methods.DEPLOY, PROTECTED)
    accepting = replace(lowered, accepted_risks=(api.ALL_RISKS,))
    with pytest.raises(PermissionDenied, match=r"requires the (operator|admin) role"):
        await send(cluster, "deployer", methods.DEPLOY, accepting)
    await send(
        cluster, "deployer", methods.DEPLOY, replace(with_volume(copies=4), accepted_risks=(api.ALL_RISKS,))
    )


async def test_a_risk_is_planned_and_left_to_a_person(cluster):
    risk = new_risk(RiskCode.OTHER_FILES_READ, "other files", stack="shop")
    risky = replace(shop("hey"), release=api.Release(risks=(risk,)))
    assert (await send(cluster, "deployer", methods.DEPLOY, replace(risky, dry_run=True))).all_risks
    with pytest.raises(Unconfirmed):
        await send(cluster, "deployer", methods.DEPLOY, risky)
    for acceptance in api.ALL_RISKS, risk.code, risk_id(risk):
        with pytest.raises(PermissionDenied, match="requires the operator role"):
            await send(cluster, "deployer", methods.DEPLOY, replace(risky, accepted_risks=(acceptance,)))


async def test_a_rollback_lowers_no_protection(cluster):
    await send(cluster, "admin", methods.DEPLOY, with_volume(every=600.0))
    await send(cluster, "admin", methods.DEPLOY, PROTECTED)
    with pytest.raises(PermissionDenied, match="reduce the replicas"):
        await send(cluster, "deployer", methods.ROLLBACK_STACK, api.RollbackStackRequest(stack="shop"))


async def test_a_prune_keeps_secrets(cluster):
    secret = specs.SecretSpec(name="shop_only_here", labels=SHOP, data=b"x")
    await send(cluster, "admin", methods.CREATE, api.CreateRequest(spec=api.SpecBox(secret=secret)))
    await send(cluster, "deployer", methods.DEPLOY, replace(shop("hey"), prune=True))
    assert cluster._controller.state.view.by_name(objects.Secret, secret.name)


async def test_she_removes_her_own_preview(cluster):
    await send(cluster, "deployer", methods.OPEN_PREVIEW, preview_request("shop", "search"))
    await send(cluster, "deployer", methods.DEPLOY, preview_deploy("shop", "search"))
    await send(cluster, "deployer", methods.REMOVE_STACK, api.RemoveStackRequest(stack="shop--search"))


async def test_she_operates_her_copy_only_until_it_starts_and_cannot_remove_a_kept_one(cluster):
    copy = api.CopyStackRequest(stack="probe", original="shop", action="create")
    reveal = api.VariablesRequest(stack="probe", reveal=True)
    await send(cluster, "deployer", methods.COPY_STACK, copy)
    await send(cluster, "deployer", methods.VARIABLES, reveal)
    await send(cluster, "deployer", methods.COPY_STACK, replace(copy, action="start"))
    with pytest.raises(PermissionDenied):
        await send(cluster, "deployer", methods.VARIABLES, reveal)
    await send(cluster, "owner", methods.COPY_STACK, replace(copy, action="keep"))
    with pytest.raises(PermissionDenied, match="requires the operator role"):
        await send(cluster, "deployer", methods.REMOVE_STACK, api.RemoveStackRequest(stack="probe"))


async def test_the_role_waits_for_the_last_manager_of_0_10_0(cluster):
    def downgrade(tx):
        node = tx.view.node(NODE)
        description = replace(node.description, engine_version="0.10.0")
        tx.put(replace(node, description=description, manager_status=objects.ManagerStatus()))

    await cluster._controller.submit(downgrade)
    request = api.SaveUserRequest(name="guest", grants=(objects.Grant(role="deployer"),))
    with pytest.raises(Conflict, match="finish the cluster's upgrade"):
        await send(cluster, "admin", methods.SAVE_USER, request)
