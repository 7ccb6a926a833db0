"""Sends every request and runs every command as a deployer, and checks that nothing is lost."""

import json

import pytest
import pytest_asyncio

from manager.core.sealed import inputs_of
from pyswarm import objects
from tests.unit.access import commands, table
from tests.unit.access.cluster import IMAGE
from tests.unit.access.requests import attempt, filled
from tests.unit.access.valued_cluster import ValuedCluster

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.needs("git")]

HARMLESS_VERBS = {
    *("image.build_in_sandbox", "image.history", "proxy.logs", "system.df"),
    *("task.health", "task.replaced-binds", "task.top", "volume.backups"),
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def valued(tmp_path_factory):
    with pytest.MonkeyPatch.context() as monkeypatch:
        async with ValuedCluster(tmp_path_factory.mktemp("v"), monkeypatch) as running:
            yield running


def list_lasting(cluster):
    """Return the data, restore points, secrets, variables and protection that the cluster has."""
    view, lasting = cluster._controller.state.view, set()
    for volume in view.volumes():
        spec, backup = volume.spec, volume.spec.backup
        schedule = backup and (backup.to, backup.every, backup.keep, backup.point_in_time)
        lasting.add(
            repr((volume.id, volume.node_id, volume.expires_at, spec.copies, spec.failover, schedule))
        )
    lasting.update(obj.id for kind in (objects.RestorePoint, objects.Secret) for obj in view.all(kind))
    for record in (*view.all(objects.StackVariables), *view.all(objects.GitSource)):
        variables = inputs_of(view, cluster._parts.factory, record.id).variables
        lasting.update((record.id, *item) for item in variables.items())
    for record in view.all(objects.StackPreviews):
        lasting.update(preview.stack for preview in record.active)
    lasting.update(
        record.id + " is closed" for record in view.all(objects.StackOrder) if record.copy.is_closed
    )
    return lasting | {repr(view.settings.backup)}


async def test_no_request_or_command_loses_anything_for_good(valued):
    await valued.restore()
    before, losses = list_lasting(valued), {}

    def note(name):
        verbs = {verb for verb in valued.list_demands() if verb not in HARMLESS_VERBS}
        if lost := (before - list_lasting(valued)) | verbs:
            losses[name] = lost

    for row in (*table.RPCS, *table.VERBS, *table.ENGINE, *table.WEB):
        if "+" in row.for_deployer:  # test_access.py shows that the others have no effect at all
            await attempt(valued, row, valued.callers["deployer"])
            note(row.name)
    for line in commands.LINES:
        await valued.restore()
        await valued.run("deployer", filled(line, valued.values), "a password that is long")
        note(line)
    assert losses == {}


async def test_she_deploys_with_stored_variables(valued, tmp_path):
    await valued.restore()
    service = {"image": IMAGE, "environment": ["A=$STORED", "B=$GENERATED"]}
    (file := tmp_path / "compose.yml").write_text(json.dumps({"services": {"new": service}}))
    deployed = await valued.run("deployer", f"deploy -d --resolve-image never -p shop {file}")
    assert deployed.exit_code == 0, deployed.output
    env = valued._controller.state.view.service_named("shop_new").spec.task.container.env
    assert {"stored", "generated"} <= valued.find_places(" ".join(env))
    assert valued.find_places(deployed.output) <= {"setting"}


async def test_her_plan_shows_a_changed_value_only_where_it_is(valued, tmp_path):
    await valued.restore()
    file = tmp_path / "compose.yml"
    for command, value in ("deploy -d", 1), ("stack plan --format json", 2):
        service = {"image": IMAGE, "environment": [f"A={value}"], "volumes": ["new:/data"]}
        file.write_text(json.dumps({"services": {"new": service}, "volumes": {"new": {}}}))
        result = await valued.run("deployer", f"{command} --resolve-image never -p shop {file}")
    changes = (change for wave in json.loads(result.stdout)["waves"] for change in wave)
    assert [change["kind"] for change in changes if change["action"] == "update"] == ["service"]
