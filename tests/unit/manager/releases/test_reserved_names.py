"""A name in a stack's files never resolves to another stack's service, as the stack's tasks see it on their node."""

from dataclasses import replace

import pytest

from manager.auth.rbac import Access
from manager.core.factory import ObjectFactory
from manager.dispatcher.assignments import assignments_for
from manager.releases import deploys, edits
from manager.stacks import changes as stack_changes
from node_agent.network.plan.service_names import by_priority, lookup, zone
from pyswarm.api import DeployRequest, Release
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import alive
from pyswarm.specs import NetworkAttachmentSpec, NetworkSpec, ServiceSpec, TaskSpec, with_container
from tests.golden.stage import Stage
from tests.unit.manager.migrations.stores import upgrade

FACTORY = ObjectFactory(lambda view, spec: None, bytes, bytes)


def service(stack, key, *aliases, network="shared", image="a:1", **fields):
    task = TaskSpec(networks=(NetworkAttachmentSpec(target=network, aliases=(key, *aliases)),))
    spec = ServiceSpec(name=f"{stack}_{key}", labels=stack_labels(stack), task=task, **fields)
    return with_container(spec, image=image)


APP, DB = service("staging", "app"), service("staging", "db", "SQL")


class Stacks(Stage):
    """Production, which runs on the network `shared`, and staging."""

    def __init__(self):
        super().__init__("node n1")
        self.apply(lambda tx: [FACTORY.network(tx, NetworkSpec(name=name)) for name in ("shared", "back")])
        self.deploy(service("shop", "db", "sql"), service("shop", "mail"), stack="shop")

    def apply(self, change):
        self._change(change)
        self.tick(1)

    def deploy(self, *services, stack="staging", **fields):
        request = DeployRequest(stack=stack, services=services, release=Release(), **fields)
        self.apply(lambda tx: deploys.deploy(tx, FACTORY, request, Access()))

    def remove(self, name):
        def change(tx):
            tx.put(replace(tx.view.service_named(name), pending_delete=True))
            edits.record_changes(tx, FACTORY)

        self.apply(change)
        self.tick(30)
        assert self.view.service_named(name) is None

    def answers(self, name, asker="staging_app"):
        """Return the services to which the name leads, for each of the asker's tasks, oldest first."""
        assigned = assignments_for(self.view, next(iter(self.view.nodes())).id)
        zones = {table.network.id: zone(table) for table in assigned.networks}
        owners = {entry.vip: entry.name for table in assigned.networks for entry in table.services}
        owners |= {member.address: "a task" for table in assigned.networks for member in table.members}
        tasks = [t for t in assigned.tasks if t.service_name.startswith(asker) and alive(t.status.state)]
        found = (
            lookup([zones[id] for id in by_priority(task)], name, "staging", task.reserved_names)
            for task in sorted(tasks, key=lambda task: task.meta.created_at)
        )
        return [[owners[address] for address in addresses or ()] for addresses in found]


@pytest.mark.parametrize("name", ["db", "sql", "tasks.db", "db.shared", "tasks.sql.shared"])
def test_a_first_deploys_command_does_not_reach_another_stack(name):
    cluster = Stacks()
    cluster.deploy(replace(APP, pre_deploy=("migrate",)), DB)
    assert cluster.answers(name, "staging_app-pre-deploy") == [[]]
    assert cluster.answers("mail", "staging_app-pre-deploy") == [["shop_mail"]]
    assert cluster.answers("shop_db", "staging_app-pre-deploy") == [["shop_db"]]


def test_a_removed_service_keeps_its_names_until_the_files_drop_it():
    cluster = Stacks()
    cluster.deploy(APP, DB)
    assert cluster.answers("db") == [["staging_db"]]
    cluster.remove("staging_db")
    assert cluster.answers("db") == cluster.answers("sql") == [[]]
    cluster.do("force staging_app")
    cluster.tick(30)
    assert cluster.answers("db") == [[]], "a new task"
    cluster.deploy(APP)
    assert cluster.answers("db") == [["shop_db"]]


def test_a_service_on_another_network_keeps_its_names():
    cluster = Stacks()
    cluster.deploy(APP, service("staging", "db", network="back"))
    assert cluster.answers("db") == [[]]


def test_an_old_version_does_not_reach_another_stack_by_a_pruned_name():
    cluster = Stacks()
    cluster.deploy(with_container(APP, image="busy"), DB)
    cluster.deploy(APP, service("staging", "postgres"), prune=True)
    assert cluster.view.service_named("staging_db") is None
    assert cluster.answers("db") == [[], ["shop_db"]]


def test_a_stopping_stack_does_not_reach_another_stack():
    cluster = Stacks()
    cluster.deploy(with_container(APP, image="busy"), DB)
    cluster.apply(lambda tx: stack_changes.remove_stack(tx, "staging"))
    assert cluster.view.service_named("staging_db") is None
    assert cluster.answers("db") == [[]]


def test_running_tasks_keep_another_stacks_name_while_a_deploy_waits_for_its_command():
    cluster = Stacks()
    cluster.deploy(service("staging", "web"))
    cluster.deploy(service("staging", "web"), replace(APP, pre_deploy=("migrate",)), DB)
    assert cluster.answers("db", "staging_web") == [["shop_db"]]
    assert cluster.answers("db", "staging_app-pre-deploy") == [[]]


def test_a_stack_that_joins_later_does_not_take_over_a_name():
    cluster = Stacks()
    own = NetworkSpec(name="staging_default", labels=stack_labels("staging"))
    cluster.deploy(*(service("staging", key, network=own.name) for key in ("app", "db")), networks=(own,))
    cluster.remove("staging_db")
    cluster.deploy(service("blog", "db", network=own.name), stack="blog")
    assert cluster.answers("db") == [[]]


def test_a_revision_of_an_older_release_reserves_its_services_names():
    cluster = Stacks()
    cluster.deploy(APP, DB)
    upgrade(cluster, replace(cluster.view.revisions("staging")[-1], declared_names=()))
    cluster.remove("staging_db")
    assert cluster.answers("db") == [[]]
