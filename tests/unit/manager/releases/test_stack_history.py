"""A stack's revisions: what is recorded, `stack history`, `diff` and `export`, and what the history protects."""

import json
import shutil
import subprocess
from functools import partial

import pytest

from deployer import events, git_queries
from deployer.deployment import Deployment, Options, deploy
from deployer.loading import load
from manager.releases import contents
from pyswarm.api import Release
from pyswarm.client import Client
from pyswarm.errors import Invalid
from pyswarm.remote import releases
from pyswarm.remote.wait import NotConverged
from pyswarm.specs import STACK_LABEL
from tests.unit.manager.migrations.stores import upgrade_manager
from tests.unit.stack_releases import (
    history,
    pinned,
    service,
    settled,
    specs,
    states,
    with_files,
    write,
)
from tests.unit.timing import DEADLINE


def payloads(swarm):
    return swarm.objects(lambda view: sorted(each.spec.data for each in (*view.secrets(), *view.configs())))


def test_each_deploy_that_changes_something_is_a_revision(swarm, release):
    release(web=service(1))
    swarm("stack", "deploy", "shop")
    swarm("stack", "deploy", "--dry-run", "shop")
    release("-m", "Faster checkout\nmore", web=service(2))
    rows = json.loads(swarm("stack", "history", "--format", "json", "shop").stdout)["items"]
    assert [(r["Revision"], r["Status"], r["Description"], r["Images"]) for r in rows] == [
        ("2", "succeeded (current)", "Faster checkout", pinned(2)),
        ("1", "succeeded", "Deploy", pinned(1)),
    ]
    assert "such stack: shp (did you mean shop?)" in swarm("stack", "history", "shp", code=6).stderr
    assert "has no revision 7: its history has 1, 2" in swarm("stack", "diff", "shop", "7", code=6).stderr


def test_the_manager_settles_the_outcome_without_a_client(swarm, release):
    release("-d", web=service(1))
    settled(swarm, (1, "succeeded"))
    release("-d", web=service(2, environment=["CRASH=1"]))
    settled(swarm, (1, "succeeded"), (2, "failed"))
    failure = history(swarm)[-1].reason
    assert (failure.code, failure.argument("service")) == ("service_failed", "shop_web")
    assert failure.find("exited") is not None


def test_a_revision_without_an_outcome_is_superseded(swarm, release):
    release("-d", web=service(1, environment=["HANG=1"]))
    release(web=service(2))
    settled(swarm, (1, "superseded"), (2, "succeeded"))


@pytest.mark.skipif(shutil.which("git") is None, reason="needs git")
def test_a_revision_records_the_commit(swarm, project, monkeypatch):
    monkeypatch.setattr(git_queries, "_git", partial(git_queries._git, timeout=DEADLINE))

    def git(*arguments):
        command = ["git", "-c", "user.name=t", "-c", "user.email=t@example.invalid", *arguments]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()

    write(project, {"web": service(1)})
    git("init")
    git("add", ".")
    git("commit", "-m", "Open the shop")
    swarm("stack", "deploy", "shop")
    write(project, {"web": service(2)})
    swarm("stack", "deploy", "shop")
    head = git("rev-parse", "HEAD")
    assert [(r.commit, r.message) for r in history(swarm)] == [(head, "Open the shop"), (f"{head}-dirty", "")]


async def test_a_program_deploys_a_directory(swarm, project):
    seen, options = [], Options(release=Release(trigger="git", commit="a" * 40))
    swarm.played.answers["image.build"] = {"id": "sha256:1", "digests": {}}
    (project / "Dockerfile").write_text("FROM scratch\n")
    write(project, {"web": {**service(), "image": "app", "build": "."}})
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        answer = await deploy(client, load(project, project_name="shop"), options, seen.append)
        ended = await releases.outcome(client, "shop", answer.stack_revision.number)
        built = [event.image for event in seen if isinstance(event, events.BuildFinished)]
        assert isinstance(seen[-1], events.Converged)
        assert (ended.state, ended.trigger, ended.commit, built) == ("succeeded", "git", "a" * 40, ["app"])
        (project / "compose.yml").write_text("services: [")
        with pytest.raises(Invalid, match=r"compose\.yml"):
            await deploy(client, load(project, project_name="shop"), options, seen.append)
        assert [each.number for each in await client.revisions()] == [1]


async def test_a_deploy_that_is_replaced_before_it_converges_fails(swarm, project):
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        write(project, {"web": service(1, environment=["HANG=1"])})
        first = await Deployment.prepare(client, load(project))
        response = await first.submit()
        write(project, {"web": service(2)})
        await deploy(client, load(project))
        with pytest.raises(NotConverged, match="replaced by revision 2"):
            await first.wait(response)


def test_diff_shows_files_and_specs_but_no_secret(swarm, project):
    with_files(project)
    swarm("stack", "deploy", "shop")
    with_files(project, 2, secret="swordfish", config="listen 81\n")
    swarm("stack", "deploy", "shop")
    shown = swarm("stack", "diff", "--reveal", "--exit-code", "shop", code=3).stdout
    for part in (
        "-listen 80\n+listen 81\n",
        "+++ compose.yml (revision 2)",
        "± secret shop_key",
        "~ service shop_web",
    ):
        assert part in shown
    assert "hunter2" not in shown and "swordfish" not in shown
    for revisions in (["1"], ["1", "2"]):
        assert swarm("stack", "diff", "--reveal", "shop", *revisions).stdout == shown
    assert "nothing to do" in swarm("stack", "diff", "--exit-code", "shop", "2", "2").stdout


def test_an_export_deploys_the_same_stack_without_revealing_its_secret(swarm, project, tmp_path, monkeypatch):
    (project / ".env").write_text("COLOUR=red\n")
    (tmp_path / "shared.env").write_text("SIZE=$FROM_SHELL\n")
    with_files(project, environment=["COLOUR=${COLOUR}", "PASSED"], env_file="../shared.env")
    for name in ("FROM_SHELL", "PASSED", "UNRELATED_TOKEN"):
        monkeypatch.setenv(name, f"it's {name}")
    swarm("stack", "deploy", "shop")
    before = specs(swarm)
    assert swarm("stack", "export", "shop").stdout == (project / "compose.yml").read_text()
    out = tmp_path / "out"
    stderr = swarm("stack", "export", "-o", str(out), "shop").stderr
    files = {str(path.relative_to(out)): path.read_text() for path in out.rglob("*") if path.is_file()}
    names = ["project/.env", "project/compose.yml", "project/conf/site.conf", "project/key.txt", "shared.env"]
    assert sorted(files) == [*names, "variables.sh"]
    assert "hunter2" not in str(files) and "UNRELATED" not in str(files)
    shell = subprocess.run(
        ["sh", "-c", '. ./variables.sh; echo "$PASSED, $FROM_SHELL"'], cwd=out, env={}, capture_output=True
    )
    assert shell.stdout == b"it's PASSED, it's FROM_SHELL\n"
    assert "pyswarm stack deploy -c project/compose.yml shop" in stderr
    assert "is up to date" in swarm("stack", "deploy", "-c", str(out / "project/compose.yml"), "shop").stdout
    assert specs(swarm) == before and len(history(swarm)) == 1
    assert (
        "placeholder"
        in swarm("stack", "deploy", "-c", str(out / "project/compose.yml"), "blog", code=1).stderr
    )
    assert "is not empty" in swarm("stack", "export", "-o", str(out), "shop", code=1).stderr
    swarm("stack", "export", "--secrets", "-o", str(tmp_path / "all"), "shop")
    assert (tmp_path / "all/project/key.txt").read_text() == "hunter2"
    assert (tmp_path / "all/project/key.txt").stat().st_mode & 0o077 == 0


def test_no_secret_leaks_into_the_stored_files(swarm, project, tmp_path, monkeypatch):
    (project / "shared.txt").write_text("value of two secrets")
    secrets = {"a": {"file": "shared.txt"}, "b": {"file": "shared.txt"}, "c": {"environment": "TOKEN"}}
    write(project, {"web": service(secrets=list(secrets), command="echo $$ESCAPED")}, secrets=secrets)
    monkeypatch.setenv("ESCAPED", "value that is not used")
    for token in ("first value", "second value"):
        monkeypatch.setenv("TOKEN", token)
        swarm("stack", "deploy", "shop")
    assert "value" not in swarm("stack", "diff", "shop").stdout
    swarm("stack", "export", "-o", str(tmp_path / "out"), "shop")
    files = {path.name: path.read_text() for path in (tmp_path / "out").iterdir()}
    assert "value" not in str(files)
    monkeypatch.setenv("TOKEN", files["variables.sh"].strip().partition("TOKEN=")[2])
    assert "is up to date" in swarm("stack", "deploy", "-c", str(tmp_path / "out/compose.yml"), "shop").stdout


def test_a_revision_without_files_is_exported_from_its_specs(swarm, project, tmp_path):
    swarm("secret", "create", "outside", "-", input="x")
    db = service(
        volumes=["data:/data", "/srv:/srv:ro"],
        networks={"back": {"aliases": ["database"]}},
        secrets=[{"source": "outside", "target": "password", "mode": 0o400}],
        command=["sh", "-c", "echo $$HOME"],
        shm_size="1g",
    )
    (project / "key.txt").write_text("hunter2")
    (project / "site.conf").write_text("listen 80")
    write(
        project,
        {"db": db, "web": service(depends_on=["db"], secrets=["key"], configs=["site"], environment=["A=1"])},
        networks={"back": {"internal": True}},
        volumes={"data": {}},
        secrets={"key": {"file": "key.txt"}, "outside": {"external": True}},
        configs={"site": {"file": "site.conf"}},
    )
    swarm("stack", "deploy", "-d", "-c", "compose.yml", "shop")
    swarm("service", "update", "-d", "--env-add", "B=2", "shop_web")
    stderr = swarm("stack", "export", "-o", str(tmp_path / "out"), "shop").stderr
    assert [line for line in stderr.splitlines() if line.startswith("warning")] == [
        "warning: service shop_db: the file lacks task.container.shm_size"
    ]
    plan = swarm("stack", "plan", "-c", str(tmp_path / "out/compose.yml"), "shop").stdout
    assert plan.splitlines() == [
        "~ service shop_db",
        "    change shm_size from 1GiB to 0B",
        "    pauses: it has a volume; `update_config: {order: start-first}` avoids that, if two tasks may share it",
        "shop: 1 to update, 6 unchanged",
    ]


def test_a_file_from_standard_input_is_kept(swarm, project):
    text = json.dumps({"services": {"web": service()}})
    swarm("stack", "deploy", "-c", "-", "shop", input=text)
    assert swarm("stack", "export", "shop").stdout == text


def test_files_that_are_too_large_are_not_kept(swarm, release, monkeypatch):
    monkeypatch.setattr(contents, "MAX_SOURCES", 10)
    assert "its history does not keep them" in release(web=service())
    assert [each.has_sources for each in history(swarm)] == [False]


def test_the_history_is_bounded_and_protects_what_it_needs(swarm, project):
    swarm("swarm", "update", "--stack-history-limit", "3")
    for version in range(1, 6):
        with_files(project, version, secret=f"s{version}", config=f"c{version}")
        swarm("stack", "deploy", "--prune", "shop")
    assert [each.number for each in history(swarm)] == [3, 4, 5]
    assert payloads(swarm) == [b"c3", b"c4", b"c5", b"s3", b"s4", b"s5"]
    for version in (6, 7):
        write(project, {"web": service(version)})
        swarm("stack", "deploy", "--prune", "shop")
    assert payloads(swarm) == [b"c5", b"s5"]
    assert "from 2 to 100" in swarm("swarm", "update", "--stack-history-limit", "1", code=1).stderr
    swarm("stack", "rm", "shop")
    assert history(swarm) == payloads(swarm) == []


def test_failed_deploys_do_not_evict_the_last_revision_that_worked(swarm, release):
    swarm("swarm", "update", "--stack-history-limit", "2")
    release(web=service(1))
    for version in (2, 3, 4):
        error = release(web=service(version, environment=["CRASH=1"]), code=1)
        assert "stack rollback shop` returns the whole stack to revision 1" in error
    assert states(swarm) == [(1, "succeeded"), (4, "failed")]


def test_changes_to_single_services_are_revisions_but_scaling_is_not(swarm):
    for name in ("web", "db"):  # as Docker's client deploys
        label = f"{STACK_LABEL}=shop"
        swarm(
            "service", "create", "--name", f"shop_{name}", "-l", label, "--update-monitor", "1ms", pinned(1)
        )
    swarm("service", "scale", "shop_web=2")
    swarm("service", "update", "--force", "shop_db")
    settled(swarm, (1, "succeeded"))
    swarm("service", "update", "--image", pinned(2), "shop_web")
    swarm("service", "rollback", "-d", "shop_web")
    assert [(r.trigger, r.changed) for r in history(swarm)] == [
        ("service", ("shop_db", "shop_web")),
        ("service", ("shop_web",)),
        ("service", ("shop_web",)),
    ]
    swarm("stack", "rollback", "-d", "shop", "2")
    assert specs(swarm)["shop_web"].task.container.image == pinned(2)
    swarm("service", "rm", "shop_web", "shop_db")
    assert history(swarm) == []


def test_the_history_and_the_files_of_a_deployed_stack_outlast_its_last_service(swarm, project):
    write(project, {"web": service(1), "db": service(1)}, name="shop")
    swarm("stack", "deploy")
    deployed = specs(swarm)
    swarm("service", "rm", "shop_web", "shop_db")
    settled(swarm, (1, "succeeded"), (2, "succeeded"))
    swarm.wait_for(lambda view: not list(view.services()) or None)
    swarm("network", "rm", "shop_default")  # as `docker stack rm` ends
    assert "not deployed" in swarm("status").stdout
    assert history(swarm)[0].has_sources
    swarm("stack", "rollback", "shop")
    assert specs(swarm).keys() == deployed.keys()
    swarm("service", "rm", "shop_web", "shop_db")
    swarm("stack", "rm", "shop")
    assert history(swarm) == []


def test_a_stack_without_a_history_gets_one_to_roll_back_to(swarm, release):
    release(web=service(1))
    swarm._call(lambda tx: [tx.delete(revision) for revision in tx.view.revisions("shop")])
    upgrade_manager(swarm)
    release(web=service(2))
    swarm("stack", "rollback", "shop")
    first, _, rollback = history(swarm)
    assert (first.trigger, first.state, first.images) == ("existing", "succeeded", (pinned(1),))
    assert (rollback.restores, rollback.digest) == (1, first.digest)
