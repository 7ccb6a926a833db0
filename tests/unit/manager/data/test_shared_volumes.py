"""`volumes_from` shares the anonymous volumes of another service's first replica."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from compose.load import load_project
from compose.volumes_from import volume_sources
from manager import query
from manager.auth import rbac
from manager.core.factory import ObjectFactory
from manager.data.risks.data_warnings import data_warnings
from manager.data.volumes.groups import consistency_group, restore_group
from manager.data.volumes.users import move_group
from manager.dispatcher.records import report
from manager.stacks import changes as stack_changes
from pyswarm.api import DeployRequest
from pyswarm.errors import PermissionDenied
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import Grant, TaskState, TaskStatusUpdate, volume_name
from pyswarm.objects.anonymous_volumes import RENEWED_LABEL, mounts_of
from pyswarm.rules.tasks.states import running
from pyswarm.rules.volumes import left_data
from pyswarm.specs import STACK_LABEL, Mount, ServiceSpec, VolumeSource, VolumeSpec, with_container
from tests.golden.stage import Stage

ANONYMOUS, LOG = Mount(target="/db"), Mount(source="shop_log", target="/log")


def service(name, *mounts, stack="shop", **container):
    spec = ServiceSpec(name=name, labels={STACK_LABEL: stack, DEFAULTS_LABEL: "compose"})
    return with_container(spec, image="app", mounts=mounts, **container)


def sharer(*mounts, stack="shop", **source):
    return service(
        "shop_app", *mounts, stack=stack, volume_sources=(VolumeSource(service="shop_data", **source),)
    )


OWNER = service("shop_data", ANONYMOUS, shared_with=("shop_app",))


class Shop(Stage):
    def __init__(self, *services):
        super().__init__("node n1 n2 n3")
        self.deploy(*services)

    def deploy(self, *services, access=None):
        stack = services[0].labels[STACK_LABEL]
        names = sorted({m.source for spec in services for m in spec.task.container.mounts} - {""})
        volumes = tuple(VolumeSpec(name=name, labels={STACK_LABEL: stack}) for name in names)

        def change(tx):
            stack_changes.deploy(
                tx,
                ObjectFactory(None, bytes, bytes),
                DeployRequest(stack=stack, services=services, volumes=volumes),
            )
            if access:
                access.authorize(tx.view, tx.changes)

        self._change(change)
        self.tick(60)

    def running(self, name):
        return next((t for t in self.view.tasks() if running(t) and t.service_name == name), None)

    def mounted(self, name="shop_app"):
        task = self.running(name)
        return {m.target: volume_name(task, m) for m in mounts_of(task)}

    def report_volume(self, name="shop_data"):
        task = self.running(name)
        update = TaskStatusUpdate(task_id=task.id, status=replace(task.status, written_volumes=("/db",)))
        self._change(lambda tx: report(tx, [update], SimpleNamespace(node_id=task.node_id)))
        self.tick(60)
        return query.find(self.view, "volume", f"{name}:/db")


@pytest.mark.parametrize("read_only", [False, True])
def test_a_sharer_waits_for_the_volume_and_joins_its_groups(read_only):
    shop = Shop(OWNER, sharer(ANONYMOUS, LOG, read_only=read_only))
    assert not shop.running("shop_app")
    shared, log = shop.report_volume(), query.find(shop.view, "volume", "shop_log")
    assert shop.mounted() == {"/db": shared.spec.name, "/log": "shop_log"}
    assert shop.running("shop_app").node_id == shared.node_id
    assert [mount.read_only for mount in shop.running("shop_app").shared_mounts] == [read_only]
    for volume in (shared, log):
        assert len(consistency_group(shop.view, volume)) == len(move_group(shop.view, volume)) == 2
        assert len(restore_group(shop.view, volume)) == (1 if read_only else 2)


def test_a_sharer_follows_a_renewed_volume():
    shop = Shop(OWNER, sharer())
    old = shop.report_volume()
    shop.deploy(with_container(OWNER, labels={RENEWED_LABEL: "1"}), sharer())
    assert shop.report_volume().spec.name == shop.mounted()["/db"] != old.spec.name
    assert not left_data.in_volumes(shop.view.volumes())


def test_both_services_wait_for_a_lost_volume_by_its_alias():
    shop = Shop(OWNER, sharer())
    shop.do(f"down {shop.report_volume().node_id}")
    shop.tick(60)
    waiting = [task.status.err for task in shop.view.tasks() if task.status.state == TaskState.PENDING]
    assert ["holds the volume shop_data:/db" in text for text in waiting] == [True, True]


def test_scaling_down_keeps_the_first_replica():
    shop = Shop(replace(OWNER, mode=replace(OWNER.mode, replicas=3)))
    first = next(task for task in shop.view.tasks() if task.slot == 1)
    shop._change(lambda tx: tx.put(replace(first, desired_state=TaskState.SHUTDOWN)))
    shop.deploy(OWNER)
    assert shop.running("shop_data").slot == 1


def test_a_shared_volume_that_gets_a_name_keeps_its_data():
    shop, named = Shop(OWNER, sharer()), Mount(source="shop_db", target="/db")
    shop.report_volume()
    shop.deploy(with_container(OWNER, mounts=(named,)), sharer(named))
    assert shop.mounted() == shop.mounted("shop_data") == {"/db": "shop_db"}
    assert not left_data.in_volumes(shop.view.volumes())


def test_a_sharer_keeps_its_own_data_with_a_warning():
    shop = Shop(service("shop_data", ANONYMOUS), service("shop_app", ANONYMOUS))
    own = shop.report_volume("shop_app")
    shop.deploy(OWNER, sharer(ANONYMOUS))
    shop.report_volume()
    assert shop.mounted() == {"/db": own.spec.name}
    assert "keeps its own data in shop_app:/db" in "".join(
        note.text for note in data_warnings(shop.view, shop.view.services())
    )


@pytest.mark.parametrize(
    ("owner", "other"),
    [
        (service("shop_data", ANONYMOUS), sharer()),
        (OWNER, sharer(stack="blog")),
        (OWNER, sharer(except_paths=("/db",))),
    ],
)
def test_a_volume_is_shared_only_if_both_services_of_one_stack_ask(owner, other):
    shop = Shop(owner)
    shop.report_volume()
    shop.deploy(other)
    assert shop.mounted() == {}


@pytest.mark.parametrize(("privileged", "plain"), [(OWNER, sharer()), (sharer(), OWNER)])
def test_an_operator_cannot_change_the_partner_of_a_privileged_service(privileged, plain):
    operator = rbac.Access(name="ann", grants=(Grant(role="operator", stack="shop"),))
    shop = Shop(privileged, plain)
    shop.deploy(with_container(plain, image="app:2"), access=operator)
    shop.deploy(with_container(privileged, privileged=True))
    assert rbac.is_privileged(shop.view, plain.task)
    with pytest.raises(PermissionDenied, match=f"volumes shared with {privileged.name}"):
        shop.deploy(with_container(plain, image="app:3"), access=operator)


def test_sources_are_passed_on(tmp_path):
    file = tmp_path / "compose.yml"
    file.write_text("""
services:
  a: {image: x}
  b: {image: x, volumes_from: ["a:ro"], volumes: [/own/]}
  c: {image: x, volumes_from: [b]}
  d: {image: x, volumes_from: [b], deploy: {mode: global}}
""")
    services = load_project([file], environ={}, project_name="p").services
    sources = volume_sources("p", {f"p_{name}": declared for name, declared in services.items()})
    assert sources["p_c"] == (
        VolumeSource(service="p_a", read_only=True, except_paths=("/own",)),
        VolumeSource(service="p_b"),
    )
    assert sources["p_d"] == ()
