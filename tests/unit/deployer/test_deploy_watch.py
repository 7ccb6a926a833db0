"""`deploy --watch` as a real process, against a manager with simulated agents."""

import asyncio
import os
import queue
import time
from contextlib import closing
from pathlib import Path

import pytest

from cli.releases import watched_paths
from deployer import loading
from deployer.file_watch import PolledTree, Tree
from manager.releases import reading
from pyswarm.host import statfs
from tests.deploy_watch import watching
from tests.unit.stack_releases import CRASH, history, service, specs, write
from tests.unit.timing import DEADLINE


@pytest.fixture
def until_followed(monkeypatch):
    """Return a function that waits until a client asks for the outcome of a revision. The watch does so once it has
    the response to its deploy. An earlier save would start the round over."""
    latest, read = queue.Queue(), reading.revisions

    def revisions(*arguments):
        found = read(*arguments)
        latest.put(max((each.number for each in found), default=0))
        return found

    def wait(number):
        while latest.get(timeout=DEADLINE) < number:
            pass

    monkeypatch.setattr(reading, "revisions", revisions)
    return wait


def save(project, version, **more):
    write(project, {"web": service(**{"environment": [f"V={version}"], **more})}, name="shop")


def environment(swarm):
    return specs(swarm)["shop_web"].task.container.env


def test_every_save_is_deployed_and_no_failure_ends_the_watch(swarm, project, until_followed):
    swarm("swarm", "update", "--stack-history-limit", "2")
    for version in ("a", "b"):
        save(project, version)
        swarm("deploy")
    (project / "compose.yml").write_text("services: [")
    with watching({**os.environ, "PYSWARM_RUN_DIR": str(swarm.run_dir)}) as until:
        assert "compose.yml" in until("not deployed")
        for version in range(5):
            save(project, version)
            until(f"(revision {version + 3})")
        assert [each.number for each in history(swarm)] == [1, 2, 5, 6, 7]
        assert history(swarm)[-1].message == "Saved compose.yml"

        save(project, 5, env_file="late.env")
        assert "late.env" in until("not deployed")
        assert environment(swarm) == ("V=4",)
        (late := project.parent / "late.env").write_text("LATE=1\n")
        late.rename(project / "late.env")  # the creation and the write could each start a round
        until("(revision 8)")

        save(project, 6, **CRASH)
        assert "exited with code 3" in until("failed after")
        save(project, 7, environment=["HANG=1"])
        until_followed(10)
        for version in range(10, 20):
            save(project, version)
            time.sleep(0.01)
        assert "replaced by a newer save" in until("deployed in")
        swarm.wait_for(
            lambda view: view.service_named("shop_web").spec.task.container.env == ("V=19",) or None
        )

        write(project, {"web": service()}, name="sho")
        until("is now named sho")
    for version in "cde":
        save(project, version)
        swarm("deploy")
    assert not any(each.from_watch for each in history(swarm))


def test_ctrl_c_says_that_an_accepted_round_continues(swarm, project, until_followed):
    save(project, 1, **{"x-pyswarm": {"pre_deploy": "HANG"}})
    with watching({**os.environ, "PYSWARM_RUN_DIR": str(swarm.run_dir)}) as until:
        until_followed(1)
    assert "pyswarm stack cancel shop" in until("Interrupted")


def test_a_broken_file_that_compose_file_names_is_watched(swarm, project):
    file = project / "stacks/shop.yml"
    file.parent.mkdir()
    file.write_text("services: [")
    variables = {"PYSWARM_RUN_DIR": str(swarm.run_dir), "COMPOSE_FILE": "stacks/shop.yml"}
    with watching(os.environ | variables) as until:
        until("not deployed")
        file.write_text("services: {web: {image: web, prots: []}}")
        assert "prots" in until("prots")


@pytest.mark.parametrize("kind", [Tree, PolledTree])
async def test_only_the_projects_own_files_count(project, kind):
    for name in ("app/node_modules/x", "app/src", "site", "data", "docs", "app/.git"):
        (project / name).mkdir(parents=True)
    (project / "app/.dockerignore").write_text("node_modules\r\n*.log\r\nDockerfile\r\n")
    (project / "link").symlink_to("app/src")
    volumes = ["./site:/site:ro", "./data:/data", "./link:/link:ro"]
    write(
        project,
        {"web": {"build": "app", "volumes": volumes, "env_file": [{"path": "o.env", "required": False}]}},
    )
    paths = watched_paths.of_stack(loading.load(project), {"./data"})
    tree = kind(paths.roots, paths.wants, paths.enters)

    async def reported(*names):
        for name in names:
            (project / name).parent.mkdir(exist_ok=True)
            (project / name).write_text(str(time.time()))
        return {os.path.relpath(path, project) for path in await tree.batch(0.05) if Path(path).is_file()}

    try:
        ignored = (
            "app/node_modules/x/a",
            "app/a.log",
            "app/src/.a.py.swp",
            "app/.git/index",
            "data/a",
            "docs/a",
            "README",
        )
        counted = {
            "app/src/a.py",
            "app/new/b.py",
            "app/Dockerfile",
            "site/index.html",
            ".env",
            "compose.override.yml",
            "o.env",
        }
        assert await reported(*ignored, *counted) == counted
        (project / "site").rename(project / "old")
        assert await reported("site/new.html") == {"site/new.html"}
        assert await reported("old/index.html", "site/new.html") == {"site/new.html"}
        (project / "link").unlink()
        (project / "link").symlink_to("docs")
        assert str(project / "link") in await tree.batch(0.05)
    finally:
        tree.close()


def test_a_save_waits_for_a_running_migration_and_is_not_lost(swarm, project, until_followed):
    save(project, 0)
    with watching({**os.environ, "PYSWARM_RUN_DIR": str(swarm.run_dir)}) as until:
        until("(revision 1)")
        save(project, 1, **{"x-pyswarm": {"pre_deploy": "HANG"}})
        swarm.wait_for(lambda view: view.revisions("shop")[-1].state == "pre_deploy" or None)
        until_followed(2)
        save(project, 2)
        until("a newer save waits")
        swarm("stack", "cancel", "shop")
        until("(revision 3)")
    assert environment(swarm) == ("V=2",)


def test_options_that_end_at_once_are_refused(swarm, project):
    save(project, 1)
    for option in ("--detach", "--dry-run", "-V"):
        assert "cannot be combined with --watch" in swarm("deploy", "--watch", option, code=2).stderr


async def test_a_shared_file_system_is_polled_beside_a_local_one(tmp_path, monkeypatch):
    local, drive = tmp_path / "local", tmp_path / "drive"
    local.mkdir()
    drive.mkdir()
    # A write through a hard link elsewhere causes no event in the directory, like a save from Windows.
    outside = tmp_path / "windows" / "index.html"
    outside.parent.mkdir()
    outside.touch()
    (drive / "index.html").hardlink_to(outside)
    plan9, ext4 = 0x01021997, 0xEF53
    monkeypatch.setattr(statfs, "filesystem_type", lambda path: plan9 if path == drive else ext4)
    with closing(Tree([str(local)])) as tree:
        tree.watch([str(drive)])
        outside.write_text("saved")
        assert await asyncio.wait_for(tree.batch(0.01), DEADLINE) == {str(drive / "index.html")}
        (local / "a").touch()
        assert await asyncio.wait_for(tree.batch(0.01), DEADLINE) == {str(local / "a")}
