"""Data that a service wrote is still at its path, unless a notice says where it is."""

import io
from dataclasses import replace
from types import SimpleNamespace

import pytest

from cli.machine.volume_guard import check_volumes
from cli.output.status_line import StatusLine
from manager import query
from manager.core.factory import ObjectFactory
from manager.core.staged import Staged
from manager.data.requests.copy_requests import copy_volume
from manager.data.risks.mount_risks import find_left_data
from manager.data.volumes.copies import clone_command
from manager.dispatcher.records import report
from manager.nodes.changes import volumes_held_by
from manager.notifications import problems
from manager.releases import order
from manager.releases.outcome import Outcome, decide
from manager.stacks import changes as stack_changes
from pyswarm.api import DeployRequest
from pyswarm.errors import Conflict
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import StackRevision, TaskStatusUpdate, VolumeMove, volume_name
from pyswarm.objects.anonymous_volumes import mounts_of
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.services.convergence.deadline import ProgressDeadline
from pyswarm.rules.tasks.states import running
from pyswarm.rules.volumes import left_data
from pyswarm.rules.volumes.data_loss import removal_warnings
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.specs import STACK_LABEL, Mount, ServiceSpec, UpdateConfig, VolumeSpec, with_container
from pyswarm.status.codes import Code
from pyswarm.status.risks import describe_risk
from tests.golden.stage import Stage

SHOP = {STACK_LABEL: "shop"}
ANONYMOUS, OLD, NEW = (Mount(source=name, target="/db") for name in ("", "old", "new"))


def service(*mounts, name="db", image="db", **fields):
    spec = ServiceSpec(**{"name": name, "labels": {**SHOP, DEFAULTS_LABEL: "compose"}, **fields})
    return with_container(spec, image=image, mounts=mounts)


class Shop(Stage):
    def __init__(self, *services):
        super().__init__("node n1 n2")
        assert not self.deploy(*services)
        for task in filter(running, list(self.view.tasks())):
            if ANONYMOUS in task.spec.container.mounts and DEFAULTS_LABEL in task.service_labels:
                update = TaskStatusUpdate(
                    task_id=task.id, status=replace(task.status, written_volumes=("/db",))
                )
                self.apply(report, [update], SimpleNamespace(node_id=task.node_id))

    def apply(self, change, *arguments):
        results = []
        self._change(lambda tx: results.append(change(tx, *arguments)))
        self.tick(60)
        return results[0]

    def deploy(self, *services):
        names = {m.source for spec in services for m in spec.task.container.mounts if m.type == "volume"}
        volumes = tuple(VolumeSpec(name=name, labels=SHOP) for name in sorted(names - {""}))
        request = DeployRequest(stack="shop", services=services, volumes=volumes, prune=True)

        def deploy(tx):
            stack_changes.deploy(tx, ObjectFactory(None, bytes, bytes), request)
            return list(find_left_data(Staged(tx, None, "shop")))

        return self.apply(deploy)

    def copy(self, source, target):
        return self.apply(copy_volume, query.find(self.view, "volume", source), target, lambda _: True)

    @property
    def notices(self):
        return left_data.in_volumes(self.view.volumes(), with_unused=True)

    @property
    def mounted(self):
        return [volume_name(task, m) for task in filter(running, self.view.tasks()) for m in mounts_of(task)]


@pytest.mark.parametrize("is_purged", [False, True])
def test_a_volume_that_is_first_written_at_shutdown_shares_the_fate_of_its_stacks_volumes(is_purged):
    shop = Shop(service())
    (task,) = shop.view.tasks()

    def remove(tx):
        stack_changes.remove_stack(tx, "shop")
        if is_purged:
            order.note_purge(tx, "shop")
        status = replace(task.status, written_volumes=("/data",))
        report(tx, [TaskStatusUpdate(task_id=task.id, status=status)], SimpleNamespace(node_id=task.node_id))

    shop.tick(1)
    shop.apply(remove)
    assert [is_kept(volume) for volume in shop.view.volumes()] == [is_purged]


@pytest.mark.parametrize(
    ("before", "after", "source", "target"),
    [
        (service(OLD), service(NEW), "old", "new"),
        (service(OLD, labels=SHOP), service(NEW, labels=SHOP), "old", "new"),
        (service(OLD), service(ANONYMOUS), "old", "db:/db"),
        (service(OLD), service(OLD, volumes_per_slot=True), "old", "old.1"),
        (service(ANONYMOUS), service(ANONYMOUS, name="sql"), "db:/db", "sql:/db"),
        (service(OLD), service(NEW, name="sql"), "old", "new"),
    ],
)
def test_the_command_in_the_notice_brings_the_data_over(before, after, source, target):
    shop = Shop(before)
    (notice,) = shop.deploy(after)
    assert f"`pyswarm volume copy {source} {target}`" in notice.text
    assert [
        problem.notice.body for problem in problems.find(shop.view, {}, shop.now).values() if problem.notice
    ] == [notice.text]
    assert not shop.deploy(after), "a later deploy does not ask again"
    filled = shop.copy(source, target)
    shop.new_leader()
    assert (shop.mounted, shop.notices) == ([filled.spec.name], [])
    assert not any(volume.move or volume.trouble for volume in shop.view.volumes())


@pytest.mark.parametrize(
    ("before", "after", "copies_first"),
    [
        (service(OLD), service(NEW), True),
        (service(OLD), service(NEW, name="sql"), True),
        (service(OLD), service(replace(NEW, volume_subpath="content")), False),
        (service(OLD), service(OLD, volumes_per_slot=True), False),
        (service(ANONYMOUS), service(ANONYMOUS, name="sql"), False),
    ],
)
def test_a_refusal_says_whether_the_copy_comes_before_or_after_the_change(before, after, copies_first):
    (risk,) = Shop(before).deploy(after)
    text = describe_risk(risk)
    assert ("`pyswarm service rm db`" in text) == copies_first
    assert ("After that, `pyswarm volume copy" in text) != copies_first


@pytest.mark.parametrize("mounts", [[], [replace(OLD, target="/other")], [replace(OLD, volume_subpath="v2")]])
def test_a_notice_ends_when_the_mount_returns(mounts):
    shop = Shop(service(OLD))
    assert shop.deploy(service(*mounts)) == shop.notices != []
    shop.deploy(service(OLD))
    assert all(notice.argument("path") != "/db" for notice in shop.notices)


@pytest.mark.parametrize(
    "after", [service(OLD, image="db:2"), service(OLD, name="sql"), service(replace(OLD, read_only=True))]
)
def test_data_that_stays_at_its_path_needs_no_notice(after):
    shop = Shop(service(OLD))
    assert shop.deploy(after) == shop.notices == []


def test_an_anonymous_volume_that_gets_a_name_is_copied_and_a_rollback_names_the_newer_data():
    shop = Shop(service(ANONYMOUS))
    assert shop.deploy(service(NEW)) == shop.notices == []
    assert shop.mounted == ["new"]
    assert sum(bool(task.status.started_at) for task in shop.view.tasks()) == 2
    assert query.find(shop.view, "volume", "db:/db").uses[0].settled
    assert "volume copy new db:/db" in shop.deploy(service(ANONYMOUS))[0].text
    assert "volume copy db:/db new" in shop.deploy(service(NEW))[0].text, "a used volume is not overwritten"


def test_an_automatic_rollback_names_the_volume_of_the_failed_version():
    shop = Shop(service(OLD))
    shop.deploy(service(NEW, image="crash", update=UpdateConfig(failure_action="rollback")))
    assert [notice.argument("volume") for notice in shop.notices] == ["new"]
    assert "db has the earlier data of old. To replace that" in shop.notices[0].text


def test_a_removed_stack_is_compared_with_its_next_deploy():
    shop = Shop(service(OLD))
    shop.apply(stack_changes.remove_stack, "shop")
    assert not shop.notices
    assert shop.deploy(service(NEW))


def test_data_in_a_nodes_directory_is_named_too():
    mount = Mount(type="bind", source="/srv/db", target="/db")
    shop = Shop(service(mount, labels=SHOP))
    assert not shop.deploy(service(mount, image="db:2", labels=SHOP))
    assert [notice.code for notice in shop.deploy(service(NEW, labels=SHOP))] == [Code.DATA_LEFT_ON_NODE]


@pytest.mark.parametrize("after", [service(), service(replace(OLD, target="/other")), service(name="web")])
def test_data_that_no_service_misses_raises_no_alarm(after):
    shop = Shop(service(OLD))
    assert [risk.code for risk in shop.deploy(after)] == ["data-unused"]
    assert not left_data.in_volumes(shop.view.volumes())
    assert not any(problem.notice for problem in problems.find(shop.view, {}, shop.now).values())


def test_a_volume_is_left_only_once_even_if_the_stack_is_removed():
    shop = Shop(service(OLD))
    assert shop.deploy(service(NEW))
    shop.apply(stack_changes.remove_stack, "shop")
    assert not shop.deploy(service(NEW))


def test_a_volume_that_a_service_writes_to_is_not_copied():
    with pytest.raises(Conflict, match="db can still write to old"):
        Shop(service(OLD), service(NEW, name="sql")).copy("old", "new")


def test_a_new_service_without_a_volume_at_the_path_is_not_offered_the_data():
    shop = Shop(service(OLD))
    shop.deploy(service(name="web"))
    assert [notice.argument("target") for notice in shop.notices] == [""]


@pytest.mark.parametrize(("target", "stays"), [("new", False), ("trial", True)])
def test_a_notice_ends_when_its_service_gets_the_data_from_a_backup(target, stays):
    other = service(replace(NEW, source="trial"), name="other")
    shop = Shop(service(OLD), other)
    assert "which replaces any data in new" in shop.deploy(service(NEW), other)[0].text
    volume = query.find(shop.view, "volume", target)
    move = VolumeMove(to=volume.node_id, group=volume.id, phase="finished", snapshot="old:latest")
    shop.apply(lambda tx: tx.put(replace(volume, move=move)))
    assert bool(shop.notices) == stays


def test_removing_the_node_of_a_former_volume_stops_no_service():
    shop = Shop(service(ANONYMOUS))
    shop.deploy(service(NEW))
    view, former = shop.view, query.find(shop.view, "volume", "db:/db")
    (warning,) = removal_warnings(
        view.node(former.node_id), list(view.nodes()), [former], list(view.services())
    )
    assert "stays down" not in warning


async def test_leaving_with_left_data_warns():
    shop = Shop(service(OLD))
    shop.deploy(service())

    async def ask():
        return volumes_held_by(shop.view, query.find(shop.view, "volume", "old").node_id)

    status = StatusLine(io.StringIO(), SystemClock())
    warnings = await check_volumes(ask, status, manager=False, force=False, abandon=False, purge=False)
    assert "only copy of volume old, with data that a service has left behind" in warnings[0]


def test_a_release_waits_for_its_own_copy_however_long_that_takes():
    shop = Shop(service(ANONYMOUS))
    shop.do("freeze")
    shop.deploy(service(NEW, update=UpdateConfig(failure_action="rollback")))
    revision = StackRevision(id="r", stack="shop", state="deploying", services=("db",), started_at=shop.now)
    deadline = ProgressDeadline(shop.now)
    for _ in range(9):
        shop.tick(700)
        assert decide(shop.view, revision, shop.now, deadline) is None
    assert "into which data is being copied" in shop.ends()
    shop.do("thaw")
    shop.tick(10)
    assert (decide(shop.view, revision, shop.now, deadline), shop.mounted) == (Outcome(), ["new"])


def test_a_copy_that_a_rollback_has_ended_is_made_by_the_next_deploy():
    shop = Shop(service(ANONYMOUS))
    shop.do("freeze")
    shop.deploy(service(NEW))
    shop.deploy(service(ANONYMOUS))
    shop.do("thaw")
    assert shop.deploy(service(NEW)) == shop.notices == []
    assert shop.mounted == ["new"] and query.find(shop.view, "volume", "db:/db").uses[0].settled


def test_a_copy_between_project_volumes_includes_the_record_of_shipped_files():
    old, new = (replace(mount, volume_subpath="content") for mount in (OLD, NEW))
    shop = Shop(service(old))
    shop.deploy(service(new))
    shop._put(replace(shop.view.service_named("db"), spec=service(replace(new, project_path="./new"))))
    clone = clone_command(shop.view, query.find(shop.view, "volume", "new"), "old", "scratch")
    assert (clone.source_subpath, clone.subpath) == ("/", "/")
