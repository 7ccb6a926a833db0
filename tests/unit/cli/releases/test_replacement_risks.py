"""Replacing a database's data needs no acceptance, and a loss beside it is refused before anything stops."""

import asyncio
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from pyswarm.client import Client
from pyswarm.errors import Unconfirmed
from pyswarm.objects import DatabaseFiles, Service, Volume
from pyswarm.operations.volumes.replacing import ReplacementPlan, replace_data
from pyswarm.specs import PortConfig, with_container
from pyswarm.transport.consent import Consent
from tests.unit.service_data import DATA, POSTGRES_16, image, postgres, report_content
from tests.unit.stack_releases import service, specs, write


@pytest.fixture
def shop(swarm, project, monkeypatch):
    """A stack in Swarm's form, whose anonymous volumes end with their tasks."""
    # No node would swap the data.
    monkeypatch.setattr("pyswarm.operations.volumes.replacing._Replacement.finish", AsyncMock())
    monkeypatch.setattr("pyswarm.operations.volumes.replacing.start_on_new_data", AsyncMock())
    write(
        project,
        {"db": postgres(16), "web": service(volumes=["files:/files"])},
        volumes={"data": {}, "files": {}},
    )
    swarm("stack", "deploy", "--detach=false", "-c", "compose.yml", "shop")
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    return swarm


def write_anonymous_data(shop):
    report_content(shop, "shop_web", "/uploads", DatabaseFiles(engine="sqlite"), image_volumes=("/uploads",))


def replacement(shop, change_spec, *accepted):
    """Replacement shop_data as a script does, up to the commit."""

    async def run():
        async with Client.local(shop.run_dir / "pyswarm.sock") as plain:
            client = plain.with_consent(Consent(warn=lambda _: None, accepted=accepted, checks_first=True))
            replacement = ReplacementPlan(
                cause="test",
                subject=await client.get(Service, "shop_db"),
                volumes=["shop_data"],
                paused=[await client.get(Service, "shop_web")],
                change_spec=change_spec,
            )
            await replace_data(client, replacement, lambda _: asyncio.sleep(0))

    asyncio.run(run())


def assert_untouched(shop):
    assert shop.objects(lambda view: [volume.move for volume in view.volumes()]) == [None, None]
    assert len(shop.started) == 2


def to_version(name, target=DATA):
    def change(spec):
        mounts = tuple(replace(mount, target=target) for mount in spec.task.container.mounts)
        return with_container(spec, image=image(f"postgres:{name}"), mounts=mounts)

    return change


@pytest.mark.parametrize(
    ("version", "target"), [("16", DATA), ("17", DATA), ("17-alpine", DATA), ("18", "/var/lib/postgresql")]
)
def test_the_new_spec_is_not_judged_by_the_old_data(shop, version, target):
    replacement(shop, to_version(version, target))
    assert specs(shop)["shop_db"].task.container.image == image(f"postgres:{version}")


def test_a_paused_service_does_not_lose_its_anonymous_volume(shop):
    write_anonymous_data(shop)
    with pytest.raises(Unconfirmed, match="database-left-behind: service shop_web"):
        replacement(shop, to_version(17))
    assert_untouched(shop)
    replacement(shop, to_version(17), "database-left-behind")
    assert specs(shop)["shop_db"].task.container.image == image("postgres:17")


def test_a_risk_of_the_new_spec_is_refused_before_the_services_stop(shop):
    def publish(spec):
        return replace(
            spec, endpoint=replace(spec.endpoint, ports=(PortConfig(target_port=5432, publish_mode="host"),))
        )

    with pytest.raises(Unconfirmed, match="database-port-published"):
        replacement(shop, publish)
    assert_untouched(shop)


def test_a_copy_into_a_volume_does_not_discard_its_services_anonymous_volume(shop):
    write_anonymous_data(shop)
    shop("volume", "create", "other")
    home = shop.objects(lambda view: view.by_name(Volume, "shop_files").node_id)
    shop("volume", "update", "--node", home, "other")
    command = ("volume", "copy", "-d", "other", "shop_files")
    assert "database-left-behind: service shop_web" in shop(*command, code=4).stderr
    shop(*command, "--accept", "database-left-behind")
