"""PostgreSQL's files do not get another C library unnoticed."""

from dataclasses import replace

import pytest

from manager import risks as manager_risks
from manager.core.planner import Transaction
from manager.core.staged import Staged
from manager.core.state import State
from manager.mounts.mount_contents import record_contents
from pyswarm.objects import Service, Task, TaskStatus, Volume, VolumeMove
from pyswarm.plumbing.clock import RandomIds
from pyswarm.rules.data.c_libraries import GLIBC, MUSL, OLD_GLIBC, find_c_library
from pyswarm.rules.data.contents import database_as_of, place_of
from pyswarm.rules.databases.sort_order import with_c_library
from pyswarm.specs import ContainerSpec, Mount, ServiceSpec, TaskSpec, VolumeSpec
from pyswarm.status.risks import RiskCode
from tests.unit.service_data import DATA, POSTGRES_16

ALPINE = ("PG_MAJOR=16", "PG_VERSION=16.9")
DEBIAN = ("PG_MAJOR=16", "PG_VERSION=16.9-1.pgdg120+1")


def task_spec(image, env=(), *, volume="data", **container):
    mounts = (Mount(source=volume, target=DATA),)
    return TaskSpec(container=ContainerSpec(image=image, mounts=mounts, **container), image_env=env)


@pytest.mark.parametrize(
    ("task", "library"),
    [
        (task_spec("postgres:16"), GLIBC),
        (task_spec("postgres:16.9-alpine3.22"), MUSL),
        (task_spec("pgvector/pgvector:pg16"), GLIBC),
        (task_spec("timescale/timescaledb:2.17.2-pg16"), MUSL),
        (task_spec("postgres:11"), ""),
        (task_spec("postgres:11", ("PG_MAJOR=11", "PG_VERSION=11.16-1.pgdg90+1")), OLD_GLIBC),
        (task_spec("postgres:11-bullseye"), GLIBC),
        (task_spec("team/postgres:16"), ""),
        (task_spec("team/db:1", ALPINE), MUSL),
        (task_spec("team/db:1", DEBIAN), GLIBC),
        (task_spec("db:alpine", ("PG_MAJOR=16",)).marked_as_built(may_be_in_registry=False), ""),
        (task_spec("postgres:16-alpine", command=("sleep", "1d")), ""),
        (task_spec("redis:7-alpine"), ""),
    ],
)
def test_an_image_shows_its_library_by_its_variables_or_its_name(task, library):
    assert find_c_library(task) == library


class World:
    def __init__(self):
        state = State(RandomIds())
        state.load(
            [Volume(id=name, spec=VolumeSpec(name=name), node_id="n") for name in ("data", "other")], 1
        )
        self.state, self.now = state, 0.0

    def change(self, write, **options):
        """Make a change, and return its risks to the sort order."""
        self.now += 1
        tx = Transaction(self.state, self.now)
        write(tx)
        risks = manager_risks.find(Staged(tx, factory=None, **options))
        self.state = State(RandomIds())
        self.state.load(list(tx.view.objects()), 1)
        return [risk.text for risk in risks if risk.code == RiskCode.SORT_ORDER_CHANGES]

    def deploy(self, task, name="db", **options):
        service = self.state.view.get(Service, name) or Service(id=name, spec=ServiceSpec(name=name))
        return self.change(
            lambda tx: tx.put(replace(service, spec=replace(service.spec, task=task))), **options
        )

    def run(self, spec, name="db", *, reports_library=True):
        """Let a task find the database. An agent before 0.10.0 reports no library."""
        content = replace(place_of(spec.container.mounts[0]), has_content=True, database=POSTGRES_16)
        content = with_c_library(content, spec) if reports_library else content
        task = Task(id="t", service_id=name, spec=spec, status=TaskStatus(contents=(content,)))
        self.change(lambda tx: record_contents(tx, task))

    def remove(self):
        self.change(lambda tx: tx.delete(tx.view.get(Service, "db")))


def running(spec, **options):
    world = World()
    world.deploy(spec)
    world.run(spec, **options)
    return world


@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.parametrize("reports_library", [False, True])
@pytest.mark.parametrize(
    ("old", "new", "is_risk"),
    [
        ("postgres:16-alpine", "postgres:16", True),
        ("postgres:16", "postgres:16-alpine", True),
        ("postgres:16-alpine", "pgvector/pgvector:pg16", True),
        ("postgres:16.8-alpine", "postgres:16.9-alpine", False),
        ("postgres:16-bookworm", "postgres:16-trixie", False),
        ("postgres:16-alpine", "postgres:17", False),  # the upgrade rebuilds the indexes
        ("postgres:16-alpine", "team/postgres:16", False),
    ],
)
def test_another_library_is_a_risk(old, new, is_risk, reports_library, is_removed):
    world = running(task_spec(old), reports_library=reports_library)
    if is_removed:
        world.remove()
    texts = world.deploy(task_spec(new))
    assert len(texts) == is_risk
    assert all("pyswarm database upgrade db" in text for text in texts)


def test_the_node_knows_the_library_of_an_image_whose_spec_lacks_the_variables():
    world = World()
    world.deploy(task_spec("team/db:1", ("PG_MAJOR=16",)))
    world.run(task_spec("team/db:1", ALPINE))
    assert world.deploy(task_spec("team/db:2", DEBIAN))


def test_a_task_without_the_server_leaves_the_record():
    world = running(task_spec("team/db:1", ALPINE))
    world.remove()
    world.run(task_spec("busybox"), "copy")
    assert world.deploy(task_spec("postgres:16"))


def test_an_accepted_library_is_no_new_risk_and_one_that_never_ran_can_be_undone():
    world = running(task_spec("postgres:16-alpine"))
    assert world.deploy(task_spec("postgres:16"))
    assert not world.deploy(task_spec("postgres:16.9"))
    assert not world.deploy(task_spec("postgres:16-alpine"))


def test_an_image_is_judged_only_once_it_is_built():
    world = running(task_spec("db", ALPINE))
    assert not world.deploy(task_spec(f"db@sha256:{'1' * 64}", DEBIAN), unbuilt=("db",))


def test_a_copy_from_another_library_is_a_risk():
    world = running(task_spec("postgres:16"))
    world.run(task_spec("postgres:16-alpine", volume="other"), "staging")
    move = VolumeMove(to="n", source="other", group="data")
    (text,) = world.change(lambda tx: tx.put(replace(tx.view.get(Volume, "data"), move=move)))
    assert "glibc on files that were written with musl" in text


def test_a_volume_remembers_the_library_of_its_older_backups():
    world = running(task_spec("postgres:16-alpine"))
    backed_up_at = world.now
    world.run(task_spec("postgres:16"))
    assert database_as_of(world.state.view.get(Volume, "data"), "/", backed_up_at).c_library == MUSL
