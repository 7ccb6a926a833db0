"""`compose down`, `compose rm` and `volume prune` delete only the volumes that the user asked them to."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from pyswarm.docker.labels import ANONYMOUS, KEPT_OF
from pyswarm.objects import SLOT_OF_LABEL, Service, Task, TaskState, TaskStatus, Volume
from pyswarm.rules.volumes.data_loss import anonymous_paths
from pyswarm.specs import (
    PROJECT_LABEL,
    STACK_LABEL,
    ContainerSpec,
    Mount,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from tests.unit.cli_manager import CliManager, live_manager

OWN = {STACK_LABEL: "shop"}
COMPOSE = """
name: shop
services:
  db: {image: busybox, volumes: ["data:/data", "protected:/protected", /scratch]}
volumes:
  data: {}
  protected: {external: true, name: shop_protected}
"""
VOLUMES = {
    "shop_data": OWN,
    "shop_data.1": {**OWN, SLOT_OF_LABEL: "shop_data"},
    "shop_data.kept-20260101-000000": {**OWN, KEPT_OF: "shop_data"},
    "shop_protected": OWN,  # created by the project before the file declared it external
    "shop_former": OWN,
}
ON_NODES = ("shop_data", "shop_former", "anonymous-1", "stray")
MOUNTS = (
    Mount(source="shop_data", target="/data", volume_labels=OWN),
    Mount(source="shop_protected", target="/protected"),
    Mount(source="anonymous-{{.Task.Slot}}", target="/scratch", volume_labels={**OWN, ANONYMOUS: ""}),
)


@contextmanager
def cluster(run_dir: Path, *, replicas: int = 1, per_slot: bool = False) -> Iterator[CliManager]:
    spec = ServiceSpec(
        name="shop_db",
        labels={**OWN, PROJECT_LABEL: "shop"},
        mode=ServiceMode(replicas=replicas),
        task=TaskSpec(container=ContainerSpec(image="busybox", mounts=MOUNTS)),
        volumes_per_slot=per_slot,
        stopped=bool(replicas),
    )
    volumes = [Volume(id=name, spec=VolumeSpec(name=name, labels=labels)) for name, labels in VOLUMES.items()]
    with live_manager(run_dir, Service(id="s" * 25, spec=spec), *volumes) as manager:
        manager.played.answers["volume.ls"] = [{"Name": name, "Labels": {}, "Tasks": []} for name in ON_NODES]
        yield manager


def deleted(manager: CliManager) -> set[str]:
    left = manager.objects(lambda view: {each.spec.name for each in view.volumes()})
    on_nodes = {args["name"] for verb, args in manager.played.asked if verb == "volume.rm"}
    return (set(VOLUMES) - left) | on_nodes


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("down", set()),
        ("rm -f", set()),
        ("rm -f -v", {"anonymous-1"}),
        ("down -v db", {"anonymous-1"}),
        ("down -v", {"anonymous-1", "shop_data", "shop_data.1"}),
    ],
)
def test_only_declared_volumes_are_deleted_and_only_with_v(tmp_path, monkeypatch, command, expected):
    (tmp_path / "compose.yml").write_text(COMPOSE)
    monkeypatch.chdir(tmp_path)
    with cluster(tmp_path) as manager:
        manager("compose", *command.split())
        assert deleted(manager) == expected


def test_without_the_file_volumes_that_services_mount_as_external_are_kept(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with cluster(tmp_path) as manager:
        manager("compose", "-p", "shop", "down", "-v")
        assert deleted(manager) == {"anonymous-1", "shop_data", "shop_data.1", "shop_former"}


@pytest.mark.parametrize("replicas", [0, 1])
def test_prune_keeps_the_slot_volumes_of_a_service_without_tasks(tmp_path, replicas):
    with cluster(tmp_path, replicas=replicas, per_slot=True) as manager:
        manager("volume", "prune", "--all", "--force")
        assert "shop_former" in deleted(manager)
        assert "shop_data.1" not in deleted(manager)
        assert "in use" in manager("volume", "rm", "shop_data.1", code=1).stderr


def test_prune_lists_the_volumes_first_and_deletes_only_those(tmp_path):
    with cluster(tmp_path, replicas=0) as manager:
        asked = manager("volume", "prune", "--all", input="n\n").stdout
        assert "  shop_former (on " in asked
        assert "  stray (on " in asked
        assert "anonymous-1" not in asked, "the stopped service's templated mount refers to this volume"
        assert not deleted(manager)
        manager("volume", "prune", "--all", input="y\n")
        assert deleted(manager) == {"shop_data.1", "shop_former", "stray"}


def test_plan_and_deploy_warn_about_paths_whose_data_is_not_kept(tmp_path):
    file = tmp_path / "stack.yml"
    file.write_text(
        f"services: {{db: {{image: busybox, volumes: [/var/lib/db, '{tmp_path}:/a:ro', '/srv:/b']}}}}"
    )
    with cluster(tmp_path) as manager:
        for command in (("plan",), ("deploy", "--detach", "--resolve-image", "never")):
            output = manager("stack", *command, "-c", str(file), "app", code=None).output
            assert "empty anonymous volume at /var/lib/db" in output
            assert "/srv does not move" in output


def test_an_images_volume_counts_unless_a_mount_covers_it():
    spec = ServiceSpec(name="db", task=TaskSpec(container=ContainerSpec(mounts=MOUNTS[:1])))
    task = Task(id="t", status=TaskStatus(image_volumes=("/data/", "/var/lib/db")))
    assert anonymous_paths(spec, [task]) == ["/var/lib/db"]


@pytest.mark.parametrize(
    ("command", "warning"),
    [
        (
            "service create --name app_db --update-monitor 1ms --no-resolve-image busybox",
            "empty anonymous volume at /db",
        ),
        ("stack deploy --resolve-image never -c {file} app", "empty anonymous volume at /db"),
        ("stack deploy --resolve-image never -p app {file}", "keep_anonymous_volumes: false"),
    ],
)
def test_a_first_deploy_warns_about_an_images_volume(tmp_path, command, warning):
    def assigned(view):
        return next((task for task in view.tasks() if task.service_name == "app_db" and task.node_id), None)

    file = tmp_path / "stack.yml"
    file.write_text("services: {db: {image: busybox, deploy: {update_config: {monitor: 1ms}}}}")
    status = TaskStatus(state=TaskState.RUNNING, started_at=1.0, running_since=1.0, image_volumes=("/db",))
    with cluster(tmp_path) as manager, ThreadPoolExecutor() as pool:
        agent = pool.submit(lambda: manager.report(manager.wait_for(assigned), status))
        assert manager(*command.format(file=file).split()).stderr.count(warning) == 1
        agent.result()
