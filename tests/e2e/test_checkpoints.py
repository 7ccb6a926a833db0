"""A real PostgreSQL server returns to the checkpoint before a migration, and its stack is removed without a trace."""

import os
import signal

import pytest

from tests.databases import images
from tests.e2e.cluster import until
from tests.e2e.database_upgrades import DATA, Shop

pytestmark = [pytest.mark.root, pytest.mark.e2e, pytest.mark.timeout(600)]


def test_a_checkpoint_has_the_data_from_before_the_migration(own, tmp_path):
    images.load(own, "postgres:15")
    project = tmp_path / "project"
    project.mkdir()
    shop = Shop(own, project, "saved", major=15)
    app = shop.file["services"]["app"]
    (project / "Dockerfile").write_text("FROM postgres:15\nRUN touch /built\n")
    shop.file["volumes"]["data"] = {"x-pyswarm": {"before": f"until test -e {DATA}/go; do sleep 0.1; done"}}
    app["build"] = "."
    del app["image"]
    shop.succeed("deploy")
    shop.assert_serves(15)
    earlier = shop.acknowledged()

    app["x-pyswarm"]["pre_deploy"] = ["-c", 'psql "$$DATABASE_URL" -c "DELETE FROM orders"; exit 3']
    app["entrypoint"], app["command"] = ["sh"], app["entrypoint"][1:]
    assert "takes a checkpoint of saved_data, saved_acks" in shop.succeed("stack", "plan")
    # The leader dies during the checkpoint, and the next one takes it before the migration.
    volumes = own.state / "agent/volumes"
    assert "starts with a checkpoint" in shop.succeed("deploy", "--detach")
    (copy,) = until(lambda: list(volumes.glob(".*.backup/saved_data")), "the copy has begun")
    os.kill(own.pid("manager"), signal.SIGKILL)
    until(lambda: not copy.exists(), "the node has given up the copy")
    (volumes / "saved_data/_data/go").touch()
    until(
        lambda: "deploy failed" in shop.run("status", "saved").stdout,
        "the deploy has failed",
        120,
    )
    assert not set(earlier) & set(shop.sql("SELECT id FROM orders").split())

    (files,) = volumes.glob("saved_acks.kept-*/_data/ids")
    assert files.read_text().split()[: len(earlier)] == earlier
    shop.succeed("stack", "rollback", "--with-data", "--yes", "saved")
    assert set(earlier) <= set(shop.sql("SELECT id FROM orders").split())
    causes = shop.succeed("volume", "backups", "--format", "{{.Cause}}", "saved_acks")
    assert causes.split() == ["replaced", "checkpoint"]

    shop.succeed("stack", "rm", "--volumes", "saved")
    shop.succeed("volume", "purge", "--force", "--stack", "saved")
    until(lambda: not list(volumes.glob("saved*")), "the node has deleted the data")
    until(lambda: "saved" not in own.cli("image", "ls"), "the built image is gone", 90)
