"""What a restore does to a stack's code, settings and volumes. Its data comes from a checkpoint."""

import re
import shlex
import time
from dataclasses import replace
from unittest import mock

import pytest

from manager.data.restore_points import replaced
from manager.releases import rollbacks, skipped_steps
from manager.releases.restores.restore_plans import for_0_10_0
from pyswarm.api import CompletedVolume, RestoredCode, RestoredVolume, RestorePlan, StayingData
from pyswarm.objects import GitSettings, GitSource, Replacement, Volume, VolumeMove
from tests.golden.stage import Stage
from tests.unit.cli_manager import at_terminal
from tests.unit.manager.data.staged_volumes import DATABASE
from tests.unit.restore_points import (
    ROLLBACK,
    list_restored,
    read_image,
    release,
    restore,
    run,
)
from tests.unit.stack_releases import history, pinned, specs
from tests.unit.staged_risks import risks_of


@pytest.fixture
def shop(restorable_shop):
    return restorable_shop


def test_code_and_data_go_back_and_forth_together(shop, project, monkeypatch):
    release(shop, project)
    assert "shop_data loses the writes after" in run(shop, f"{ROLLBACK} --dry-run")
    with monkeypatch.context() as terminal:
        at_terminal(terminal)
        assert "Are you sure" in run(shop, ROLLBACK, 130)
    assert (read_image(shop), list_restored(shop), len(history(shop))) == (pinned(2), [], 2)

    assert "`pyswarm stack restore shop --undo`" in restore(shop)
    assert (read_image(shop), list_restored(shop)) == (pinned(1), ["shop_data", "shop_uploads"])
    assert history(shop)[-1].services == ("shop_db", "shop_web"), "it stopped both, so it answers for both"
    restore(shop, "stack restore shop --undo")
    assert read_image(shop) == pinned(2)
    assert [revision.restores for revision in history(shop)] == [0, 0, 1, 2]


@pytest.mark.parametrize(("home", "is_refused"), [("up", False), ("down", True)])
def test_a_restore_needs_an_acceptance_only_if_it_cannot_keep_what_it_replaces(home, is_refused):
    view = Stage(*DATABASE, f"{home} n1").view
    data = replace(view.by_name(Volume, "data"), stored_on="n1")
    replacement = Replacement(id="r", service_id="", stack="shop", state="committed")
    committed = replace(data, move=VolumeMove(to="n2", group=data.id).with_scratch("new", replacement))
    objects = [data if obj.id == data.id else obj for obj in view.objects()]
    codes = [risk.code for risk in risks_of(objects, lambda tx: tx.put(committed))]
    assert ("writes-lost" in codes) == is_refused


def test_a_later_guard_stays_and_git_pauses(shop, project):
    release(shop, project, allow="192.0.2.1")
    shop._call(lambda tx: tx.put(GitSource(id="shop", settings=GitSettings(follow=True))))
    restore(shop)
    assert read_image(shop) == pinned(1) and specs(shop)["shop_web"].domains[0].allow
    assert shop.objects(lambda view: view.stack("shop").repository.paused)


def test_a_service_keeps_its_constraints_if_no_node_meets_the_old_ones(shop, project):
    node = shop.objects(lambda view: view.node(view.by_name(Volume, "shop_uploads").node_id))
    run(shop, f"node update --label-add server=old {node.id}")
    run(shop, "service update --yes --constraint-add node.labels.server==old shop_web")
    release(shop, project)
    run(shop, f"node update --yes --label-add server=new {node.id}")
    run(
        shop,
        "service update --yes --constraint-add node.labels.server==new shop_web",
    )
    assert "shop_web keeps its present placement" in run(shop, f"{ROLLBACK} --dry-run")
    restore(shop)
    assert read_image(shop) == pinned(1)
    assert specs(shop)["shop_web"].task.placement.constraints == ("node.labels.server==new",)


def test_a_renamed_volume_returns_and_its_successor_stays(shop, project):
    release(shop, project, files="media")
    assert "shop_media stays as it is" in restore(shop)
    assert list_restored(shop) == ["shop_data", "shop_uploads"]
    assert [mount.source for mount in specs(shop)["shop_web"].task.container.mounts] == ["shop_uploads"]


def test_another_writer_of_a_volume_is_a_risk_and_runs_again(shop, project):
    release(shop, project)
    run(shop, f"service create --yes --name resizer --mount src=shop_uploads,dst=/u {pinned(1)}")
    assert "also changes shop_uploads, which resizer writes to" in run(shop, ROLLBACK, 4)
    restore(shop, accept="other-data-restored")
    shop.wait_for(lambda _: sum(task.service_name == "resizer" for task in shop.started) == 2 or None)


def test_a_narrowed_restore_says_what_stays_and_why(shop, project):
    release(shop, project)
    plan = run(shop, "stack restore shop --only uploads --dry-run")
    assert "shop_data stays as it is: you have left it out" in plan and "like the data that it needs" in plan
    assert "has no volume upload, only shop_data, shop_uploads" in run(
        shop, "stack restore shop --only upload", 6
    )
    assert "`pyswarm volume restore --path PATH shop_uploads`" in plan
    restore(shop, "stack restore shop --only uploads", accept="files-older-than-database")
    assert (read_image(shop), list_restored(shop)) == (pinned(2), ["shop_uploads"])


@pytest.mark.parametrize("narrowing", ["", "--except data"])
def test_a_time_without_a_copy_names_the_command_for_the_last_one(shop, project, narrowing):
    release(shop, project)
    later = shop.objects(lambda view: view.stack("shop").restore_points[-1].at) + 1
    shop.wait_for(lambda _: time.time() > later or None)
    refusal = run(shop, f"stack restore shop --at {int(later)} {narrowing}", 1)
    plan = shop(*shlex.split(re.search("`pyswarm (.*?)`", refusal)[1]), "--dry-run")
    assert ("you have left it out" in plan.stdout + plan.stderr) == bool(narrowing)


def test_a_client_of_0_10_0_gets_a_plan_that_it_can_show_and_carry_out():
    database, emptied = RestoredVolume(name="data", snapshot="1"), RestoredVolume(name="new", title="new")
    plan = RestorePlan(
        code=RestoredCode(stack="shop"),
        volumes=(database, emptied),
        completed=(CompletedVolume(name="uploads", title="uploads"),),
        staying=(StayingData(title="queue", cause="older"), StayingData(title="/srv", cause="bind")),
    )
    old = for_0_10_0(plan)
    assert old.volumes == (database,)
    causes = {data.title: data.cause for data in old.staying}
    assert causes == {"queue": "not-saved", "/srv": "bind", "uploads": "newest", "new": "not-saved"}


def test_an_undo_does_not_migrate_again(shop, project):
    release(shop, project)
    restore(shop)
    with mock.patch.object(replaced, "make_commands_due", return_value=[]) as make_commands_due:
        restore(shop, "stack restore shop --undo")
    assert not make_commands_due.called


def test_a_step_that_an_undo_has_skipped_is_not_skipped_for_good(shop, project):
    release(shop, project)
    restore(shop)
    with mock.patch.object(rollbacks, "find_steps", return_value={"shop_web"}):
        with mock.patch.object(skipped_steps, "_skip") as skip:
            restore(shop, "stack restore shop --undo")
    assert (skip.call_count > 0, history(shop)[-1].skipped_steps) == (True, ())
