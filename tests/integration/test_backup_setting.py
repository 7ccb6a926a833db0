"""`backup --to`, `--now` and `--off`, with a manager in this process and agents that run the real restic."""

import asyncio
import os
import re
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from manager.data.transfers.transfer import list_request
from pyswarm.errors import Invalid
from pyswarm.objects import Secret, Volume
from pyswarm.operations.backups import volume_restore
from pyswarm.restic.repository import Repository, is_missing, run_once, run_restic
from pyswarm.specs import STACK_LABEL, VolumeSpec
from tests.integration.backup_cluster import PASSWORD, cluster

pytestmark = [pytest.mark.root, pytest.mark.needs("restic")]


def volume(name: str, **labels: str) -> Volume:
    return Volume(
        id=name, spec=VolumeSpec(name=name, labels={STACK_LABEL: "shop_eu", **labels}), node_id="w1"
    )


def test_one_setting_backs_up_the_volumes_without_the_states_password(tmp_path: Path) -> None:
    rows, cache = volume("shop_eu_rows"), volume("shop_eu_cache", **{"pyswarm.backup": "false"})
    with cluster(tmp_path, rows, cache) as (swarm, agent):
        share = tmp_path / "share"
        setting = ("backup", "--to", str(share), "--secret-file", str(tmp_path / "restic.env"))
        swarm(*setting)
        assert "needs --secret" in swarm("backup", "--to", str(tmp_path / "other"), code=1).stderr
        output = swarm("backup", "--to", str(share)).stdout
        assert "the secret cluster-backups" in output and "every 24h, keeping last=5,daily=7" in output
        output = swarm("backup", "--now").stdout
        assert "Backed up shop_eu_rows." in output and "cache" not in output
        assert agent.received and not any(PASSWORD in arguments for arguments in agent.received)

        def listed(each: Volume) -> list[object]:
            request = swarm.objects(lambda view: list_request(view, each, bytes))
            return asyncio.run(agent.commands._list_backups(request, None))

        assert listed(rows)
        assert not listed(volume("shop_eu_rows", **{STACK_LABEL: "shop"})), "another stack, the same name"

        refused = swarm(
            "swarm", "update", "--backup-to", "/b", "--backup-secret", "cluster-backups", code=None
        )
        assert "backup --to" in refused.stderr
        share.rename(tmp_path / "unmounted")
        assert "`pyswarm backup --new-repository`" in swarm("backup", "--now", code=1).stderr
        assert "--new-repository" in swarm(*setting, code=1).stderr and not share.exists()
        swarm("backup", "--new-repository")
        assert (share / "volumes" / "config").exists()
        swarm("backup", "--off")
        assert swarm.objects(lambda view: view.settings.data_backup) is None
        assert "has no backups" in swarm("volume", "backup", "shop_eu_rows", code=1).stderr


@pytest.mark.extended
def test_a_redeployed_volume_points_to_the_backups_of_the_removed_one(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    rows = volume("shop_eu_rows")
    with cluster(tmp_path, rows) as (swarm, agent):
        swarm("backup", "--to", str(tmp_path / "share"), "--secret-file", str(tmp_path / "restic.env"))
        assert "is new" not in swarm("backup", "--now").stderr
        old = swarm.objects(lambda view: view.get(Volume, rows.id)).backups.snapshot[:8]
        swarm._call(lambda tx: tx.delete(tx.view.get(Volume, rows.id)))
        assert "create it again" in swarm("volume", "restore", "shop_eu_rows", code=1).stderr

        file = tmp_path / "compose.yml"
        file.write_text("services: {db: {image: db, volumes: ['rows:/rows']}}\nvolumes: {rows: }")
        deployed = swarm("stack", "deploy", "-d", "--resolve-image", "never", "-c", str(file), "shop_eu")
        assert "volume shop_eu_rows is new, but backups of that name exist" in deployed.stderr

        swarm("service", "rm", "shop_eu_db")
        request = swarm.objects(lambda view: list_request(view, rows, bytes))
        swarm.played.answers[request.verb] = asyncio.run(agent.commands._list_backups(request, None))
        swarm._call(lambda tx: tx.put(replace(tx.view.by_name(Volume, "shop_eu_rows"), node_id="w1")))
        swarm("backup", "--now")
        swarm.played.answers[request.verb] = asyncio.run(agent.commands._list_backups(request, None))
        assert f"--snapshot {old}" in swarm("volume", "restore", "shop_eu_rows", code=1).stderr

        # This manager runs no restores.
        chosen = next(b["id"] for b in swarm.played.answers[request.verb] if b["id"].startswith(old))
        monkeypatch.setattr(volume_restore, "_await_choice", AsyncMock(return_value=chosen))
        monkeypatch.setattr(volume_restore, "arrived", AsyncMock())
        said = swarm("volume", "restore", "--snapshot", old, "shop_eu_rows").stderr
        assert re.search(rf"Restoring backup {old} of shop_eu_rows, from 20.* \(.* ago\)", said)


def test_a_refused_setting_changes_nothing(tmp_path: Path, monkeypatch) -> None:
    with cluster(tmp_path) as (swarm, agent):
        share, secret = tmp_path / "mnt" / "share", tmp_path / "restic.env"
        before = swarm.objects(lambda view: view.cluster)

        def refused(*options: str) -> str:
            result = swarm("backup", "--to", str(share), "--secret-file", str(secret), *options, code=None)
            assert result.exit_code and not share.parent.exists()
            assert swarm.objects(lambda view: (view.cluster, list(view.all(Secret)))) == (before, [])
            return result.stderr

        assert "must be 60s or more" in refused("--every", "5s")
        assert "secondly" in refused("--keep", "secondly=1")
        assert "must not contain a password" in refused("--to", "rest:http://user:password@127.0.0.1/")
        with monkeypatch.context() as patch:
            patch.setenv("PATH", str(tmp_path))
            error = refused()
        assert "on w1: restic is not installed" in error and "`apt-get install restic`" in error
        agent.mounts[str(share)] = str(tmp_path / "own disk")
        assert "on w1: the directory is not the one that the leader has" in refused()
        secret.write_text("AWS_ACCESS_KEY_ID=1\n")
        assert "RESTIC_PASSWORD" in refused()


async def test_a_check_ends_at_the_first_retry(tmp_path: Path, monkeypatch) -> None:
    """The warning is that of restic 0.18, which would go on for 15 minutes."""
    warning = (
        "Stat(<config/>) returned error, retrying after 1.08s: Stat: The request signature does not match"
    )
    (tmp_path / "restic").write_text(f"#!/bin/sh\necho '{warning}' >&2\nexec sleep 900\n")
    (tmp_path / "restic").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with pytest.raises(Invalid, match=r"^restic: Stat: The request signature does not match$"):
        await run_once(Repository(to="/b", secret="RESTIC_PASSWORD=1"), "cat", "config")


@pytest.mark.parametrize(
    ("fatal", "message"),
    [
        ("Fatal: cannot save: disk full", "restic: Fatal: cannot save: disk full"),
        ("no\nmain.run\n\tcmd/restic/main.go:98", "restic: disk full; no"),
        ("Fatal: cannot save", "restic: disk full; Fatal: cannot save"),
    ],
)
async def test_a_retried_failure_is_reported_once(
    tmp_path: Path, monkeypatch, fatal: str, message: str
) -> None:
    warnings = "Save(<data/5f>) returned error, retrying after 1.08s: disk full\n" * 3
    (tmp_path / "restic").write_text(f"#!/bin/sh\necho '{warnings}{fatal}' >&2\nexit 1\n")
    (tmp_path / "restic").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with pytest.raises(Invalid, match=f"^{message}$"):
        await run_restic(Repository(to="/b", secret="RESTIC_PASSWORD=1"), tmp_path, tmp_path, "backup")


@pytest.mark.parametrize(
    ("cause", "missing"),
    [
        ("The specified key does not exist.", True),
        ("The access key ID you provided does not exist in our records.", False),
        ("The request signature we calculated does not match the signature you provided.", False),
    ],
)
def test_a_refused_login_is_not_a_missing_repository(cause: str, missing: bool) -> None:
    text = (
        f"Fatal: unable to open config file: Stat: {cause}; Is there a repository at the following location?"
    )
    assert is_missing(Invalid(text)) == missing


async def test_a_key_left_by_an_interrupted_init_has_a_remedy(tmp_path) -> None:
    broken, other = (Repository(to=str(tmp_path / name), secret="RESTIC_PASSWORD=x") for name in "ab")
    for repository in (broken, other):
        await run_once(repository, "init")
    (stray,) = (tmp_path / "a/keys").iterdir()
    (tmp_path / "b/config").replace(tmp_path / "a/config")
    with pytest.raises(Invalid, match=f"move keys/{stray.name}.* out of the repository"):
        await run_once(broken, "cat", "config")
