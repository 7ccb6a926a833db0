"""`stack rollback`, `stack deploy --atomic`, `pre_deploy` and `stack run`, against a manager with simulated agents."""

from dataclasses import replace

import pytest

from manager.services.desired import new_service
from manager.tasks import reaper
from pyswarm.api import LogMessage
from pyswarm.identity.one_off import ONE_OFF_LABEL, one_off
from pyswarm.objects import StackRevision
from pyswarm.rules.stacks.revisions import rollback_target
from pyswarm.specs import with_container
from tests.unit.stack_releases import (
    history,
    hooked,
    pinned,
    running,
    service,
    settled,
    specs,
    states,
    with_files,
    write,
)


def starts(swarm):
    """The tasks that were started, as (service or `job of SERVICE`, version)."""
    jobs = ((task, task.service_labels.get(ONE_OFF_LABEL)) for task in swarm.started)
    return [
        (f"job of {of}" if of else task.service_name, int(task.spec.container.image[-1])) for task, of in jobs
    ]


@pytest.mark.parametrize(
    ("revisions", "target"),
    [
        ("ok", None),
        ("ok ok", 1),
        ("ok failed superseded failed", 1),
        ("ok ok never", None),
        ("ok ok ok ok:2", 1),
        ("ok ok ok ok:2 ok", 4),
        ("ok ok ok ok:2 ok ok:4", 1),
        ("ok ok ok failed:1", 3),
        ("ok failed ok:1", None),
    ],
)
def test_which_revision_a_rollback_restores(revisions, target):
    def revision(number, text):
        word, _, restores = text.partition(":")
        state = {"ok": "succeeded", "never": "failed"}.get(word, word)
        return StackRevision(
            id="",
            digest=str(number),
            number=number,
            state=state,
            applied_at=word != "never",
            restores=int(restores or 0),
        )

    found = rollback_target([revision(*each) for each in enumerate(revisions.split(), 1)])
    assert (found and found.number) == target


def test_a_rollback_over_three_revisions_restores_exactly_what_ran(swarm, project):
    with_files(project, 1)
    swarm("stack", "deploy", "shop")
    first = specs(swarm)
    with_files(project, 2, secret="new")
    swarm("stack", "deploy", "shop")
    with_files(project, 3, secret="new", config="listen 81\n")
    swarm("stack", "deploy", "shop")
    write(
        project,
        {"api": service(4, networks=["back"], volumes=["data:/d"])},
        networks={"back": {}},
        volumes={"data": {}},
    )
    swarm("stack", "deploy", "--prune", "shop")
    for path in project.rglob("*.*"):
        path.unlink()
    last = specs(swarm)
    plan = swarm("stack", "rollback", "--dry-run", "shop", "1").stdout
    assert "+ service shop_web" in plan and "- service shop_api" in plan and "volume" not in plan
    assert specs(swarm) == last and len(history(swarm)) == 4
    assert plan in swarm("stack", "rollback", "shop", "1").stdout
    (web,) = specs(swarm).values()
    assert web.task.container == first["shop_web"].task.container
    assert "nothing to do" in swarm("stack", "rollback", "--dry-run", "shop", "1").stdout
    assert swarm.objects(lambda view: [each.spec.name for each in view.volumes()]) == ["shop_data"]
    assert swarm.objects(lambda view: [n.spec.name for n in view.networks() if not n.pending_delete]) == [
        "shop_default"
    ]
    assert (states(swarm)[-1], history(swarm)[-1].restores) == ((5, "succeeded"), 1)
    assert swarm("stack", "export", "shop").stdout == swarm("stack", "export", "shop", "1").stdout


def test_a_rollback_updates_dependencies_first(swarm, project):
    for version in (1, 2):
        write(project, {"a": service(version, depends_on=["z"]), "z": service(version)})
        swarm("stack", "deploy", "shop")
    swarm("stack", "rollback", "shop")
    assert starts(swarm)[-2:] == [("shop_z", 1), ("shop_a", 1)]
    assert "no earlier revision that worked" in swarm("stack", "rollback", "shop", code=1).stderr


def test_a_rollback_has_no_canary_phase(swarm, project):
    swarm("network", "create", "--ingress", "ingress")
    routed = {"x-pyswarm": {"domains": ["shop.localhost"], "canary": {"weight": 0.1, "for": "1h"}}}
    write(project, {"web": service(1, **routed)})
    swarm("stack", "deploy", "-d", "shop")
    settled(swarm, (1, "succeeded"))
    write(project, {"web": service(2, **routed)})
    swarm("stack", "deploy", "-d", "shop")
    swarm("service", "promote", "-d", "shop_web")
    settled(swarm, (1, "succeeded"), (2, "succeeded"))
    swarm("stack", "rollback", "-d", "shop")
    settled(swarm, (1, "succeeded"), (2, "succeeded"), (3, "succeeded"))


def test_a_rollback_that_lacks_a_secret_changes_nothing(swarm, project):
    for version in (1, 2):
        with_files(project, version, secret=f"s{version}")
        swarm("stack", "deploy", "shop")
    swarm("secret", "rm", "shop_key")
    before = specs(swarm)
    assert "needs the removed secret shop_key" in swarm("stack", "rollback", "shop", code=1).stderr
    assert specs(swarm) == before and len(history(swarm)) == 2


def test_an_atomic_deploy_rolls_every_service_back(swarm, project):
    write(project, {"web": service(1), "db": service(1)})
    swarm("stack", "deploy", "--atomic", "shop")
    before = specs(swarm)
    write(project, {"web": service(2, environment=["CRASH=1"]), "db": service(2), "new": service(2)})
    stderr = swarm("stack", "deploy", "--atomic", "shop", code=1).stderr
    assert (
        "revision 2 of stack shop failed: shop_web exited with code 3" in stderr
        and "rolled back to revision 1" in stderr
    )
    assert specs(swarm) == before
    assert states(swarm) == [(1, "succeeded"), (2, "failed"), (3, "succeeded")]


def test_an_atomic_deploy_is_rolled_back_on_timeout_by_the_next_leader(tmp_path, project):
    with running(tmp_path / "first") as first:
        write(project, {"web": service(1)})
        first("stack", "deploy", "shop")
        write(project, {"web": service(2, environment=["HANG=1"])})
        first("stack", "deploy", "-d", "--atomic", "--timeout", "1h", "shop")
        first.note(history(first)[-1], started_at=1.0, state="superseded")  # keeps this leader from acting
        objects = first.objects(lambda view: list(view.objects()))
    late = [replace(o, state="deploying") if getattr(o, "number", 0) == 2 else o for o in objects]
    with running(tmp_path / "second", *late) as second:
        settled(second, (1, "succeeded"), (2, "failed"), (3, "succeeded"))
        assert history(second)[1].reason.find("not_converged").argument("seconds") == "3600"
        assert specs(second)["shop_web"].task.container.image == pinned(1)


def test_a_first_atomic_deploy_has_nothing_to_return_to(swarm, project):
    write(project, {"web": service(1, environment=["CRASH=1"], restart="no")})
    stderr = swarm("stack", "deploy", "--atomic", "shop", code=1).stderr
    assert "It was not rolled back: stack shop has no earlier revision that worked" in stderr


def test_pre_deploy_runs_once_per_release_before_any_task_is_replaced(swarm, project):
    write(project, {"web": hooked(1, depends_on=["db"]), "db": service(1)})
    assert "Running the pre_deploy command of shop_web" in swarm("stack", "deploy", "shop").stderr
    assert starts(swarm) == [("shop_db", 1), ("job of shop_web", 1), ("shop_web", 1)]
    assert swarm.started[1].spec.container.args == ("migrate",)
    swarm("stack", "deploy", "shop")
    write(project, {"web": hooked(2, depends_on=["db"]), "db": service(2)})
    swarm("stack", "deploy", "shop")
    swarm("stack", "rollback", "shop")
    assert starts(swarm)[3:] == [
        ("job of shop_web", 2),
        ("shop_db", 2),
        ("shop_web", 2),
        ("shop_db", 1),
        ("shop_web", 1),
    ]
    assert sorted(specs(swarm)) == ["shop_db", "shop_web"]


def test_commands_run_in_dependency_order_and_a_prune_waits_for_them(swarm, project):
    write(project, {"old": service(1)})
    swarm("stack", "deploy", "shop")
    write(project, {"a": hooked(2, depends_on=["z"]), "z": hooked(2)})
    swarm("stack", "deploy", "--prune", "shop")
    assert [name for name, _ in starts(swarm)[1:]] == ["job of shop_z", "shop_z", "job of shop_a", "shop_a"]
    assert sorted(specs(swarm)) == ["shop_a", "shop_z"]


def test_a_failed_pre_deploy_changes_no_service(swarm, project):
    with_files(project, 1)
    swarm("stack", "deploy", "shop")
    before = specs(swarm)
    swarm.played.logs.append(LogMessage(task_id="t", data=b"no such table\n"))
    write(project, {"api": hooked(2, "CRASH", depends_on=["cache"]), "cache": service(2)})
    stderr = swarm("stack", "deploy", "--prune", "shop", code=1).stderr
    assert "the pre_deploy command of shop_api failed: exited with code 3" in stderr
    assert "no such table" in stderr and "No service was changed" in stderr
    assert specs(swarm) == before
    assert "succeeded (current)" in swarm("stack", "history", "shop").stdout.splitlines()[2]
    assert "never ran" in swarm("stack", "rollback", "shop", "2", code=1).stderr


def test_a_running_pre_deploy_blocks_the_next_deploy_until_it_is_cancelled(swarm, project):
    write(project, {"web": hooked(1, "HANG")})
    swarm("stack", "deploy", "-d", "shop")
    write(project, {"web": service(2)})
    assert (
        "pyswarm stack cancel shop" in swarm("stack", "deploy", "--timeout", "100ms", "shop", code=1).stderr
    )
    swarm("service", "rm", "shop_web-pre-deploy-1-1")
    swarm("stack", "deploy", "shop")
    settled(swarm, (1, "failed"), (2, "succeeded"))


def test_a_one_off_has_the_services_settings_but_none_of_its_traffic(swarm, project):
    with_files(
        project, 1, environment=["A=1", "B=2"], ports=[{"target": 80, "mode": "host"}], labels=["proxy=yes"]
    )
    swarm("stack", "deploy", "shop")
    web = specs(swarm)["shop_web"].task
    swarm("stack", "run", "-e", "B=3", "shop", "web", "--", "ls", "-l")
    job = swarm.started[-1]
    container = job.spec.container
    assert (container.image, container.args, container.env) == (pinned(1), ("ls", "-l"), ("A=1", "B=3"))
    assert (container.secrets, container.configs) == (web.container.secrets, web.container.configs)
    assert [(each.target, each.aliases) for each in job.spec.networks] == [(web.networks[0].target, ())]
    assert not job.endpoint.ports and "proxy" not in container.labels
    swarm("stack", "run", "shop", "shop_web", "CRASH", code=3)
    assert list(specs(swarm)) == ["shop_web"] and len(history(swarm)) == 1
    assert "has no service wep (did you mean web?)" in swarm("stack", "run", "shop", "wep", code=6).stderr


def test_a_one_off_cannot_choose_among_the_volumes_of_replicas(swarm, project):
    swarm.played.answers["volume.checkpoint"] = {}

    def write_db(version, **settings):
        db = service(version, volumes=["data:/data"], **{"x-pyswarm": {"volumes_per_slot": True, **settings}})
        write(project, {"db": db}, volumes={"data": {}})

    write_db(1)
    swarm("stack", "deploy", "shop")
    before = specs(swarm)
    write_db(2, pre_deploy="migrate")
    for command in ("run shop db", "deploy shop"):
        assert "pyswarm exec shop_db.1" in swarm("stack", *command.split(), code=1).stderr
    assert specs(swarm) == before


def test_a_one_off_survives_a_prune_but_is_removed_when_its_command_ends(swarm, project, monkeypatch):
    def start(word):
        spec = with_container(one_off(specs(swarm)["shop_web"], word.lower(), [word]), attach_first=True)
        swarm._call(lambda tx: new_service(tx, spec))  # simulates a client that is killed afterwards

    monkeypatch.setattr(reaper, "LINGER", 0.0)
    write(project, {"web": service(1)})
    swarm("stack", "deploy", "shop")
    start("HANG")
    start("DONE")
    swarm.wait_for(lambda view: view.service_named("shop_web-done") is None or None)
    assert "nothing to do" in swarm("stack", "plan", "--prune", "shop").stdout
    swarm("stack", "deploy", "--prune", "shop")
    assert sorted(specs(swarm)) == ["shop_web", "shop_web-hang"]


@pytest.mark.parametrize(("command", "code"), [("report", 0), ("CRASH", 3)])
def test_a_scheduled_job_is_run_now(swarm, project, command, code):
    write(
        project,
        {"job": service(command=command, restart="no", deploy={}, **{"x-pyswarm": {"schedule": "@yearly"}})},
    )
    swarm("stack", "deploy", "shop")
    swarm.played.logs.append(LogMessage(task_id="t", data=b"done\n"))
    assert swarm("stack", "run", "shop", "job", code=code).stdout == "done\n"
    assert starts(swarm) == [("shop_job", 1)] and len(history(swarm)) == 1


def test_a_one_off_does_not_take_its_commands_options_silently(swarm, project):
    write(project, {"db": service(1)})
    swarm("stack", "deploy", "shop")
    for stack in (["shop"], ["-p", "shop"]):
        assert "put -- before" in swarm("stack", "run", *stack, "db", "df", "-h", code=2).stderr
    assert "put -- before" in swarm("stack", "run", "shop", "db", "mysql", "-u", "root", code=2).stderr
    assert "put -- before" not in swarm("stack", "run", "shop", "db", "-u", "root", "--", "ls", "-h").stderr
    assert "Usage:" in swarm("stack", "run", "db", "-h").stdout


def test_a_rollback_says_that_it_does_not_undo_scaling(swarm, project):
    write(project, {"web": service(1), "db": service(1)})
    swarm("stack", "deploy", "shop")
    swarm("service", "scale", "shop_web=2")
    stderr = swarm("stack", "rollback", "shop", "1").stderr
    assert "`pyswarm service scale shop_web=1`" in stderr and "shop_db=" not in stderr
    assert specs(swarm)["shop_web"].mode.replicas == 2
